//! Services, node ports and host ports.

use anyhow::{Context, Result};
use harness::{Cluster, Options};
use k8s_openapi::api::core::v1::Node;
use parking_lot::Mutex;
use requirements::require;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use suite::KUBECTL;
use suite::namespace::{Namespace, shell, with};
use suite::wait::{until, until_some};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::CLUSTER;

/// Serves the Pod's host name at `/hostname` and logs the clients' addresses.
const SERVER: &str = "hostname > /www/hostname; exec httpd -f -v -p 8080 -h /www 2>&1";

/// Starts a server on a node, with the label `app`.
async fn server(ns: &Namespace, name: &str, node: &str, app: &str) -> Result<()> {
    let meta = json!({"name": name, "labels": {"app": app}});
    // The timeout allows for a busy machine: the tests need all endpoints.
    let probe = json!({"httpGet": {"path": "/hostname", "port": 8080}, "periodSeconds": 1,
        "timeoutSeconds": 30});
    let container = with(shell(SERVER), json!({"readinessProbe": probe}));
    let spec = json!({"nodeName": node, "terminationGracePeriodSeconds": 0,
        "containers": [container]});
    ns.post("v1/pods", json!({"metadata": meta, "spec": spec})).await?;
    ns.until_ready(name).await;
    Ok(())
}

/// Creates a Service from port 80 to the servers with the label `app=NAME`, with fields of `spec` added or replaced.
async fn service(ns: &Namespace, name: &str, fields: Value) -> Result<Value> {
    let spec = json!({"selector": {"app": name}, "ports": [{"port": 80, "targetPort": 8080}]});
    let body = json!({"metadata": {"name": name}, "spec": with(spec, fields)});
    ns.post("v1/services", body).await
}

fn cluster_ip(service: &Value) -> &str {
    service["spec"]["clusterIP"].as_str().unwrap_or_default()
}

fn node_port(service: &Value) -> Result<u16> {
    let port = service["spec"]["ports"][0]["nodePort"].as_u64().context("a node port")?;
    Ok(u16::try_from(port)?)
}

/// Response body of a request from a Pod.
async fn fetch(ns: &Namespace, from: &str, url: &str) -> Option<String> {
    let body = ns.exec(from, &format!("wget -q -O - http://{url}")).await.ok()?;
    Some(body.trim().to_owned())
}

/// Response to a request from outside the cluster.
async fn fetch_from_outside(address: &str, port: u16) -> Option<String> {
    let response = async {
        let mut stream = TcpStream::connect((address, port)).await.ok()?;
        stream.write_all(b"GET /hostname HTTP/1.0\r\n\r\n").await.ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.ok()?;
        Some(response)
    };
    tokio::time::timeout(Duration::from_secs(2), response).await.ok()?
}

/// Addresses of both nodes.
async fn nodes(cluster: &Cluster) -> Result<[String; 2]> {
    let client = cluster.client()?;
    let mut found = Vec::new();
    for name in ["node-1", "node-2"] {
        let node =
            client.request(http::Method::GET, &format!("/api/v1/nodes/{name}"), None).await?;
        let all = node["status"]["addresses"].as_array().context("addresses")?;
        let internal = all.iter().find(|one| one["type"] == "InternalIP").context("InternalIP")?;
        found.push(internal["address"].as_str().unwrap_or_default().to_owned());
    }
    found.try_into().map_err(|_| anyhow::anyhow!("two nodes"))
}

#[tokio::test(flavor = "multi_thread")]
async fn session_affinity_keeps_a_client_at_one_backend() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("affinity").await?;
    for (name, node) in [("b1", "node-1"), ("b2", "node-2"), ("b3", "node-1")] {
        server(&ns, name, node, "web").await?;
    }
    let plain = service(&ns, "web", json!({})).await?;
    let url = format!("{}/hostname", cluster_ip(&plain));
    let seen = Mutex::new(BTreeSet::new());
    until("every backend has responded without affinity", || async {
        let response = fetch(&ns, "b1", &url).await;
        seen.lock().extend(response);
        seen.lock().len() == 3
    })
    .await;
    let fields = json!({"selector": {"app": "web"}, "sessionAffinity": "ClientIP"});
    let sticky = service(&ns, "sticky", fields).await?;
    let url = format!("{}/hostname", cluster_ip(&sticky));
    let first = until_some("a backend responds", || fetch(&ns, "b1", &url)).await;
    for _ in 0..8 {
        assert_eq!(fetch(&ns, "b1", &url).await.as_ref(), Some(&first));
    }
    // The client's own Pod must stay.
    if first != "b1" {
        ns.delete("v1/pods", &first).await?;
        until("another backend responds", || async {
            fetch(&ns, "b1", &url).await.is_some_and(|response| response != first)
        })
        .await;
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_reaches_itself_through_its_service() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("hairpin").await?;
    server(&ns, "web", "node-2", "web").await?;
    let created = service(&ns, "web", json!({})).await?;
    let ip = cluster_ip(&created);
    let url = format!("{ip}/hostname");
    let response = until_some("it responds to itself", || fetch(&ns, "web", &url)).await;
    assert_eq!(response, "web");
    assert!(fetch(&ns, "web", &format!("{ip}:81/")).await.is_none(), "port 81 is rejected");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn headless_service_lists_its_pods() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("headless-endpoints").await?;
    server(&ns, "web", "node-2", "web").await?;
    service(&ns, "web", json!({"clusterIP": "None"})).await?;
    let slices = ns.path("discovery.k8s.io/v1/endpointslices");
    let path = format!("{slices}?labelSelector=kubernetes.io%2Fservice-name%3Dweb");
    until("the Pod is a ready endpoint", || async {
        let slices = ns.client.request(http::Method::GET, &path, None).await.unwrap_or_default();
        slices["items"][0]["endpoints"][0]["conditions"]["ready"] == true
    })
    .await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn external_traffic_policy_local_keeps_the_client_address() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("traffic-policy").await?;
    let [one, two] = nodes(&cluster).await?;
    let client = cluster.gateway()?.to_string();
    server(&ns, "web", "node-1", "web").await?;
    let everywhere = service(&ns, "web", json!({"type": "NodePort"})).await?;
    let everywhere = node_port(&everywhere)?;
    let fields = json!({"selector": {"app": "web"}, "type": "NodePort",
        "externalTrafficPolicy": "Local"});
    let local = node_port(&service(&ns, "local", fields).await?)?;
    for node in [&one, &two] {
        until_some("every node responds", || fetch_from_outside(node, everywhere)).await;
    }
    let log = ns.logs("web", &[]).await?;
    assert!(!log.contains(&format!("{client}:")), "policy Cluster hides the client: {log}");
    until_some("the Pod's node responds", || fetch_from_outside(&one, local)).await;
    until("the Pod logs the client's address", || async {
        ns.logs("web", &[]).await.is_ok_and(|log| log.contains(&client))
    })
    .await;
    assert!(fetch_from_outside(&two, local).await.is_none(), "the other node drops the traffic");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn host_port_is_open_as_long_as_its_pod_exists() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("host-port").await?;
    let [one, two] = nodes(&cluster).await?;
    let ports = json!({"ports": [{"containerPort": 8080, "hostPort": 18080}]});
    let spec = json!({"nodeName": "node-1", "containers": [with(shell(SERVER), ports)]});
    ns.pod("first", spec.clone()).await?;
    ns.until_ready("first").await;
    let response = until_some("the port responds", || fetch_from_outside(&one, 18080)).await;
    assert!(response.ends_with("first\n"), "{response}");
    assert!(fetch_from_outside(&two, 18080).await.is_none(), "the port is open on one node");
    let url = format!("{one}:18080/hostname");
    assert_eq!(fetch(&ns, "first", &url).await.as_deref(), Some("first"));
    ns.pod("second", spec).await?;
    let (_, pod) = ns.until_finished("second").await;
    assert_eq!(pod["status"]["reason"], "NodePorts", "the port is in use");
    ns.delete("v1/pods", "first").await?;
    let closed = || async { fetch_from_outside(&one, 18080).await.is_none() };
    until("the port is closed", closed).await;
    cluster.release().await
}

#[tokio::test]
async fn endpoints_follow_the_zone_of_their_node() -> Result<()> {
    require!(Containers, KUBECTL);
    // The zone would change how the Pods of other tests are spread.
    let options = Options { masters: 1, ..Options::default() };
    let mut cluster = Cluster::isolated(options.with_upstream_profile()).await?;
    let (ns, client) = (Namespace::create(&cluster, "zones").await?, cluster.client()?);
    server(&ns, "web", "node-2", "web").await?;
    service(&ns, "web", json!({})).await?;
    let path = ns.path("discovery.k8s.io/v1/endpointslices");
    let endpoint = async || {
        let slices = client.request(http::Method::GET, &path, None).await.unwrap_or_default();
        slices["items"][0]["endpoints"][0].clone()
    };
    until("the Service has its endpoint", || async { endpoint().await["nodeName"] == "node-2" })
        .await;
    let zone = json!({"metadata": {"labels": {"topology.kubernetes.io/zone": "east"}}});
    client.patch::<Node>("", "node-2", client::Patch::Merge(zone)).await?;
    until("the endpoint has the zone", || async { endpoint().await["zone"] == "east" }).await;
    cluster.stop().await
}
