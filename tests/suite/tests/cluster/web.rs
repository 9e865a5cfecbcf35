//! `examples/web.yaml`, from `kubectl apply` to `kubectl delete`. Each test deploys it into a namespace of its own.

use anyhow::{Context, Result};
use parking_lot::Mutex;
use requirements::require;
use std::collections::BTreeSet;
use suite::KUBECTL;
use suite::namespace::Namespace;
use suite::wait::{until, until_some};
use suite::web;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::CLUSTER;

/// Response body of a request from a Pod.
async fn fetch(ns: &Namespace, from: &str, url: &str) -> Option<String> {
    let args = ["exec", from, "--", "wget", "-q", "-O", "-", url];
    ns.kubectl.run(&args).await.ok().filter(|output| output.ok).map(|output| output.stdout)
}

/// Response to a request from outside the cluster.
async fn get(address: &str, port: u16, path: &str) -> Result<String> {
    let mut stream = TcpStream::connect((address, port)).await?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

#[tokio::test(flavor = "multi_thread")]
async fn service_balances_over_pods_on_all_nodes() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("service").await?;
    web::apply(&ns).await?;
    let all = web::pods(&ns).await?;
    let nodes: BTreeSet<&str> = all.iter().map(web::node).collect();
    assert_eq!(nodes.len(), 2, "Pods are spread over both nodes");
    let from = web::name(&all[0]);
    let other = all.iter().find(|pod| web::node(pod) != web::node(&all[0]));
    let other = web::ip(other.context("a Pod on the other node")?);
    let response = fetch(&ns, from, &format!("http://{other}:8080/motto")).await;
    assert_eq!(response.as_deref(), Some("It serves."), "the Pod network connects the nodes");
    let ip = ["get", "service", "web", "-o", "jsonpath={.spec.clusterIP}"];
    let url = format!("http://{}/hostname", ns.kubectl.stdout(&ip).await?);
    let names: BTreeSet<String> = all.iter().map(|pod| web::name(pod).to_owned()).collect();
    let seen = Mutex::new(BTreeSet::new());
    until("every Pod has responded behind the Service", || async {
        let response = fetch(&ns, from, &url).await;
        seen.lock().extend(response.map(|text| text.trim().to_owned()));
        *seen.lock() == names
    })
    .await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_port_is_reachable_from_outside() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("node-port").await?;
    web::apply(&ns).await?;
    let port = ["get", "service", "web", "-o", "jsonpath={.spec.ports[0].nodePort}"];
    let port: u16 = ns.kubectl.stdout(&port).await?.parse()?;
    let path = "jsonpath={.status.addresses[?(@.type==\"InternalIP\")].address}";
    let address = ns.kubectl.stdout(&["get", "node", "node-1", "-o", path]).await?;
    let response =
        until_some("the node port responds", || async { get(&address, port, "/motto").await.ok() });
    assert!(response.await.contains("It serves."));
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn kubectl_shows_pods_and_their_logs() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("web-logs").await?;
    web::apply(&ns).await?;
    let all = web::pods(&ns).await?;
    let pod = web::name(&all[0]);
    let log = ns.logs(pod, &[]).await?;
    assert!(log.contains(&format!("as {pod}")), "{log}");
    let tail = ns.logs(pod, &["--tail=1"]).await?;
    assert_eq!(tail.lines().count(), 1, "{tail}");
    let wide = ns.kubectl.stdout(&["get", "pods", "-o", "wide"]).await?;
    assert!(wide.contains("Running") && wide.contains("node-1"), "{wide}");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn port_forward_serves_several_connections() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("port-forward").await?;
    web::apply(&ns).await?;
    let all = web::pods(&ns).await?;
    let pod = web::name(&all[0]);
    let mut forward = ns.kubectl.spawn(&["port-forward", &format!("pod/{pod}"), ":8080"])?;
    let stdout = forward.stdout.take().context("stdout is piped")?;
    // kubectl exits if its stdout is closed.
    let mut lines = BufReader::new(stdout).lines();
    let line = lines.next_line().await?.context("a line with the port")?;
    let port = line.split("127.0.0.1:").nth(1).and_then(|rest| rest.split(' ').next());
    let port: u16 = port.with_context(|| line.clone())?.parse()?;
    for _ in 0..2 {
        let response = get("127.0.0.1", port, "/hostname").await?;
        assert!(response.contains(pod), "{response}");
    }
    forward.kill().await?;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn deployment_scales_up_and_down() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("scale").await?;
    web::apply(&ns).await?;
    for replicas in [5, 2] {
        let replicas_flag = format!("--replicas={replicas}");
        ns.kubectl.stdout(&["scale", "deployment/web", &replicas_flag]).await?;
        web::until_ready(&ns, replicas).await;
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_replaces_all_pods_and_can_be_undone() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("rollout").await?;
    web::apply(&ns).await?;
    let before = web::pods(&ns).await?;
    let version = async || -> Result<String> {
        let status = ["rollout", "status", "deployment/web", "--timeout=60s"];
        ns.kubectl.stdout(&status).await?;
        web::until_ready(&ns, 3).await;
        let all = web::pods(&ns).await?;
        ns.exec(web::name(&all[0]), "echo version=$VERSION").await
    };
    ns.kubectl.stdout(&["set", "env", "deployment/web", "VERSION=2"]).await?;
    assert_eq!(version().await?, "version=2\n");
    let after = web::pods(&ns).await?;
    let is_old = |name: &str| before.iter().any(|old| web::name(old) == name);
    assert!(!after.iter().any(|pod| is_old(web::name(pod))), "all Pods are new");
    ns.kubectl.stdout(&["rollout", "undo", "deployment/web"]).await?;
    assert_eq!(version().await?, "version=\n");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_the_manifest_deletes_dependent_objects() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("delete").await?;
    web::apply(&ns).await?;
    ns.kubectl.stdout(&["delete", "-f", &web::manifest()?]).await?;
    until("Pods, ReplicaSets and EndpointSlices are deleted", || async {
        let kinds = "pods,replicasets,endpointslices";
        let args = ["get", kinds, "-l", web::SELECTOR, "-o", "name"];
        ns.kubectl.run(&args).await.is_ok_and(|output| output.ok && output.stdout.is_empty())
    })
    .await;
    cluster.release().await
}
