//! Loss of nodes and of their agents.

#![allow(clippy::print_stdout, reason = "it prints figures")]

use anyhow::{Context, Result};
use harness::{Cluster, Options};
use http::Method;
use requirements::require;
use serde_json::json;
use std::net::SocketAddr;
use suite::KUBECTL;
use suite::namespace::{Namespace, is_ready, shell, with};
use suite::wait::until;
use suite::web;
use tokio::net::TcpStream;

/// Container IDs and restart counts of the application's Pods.
async fn containers(ns: &Namespace) -> Result<Vec<String>> {
    let mut all: Vec<String> = web::pods(ns)
        .await?
        .iter()
        .map(|pod| {
            let statuses = pod.status.iter().flat_map(|s| s.container_statuses.iter().flatten());
            let ids: Vec<String> = statuses
                .map(|one| format!("{:?} {}", one.container_id, one.restart_count))
                .collect();
            format!("{} {}", web::name(pod), ids.join(","))
        })
        .collect();
    all.sort();
    Ok(all)
}

#[tokio::test]
async fn pods_keep_serving_while_their_agent_is_dead() -> Result<()> {
    require!(Containers, KUBECTL);
    let mut cluster = Cluster::isolated(Options::default().with_upstream_profile()).await?;
    let ns = Namespace::create(&cluster, "agent").await?;
    web::apply(&ns).await?;
    let before = containers(&ns).await?;
    let all = web::pods(&ns).await?;
    let here = all.first().context("a Pod")?;
    let node = web::node(here);
    let elsewhere = all.iter().find(|pod| web::node(pod) != node).context("a Pod elsewhere")?;
    cluster.host("kill", node).await?;
    let url = format!("http://{}:8080/motto", web::ip(here));
    let fetch = ["exec", web::name(elsewhere), "--", "wget", "-q", "-O", "-", &url];
    assert_eq!(ns.kubectl.stdout(&fetch).await?, "It serves.");
    cluster.host("start", node).await?;
    until("the new agent runs commands in the old Pod", || async {
        let exec = ["exec", web::name(here), "--", "true"];
        ns.kubectl.run(&exec).await.is_ok_and(|output| output.ok)
    })
    .await;
    assert_eq!(containers(&ns).await?, before, "no container was restarted");
    cluster.stop().await
}

#[tokio::test]
async fn host_port_stays_open_while_its_agent_is_dead() -> Result<()> {
    require!(Containers, KUBECTL);
    let mut cluster = Cluster::isolated(
        Options { masters: 1, nodes: 1, ..Options::default() }.with_upstream_profile(),
    )
    .await?;
    let ns = Namespace::create(&cluster, "host-port").await?;
    let ports = json!({"ports": [{"containerPort": 8080, "hostPort": 18080}]});
    let server = shell("exec httpd -f -p 8080 -h /www");
    ns.pod("web", json!({"containers": [with(server, ports)]})).await?;
    let pod = ns.until_ready("web").await;
    let node = pod["status"]["hostIP"].as_str().context("the node's address")?;
    let address: SocketAddr = format!("{node}:18080").parse()?;
    let is_open = || async { TcpStream::connect(address).await.is_ok() };
    until("the port is open", is_open).await;
    cluster.host("kill", "node-1").await?;
    assert!(is_open().await, "forwarding needs no agent");
    cluster.host("start", "node-1").await?;
    until("the new agent runs commands in the old Pod", || async {
        ns.exec("web", "true").await.is_ok()
    })
    .await;
    until("the port is open", is_open).await;
    cluster.stop().await
}

#[tokio::test]
async fn deleted_node_registers_again() -> Result<()> {
    require!(Containers, KUBECTL);
    let mut cluster =
        Cluster::isolated(Options { masters: 1, nodes: 1, ..Options::default() }).await?;
    let client = cluster.client()?;
    let path = "/api/v1/nodes/node-1";
    let before = client.request(Method::GET, path, None).await?;
    client.request(Method::DELETE, path, None).await?;
    until("the node has a new object and is ready", || async {
        let node = client.request(Method::GET, path, None).await.unwrap_or_default();
        node["metadata"]["uid"] != before["metadata"]["uid"] && is_ready(&node)
    })
    .await;
    cluster.stop().await
}

#[tokio::test]
async fn pods_of_an_unreachable_node_are_replaced() -> Result<()> {
    require!(Containers, KUBECTL);
    let mut cluster = Cluster::isolated(Options::default()).await?;
    let ns = Namespace::create(&cluster, "unreachable").await?;
    web::apply(&ns).await?;
    let all = web::pods(&ns).await?;
    let lost = web::node(&all[0]).to_owned();
    let lost_ips: Vec<&str> =
        all.iter().filter(|pod| web::node(pod) == lost).map(web::ip).collect();
    until("all endpoints are ready", || async {
        web::endpoints(&ns).await.is_ok_and(|all| lost_ips.iter().all(|ip| all.contains(*ip)))
    })
    .await;
    cluster.host("cut", &lost).await?;
    let removed = until("endpoints on the lost node are removed", || async {
        web::endpoints(&ns).await.is_ok_and(|all| lost_ips.iter().all(|ip| !all.contains(*ip)))
    })
    .await;
    let replaced = until("three Pods are ready on the other node", || async {
        let all = web::pods(&ns).await.unwrap_or_default();
        all.iter().filter(|pod| web::is_ready(pod) && web::node(pod) != lost).count() == 3
    })
    .await;
    println!("node lost: endpoints removed after {removed:?}, Pods replaced {replaced:?} later");
    cluster.host("heal", &lost).await?;
    until("the node is ready and its old Pods are gone", || async {
        let status = cluster.status().await.unwrap_or_default();
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        let ready = nodes.iter().all(|node| node["ready"] == true);
        let all = web::pods(&ns).await.unwrap_or_default();
        ready && all.len() == 3 && all.iter().all(web::is_ready)
    })
    .await;
    cluster.stop().await
}
