//! Latency of Python's HTTP server on a dev cluster in which one of two nodes runs `stress-ng`.
//!
//! Each node's agent and Pods are pinned to one CPU. The Pods run this machine's programs from a read-only mount.
//! `stress-ng` doesn't declare itself noisy, so only the agents' reports tell of it.

use anyhow::{Context, Result, ensure};
use client::Client;
use harness::{Cluster, Options};
use http::Method;
use requirements::Requirement;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::{net::TcpStream, process::Command, time::sleep};

use super::{replay::PODS, schedulers::Side, traces};

/// Time for which the neighbours run before the server arrives.
const SETTLE_TIME: Duration = Duration::from_secs(10);
const REQUESTS: usize = 200;
const REQUEST_PAUSE: Duration = Duration::from_millis(5);

/// Returns the p99 of all rounds in milliseconds, with our scheduler and with theirs.
pub(super) async fn measure() -> Result<[f64; 2]> {
    ensure!(
        Requirement::Root.is_met() && Requirement::Program("stress-ng").is_met(),
        "this part needs root and stress-ng"
    );
    let mut cluster =
        Cluster::start(Options { masters: 1, ..Options::default() }.with_upstream_profile())
            .await?;
    let client = &cluster.client()?;
    for (cpu, node) in [("0", "node-1"), ("1", "node-2")] {
        let pinned = Command::new("taskset")
            .args(["-apc", cpu, &cluster.pid(node).await?.to_string()])
            .output()
            .await?;
        ensure!(pinned.status.success(), "this part needs the CPUs 0 and 1");
    }
    let mut theirs = Side::Theirs.start(cluster.dir())?;
    let (mut latencies, mut collisions) = ([Vec::new(), Vec::new()], [0, 0]);
    let rounds = traces::neighbours();
    for round in &rounds {
        for node in 0..2 {
            let command = if node == round.stressed_node {
                "stress-ng --cpu 4 --timeout 120 --temp-path /dev"
            } else {
                "sleep 120"
            };
            let mut neighbour = pod(&format!("neighbour-{node}"), round.milli_cpu[node], command);
            neighbour["spec"]["nodeName"] = format!("node-{}", node + 1).into();
            client.request(Method::POST, PODS, Some(&neighbour)).await?;
        }
        sleep(SETTLE_TIME).await;
        for side in [Side::Ours, Side::Theirs] {
            let node = serve(client, side, &mut latencies[side as usize]).await?;
            collisions[side as usize] +=
                usize::from(node == format!("node-{}", round.stressed_node + 1));
        }
        let left = client.request(Method::DELETE, PODS, None).await?;
        let mut neighbours = left["items"].as_array().into_iter().flatten();
        ensure!(
            neighbours.all(|pod| pod["status"]["phase"] == "Running"),
            "a neighbour has ended: {left}"
        );
    }
    println!(
        "of {} servers, ours put {} beside stress-ng and theirs {}",
        rounds.len(),
        collisions[0],
        collisions[1]
    );
    crate::api::server::stop(&mut theirs).await?;
    cluster.stop().await?;
    Ok(latencies.map(|mut all| {
        all.sort();
        all[all.len() * 99 / 100].as_secs_f64() * 1000.0
    }))
}

fn pod(name: &str, milli_cpu: u32, command: &str) -> Value {
    let script = format!(
        "exec chroot /host /usr/bin/taskset -c $(expr ${{NODE#node-}} - 1) /usr/bin/{command}"
    );
    json!({"metadata": {"name": name}, "spec": {"hostNetwork": true, "restartPolicy": "Never", "terminationGracePeriodSeconds": 0,
        "volumes": [{"name": "host", "hostPath": {"path": "/"}}],
        "containers": [{"name": "main", "image": "trireme.local/demo:1", "command": ["sh", "-c", script],
            "env": [{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
            "volumeMounts": [{"name": "host", "mountPath": "/host", "readOnly": true}],
            "resources": {"requests": {"cpu": format!("{milli_cpu}m")}}}]}})
}

/// Has a server placed, measures it and deletes it; returns its node.
async fn serve(client: &Client, side: Side, latencies: &mut Vec<Duration>) -> Result<String> {
    let (port, path) = (8080 + side as u16, format!("{PODS}/{}", side.name()));
    let mut server = pod(
        side.name(),
        300,
        &format!("python3 -m http.server {port} -d /usr/share/common-licenses"),
    );
    server["spec"]["schedulerName"] = side.name().into();
    server["metadata"]["annotations"] = json!({"scheduling.trireme.dev/sensitive-to": "cpu"});
    client.request(Method::POST, PODS, Some(&server)).await?;
    let read = || client.request(Method::GET, &path, None);
    harness::until("the server responds", || async {
        get(&read().await.unwrap_or_default(), port).await.is_ok()
    })
    .await;
    let server = read().await?;
    for _ in 0..REQUESTS {
        sleep(REQUEST_PAUSE).await;
        latencies.push(get(&server, port).await?);
    }
    client.request(Method::DELETE, &path, None).await?;
    Ok(server["spec"]["nodeName"].as_str().unwrap_or_default().to_owned())
}

async fn get(server: &Value, port: u16) -> Result<Duration> {
    let (started, mut response) = (Instant::now(), Vec::new());
    let mut stream =
        TcpStream::connect((server["status"]["podIP"].as_str().context("no address")?, port))
            .await?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
    stream.read_to_end(&mut response).await?;
    ensure!(response.starts_with(b"HTTP/1.0 200"), "the server has failed");
    Ok(started.elapsed())
}
