//! Processor time of a real node's process while two of its Pods make short connections through a Service, without and
//! with a viewer of flows. The kernel's work for each event is charged to the Pods, and is not in the figure.
//!
//! The Pods run this machine's Python from a read-only mount.

use anyhow::{Context, Result, ensure};
use client::Client;
use harness::{Cluster, Options};
use http::Method;
use requirements::Requirement;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tokio::time::sleep;

use crate::usage::Usage;

const NAMESPACE: &str = "/api/v1/namespaces/default";
const FLOWS: &str = "/apis/flows.trireme.dev/v1/namespaces/default/flows";
const CONNECTIONS_PER_SECOND: u64 = 1000;
/// Interval at which the map asks for flows.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const SERVER: &str = "
import socket
listener = socket.create_server(('', 8080))
while True:
    with listener.accept()[0] as connection:
        connection.recv(100)
        connection.send(bytes(1000))";
const CLIENT: &str = "
import socket, sys, time
address, rate, count, start = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), time.monotonic()
for done in range(count):
    time.sleep(max(0, start + done / rate - time.monotonic()))
    with socket.create_connection((address, 80), 5) as connection:
        connection.send(bytes(100))
        while connection.recv(1000): pass";
const PYTHON: [&str; 4] = ["chroot", "/host", "/usr/bin/python3", "-c"];

pub(super) async fn run() -> Result<()> {
    ensure!(
        Requirement::Root.is_met() && Requirement::Program("python3").is_met(),
        "this part needs root and python3"
    );
    let mut cluster = Cluster::start(
        Options { masters: 1, nodes: 1, ..Options::default() }.with_upstream_profile(),
    )
    .await?;
    let client = &cluster.client()?;
    let address = &deploy(client).await?;
    harness::until("the Service responds", || async {
        connect(&cluster, address, 1).await.is_ok()
    })
    .await;
    // The start of addons must not raise the baseline.
    connect(&cluster, address, 8 * CONNECTIONS_PER_SECOND).await?;
    let (idle, idle_rate) = connect(&cluster, address, 10 * CONNECTIONS_PER_SECOND).await?;
    counted(client).await?;
    let made = 20 * CONNECTIONS_PER_SECOND;
    let (viewed, rate) = tokio::select! {
        measured = connect(&cluster, address, made) => measured?,
        Err(error) = view(client) => return Err(error),
    };
    sleep(2 * POLL_INTERVAL).await;
    let seen = counted(client).await?;
    println!("node without a viewer: {idle:.2} % of a core at {idle_rate:.0} connections/s");
    println!("node with a viewer:    {viewed:.2} % of a core at {rate:.0} connections/s");
    println!(
        "collecting:            {:.2} % of a core (goal: under 2); {seen} of {made} connections seen",
        viewed - idle
    );
    cluster.stop().await
}

/// Returns the address of the Service.
async fn deploy(client: &Client) -> Result<String> {
    for pod in [pod("server", &[&PYTHON[..], &[SERVER]].concat()), pod("client", &["sleep", "600"])]
    {
        client.request(Method::POST, &format!("{NAMESPACE}/pods"), Some(&pod)).await?;
    }
    let service = json!({"metadata": {"name": "server"},
        "spec": {"selector": {"app": "server"}, "ports": [{"port": 80, "targetPort": 8080}]}});
    let service =
        client.request(Method::POST, &format!("{NAMESPACE}/services"), Some(&service)).await?;
    Ok(service["spec"]["clusterIP"].as_str().context("no cluster IP")?.into())
}

fn pod(name: &str, command: &[&str]) -> Value {
    // With few ports, entries of the kernel soon end as often as they begin, which otherwise takes two minutes.
    let ports = json!({"name": "net.ipv4.ip_local_port_range", "value": "40000 44000"});
    json!({"metadata": {"name": name, "labels": {"app": name}}, "spec": {"terminationGracePeriodSeconds": 0,
        "securityContext": {"sysctls": [ports]}, "volumes": [{"name": "host", "hostPath": {"path": "/"}}],
        "containers": [{"name": "main", "image": "trireme.local/demo:1", "command": command,
            "volumeMounts": [{"name": "host", "mountPath": "/host", "readOnly": true}]}]}})
}

/// Makes connections; returns the node's share of a core in percent, and the connections per second.
async fn connect(cluster: &Cluster, address: &str, count: u64) -> Result<(f64, f64)> {
    let [rate, total] = [CONNECTIONS_PER_SECOND, count].map(|number| number.to_string());
    let command =
        [&["exec", "client", "--"][..], &PYTHON, &[CLIENT, address, &rate, &total]].concat();
    let node = [cluster.pid("node-1").await?];
    let (before, started) = (Usage::of(node)?, Instant::now());
    cluster.kubectl().stdout(&command).await?;
    let (micros, seconds) = (
        Usage::of(node)?.processor_micros - before.processor_micros,
        started.elapsed().as_secs_f64(),
    );
    Ok((micros as f64 / 1e4 / seconds, count as f64 / seconds))
}

async fn view(client: &Client) -> Result<()> {
    loop {
        sleep(POLL_INTERVAL).await;
        counted(client).await?;
    }
}

/// Number of connections from the client to the server according to the API.
async fn counted(client: &Client) -> Result<u64> {
    let list = client.request(Method::GET, FLOWS, None).await?;
    ensure!(list["reportingNodes"] == 1, "the node does not report: {}", list["problems"]);
    let flows = list["items"].as_array().into_iter().flatten().filter(|flow| {
        flow["source"]["pod"] == "client"
            && flow["destination"]["pod"] == "server"
            && flow["verdict"] == "Allowed"
    });
    Ok(flows.filter_map(|flow| flow["connections"].as_u64()).sum())
}
