//! Three masters with 5,000 nodes and 150,000 Pods. For each phase: its time, processor time and memory of the masters,
//! and the latency of the API.
//!
//! The nodes are [fake](crate::fake_nodes), but each has its watch of Pods. All Pods are in one namespace, the worst case
//! for controllers. `BENCH_NODES` scales everything: a cost that grows with the square shows in the time per node.

use anyhow::{Result, bail};
use client::{Client, ListOptions, Patch};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use harness::{Cluster, Options, until};
use http::Method;
use k8s_openapi::api::{
    apps::v1::{DaemonSet, Deployment},
    core::v1::{Namespace, Pod, ServiceAccount},
};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

use crate::fake_nodes::{self, WRITERS};
use crate::figures::megabytes;
use crate::usage::Usage;

/// Number of nodes, unless `BENCH_NODES` is set.
const NODES: usize = 5000;
/// Pods on each node.
const PODS: usize = 30;
/// Pods of the Deployment for each node.
const REPLICAS: usize = 2;
const ZONES: usize = 10;
/// Nodes that share a connection.
const NODES_PER_CONNECTION: usize = 100;
/// Duration of the phase with only heartbeats.
const QUIET: Duration = Duration::from_secs(30);
/// Interval of the writes whose latency is measured.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// Interval of the checks whether a phase is over.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout of a phase.
const PHASE_TIMEOUT: Duration = Duration::from_secs(1200);
const NAMESPACE: &str = "default";

/// A cluster under measurement.
struct Bench {
    client: Client,
    masters: Vec<i32>,
    /// Tasks of the nodes, which end only with an error.
    nodes: JoinSet<Result<()>>,
}

/// Runs the benchmark and prints its figures.
pub(crate) async fn run() -> Result<()> {
    let nodes = fake_nodes::count(NODES)?;
    let flags = ["--profile=upstream", "--server-flag=--cluster-cidr=10.128.0.0/11"];
    let flags = flags.map(Into::into).into();
    let mut cluster = Cluster::start(Options { flags, ..Options::simulated(0) }).await?;
    let client = &cluster.client()?;
    let mut bench = Bench { client: client.clone(), masters: Vec::new(), nodes: JoinSet::new() };
    let masters = cluster.masters();
    for master in &masters {
        bench.masters.push(cluster.pid(master).await?);
    }
    until("the default ServiceAccount exists", || async {
        matches!(client.find::<ServiceAccount>(NAMESPACE, "default").await, Ok(Some(_)))
    })
    .await;
    println!("{:<44}{:>9}{:>12}{:>14}{:>18}", "", "time", "processor", "largest", "write p50, p99");
    bench
        .phase(&format!("{nodes} nodes register"), fake_nodes::create(client, nodes, ZONES))
        .await?;
    let (lost, living): (Vec<usize>, Vec<usize>) = (0..nodes).partition(|node| node % ZONES == 0);
    let zone = tokio::spawn(fake_nodes::beat_each(cluster.client()?, lost.clone()));
    let others = tokio::spawn(fake_nodes::beat_each(cluster.client()?, living));
    let started = Arc::new(AtomicUsize::new(0));
    for (at, group) in (0..nodes).collect::<Vec<_>>().chunks(NODES_PER_CONNECTION).enumerate() {
        let client = cluster.client_of(&masters[at % masters.len()])?;
        for node in group.iter().copied() {
            let (client, started) = (client.clone(), started.clone());
            bench.nodes.spawn(async move { fake_nodes::run_pods(&client, node, &started).await });
        }
    }
    let pods = nodes * PODS;
    bench
        .phase(&format!("{pods} Pods are created and start"), create_pods(client, nodes, &started))
        .await?;
    bench.phase("heartbeats", tokio::time::sleep(QUIET).map(Ok)).await?;
    let replicas = nodes * REPLICAS;
    bench.phase(&format!("a Deployment gets {replicas} Pods"), deploy(client, replicas)).await?;
    bench.phase("it is rolled out with another image", roll_out(client, replicas)).await?;
    bench.phase("a DaemonSet gets a Pod on each node", run_daemons(client, nodes)).await?;
    zone.abort();
    let name = format!("a zone is lost, {} Pods are not ready", lost.len() * PODS);
    bench.phase(&name, until_not_ready(client, &lost)).await?;
    others.abort();
    bench.nodes.shutdown().await;
    cluster.stop().await
}

/// Runs the controllers of a small cluster with simulated nodes through rollouts and an idle time.
pub(crate) async fn train() -> Result<()> {
    let (nodes, replicas) = (10, 400);
    let mut cluster = Cluster::start(Options::simulated(nodes)).await?;
    let client = &cluster.client()?;
    let rollouts = async {
        deploy(client, replicas).await?;
        roll_out(client, replicas).await?;
        run_daemons(client, nodes).await
    };
    tokio::time::timeout(PHASE_TIMEOUT, rollouts).await??;
    cluster.status().await?;
    tokio::time::sleep(QUIET).await;
    cluster.stop().await
}

impl Bench {
    /// Runs a phase and prints its line.
    async fn phase(&mut self, name: &str, work: impl Future<Output = Result<()>>) -> Result<()> {
        let (before, began) = (Usage::of(self.masters.clone())?, Instant::now());
        let mut latencies = Vec::new();
        tokio::select! {
            biased;
            probed = probe(&self.client, &mut latencies) => probed?,
            done = work => done?,
            Some(ended) = self.nodes.join_next() => ended??,
            () = tokio::time::sleep(PHASE_TIMEOUT) => bail!("{name}: not done after {PHASE_TIMEOUT:?}"),
        }
        let micros = Usage::of(self.masters.clone())?.processor_micros - before.processor_micros;
        let memory = self.masters.iter().map(|pid| harness::resident(*pid));
        let memory = memory.collect::<Result<Vec<_>>>()?.into_iter().max().unwrap_or(0);
        latencies.sort();
        let millis = |percent: usize| {
            latencies.get(latencies.len() * percent / 100).map_or(0, Duration::as_millis)
        };
        println!(
            "{name:<44}{:>7.1} s{:>10.1} s{:>14}{:>7} ms{:>5} ms",
            began.elapsed().as_secs_f64(),
            micros as f64 / 1e6,
            megabytes(memory),
            millis(50),
            millis(99)
        );
        Ok(())
    }
}

/// Measures the latency of writes. Returns only with an error.
async fn probe(client: &Client, latencies: &mut Vec<Duration>) -> Result<()> {
    loop {
        let patch = json!({"metadata": {"annotations": {"probe": latencies.len().to_string()}}});
        let began = Instant::now();
        client.patch::<Namespace>("", "kube-public", Patch::Merge(patch)).await?;
        latencies.push(began.elapsed());
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

fn pod_spec(image: &str) -> Value {
    json!({"containers": [{"name": "c", "image": image, "ports": [{"containerPort": 80}],
        "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}}}]})
}

/// Creates bound Pods, and waits until their nodes have started them.
async fn create_pods(client: &Client, nodes: usize, started: &AtomicUsize) -> Result<()> {
    let path = &format!("/api/v1/namespaces/{NAMESPACE}/pods");
    let all = stream::iter(0..nodes * PODS).map(Ok::<_, anyhow::Error>);
    all.try_for_each_concurrent(WRITERS, |number| async move {
        // No faster than the nodes, which would all write at once.
        while started.load(Ordering::Relaxed) + 4 * WRITERS < number {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let mut spec = pod_spec("app:1");
        spec["nodeName"] = fake_nodes::name(number % nodes).into();
        let labels = json!({"app": format!("app-{}", number / PODS)});
        let pod =
            json!({"metadata": {"name": format!("pod-{number}"), "labels": labels}, "spec": spec});
        crate::api::server::send(client, Method::POST, path, "application/json", pod.to_string())
            .await
    })
    .await?;
    while started.load(Ordering::Relaxed) < nodes * PODS {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Creates a Deployment with its Service.
async fn deploy(client: &Client, replicas: usize) -> Result<()> {
    let labels = json!({"app": "web"});
    let service =
        json!({"metadata": {"name": "web"}, "spec": {"selector": labels, "ports": [{"port": 80}]}});
    let services = format!("/api/v1/namespaces/{NAMESPACE}/services");
    client.request(Method::POST, &services, Some(&service)).await?;
    let deployment: Deployment = serde_json::from_value(json!({
        "metadata": {"name": "web", "namespace": NAMESPACE},
        "spec": {"replicas": replicas, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod_spec("web:1")}}}))?;
    client.create(&deployment).await?;
    until_rolled_out(client, replicas).await
}

async fn roll_out(client: &Client, replicas: usize) -> Result<()> {
    let patch = Patch::Merge(json!({"spec": {"template": {"spec": pod_spec("web:2")}}}));
    client.patch::<Deployment>(NAMESPACE, "web", patch).await?;
    until_rolled_out(client, replicas).await
}

async fn until_rolled_out(client: &Client, replicas: usize) -> Result<()> {
    let replicas = Some(i32::try_from(replicas)?);
    loop {
        let deployment = client.get::<Deployment>(NAMESPACE, "web").await?;
        let status = deployment.status.unwrap_or_default();
        let counts = [status.replicas, status.updated_replicas, status.available_replicas];
        if status.observed_generation == deployment.metadata.generation && counts == [replicas; 3] {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Creates a DaemonSet, and waits until its Pods are ready.
async fn run_daemons(client: &Client, nodes: usize) -> Result<()> {
    let labels = json!({"app": "daemon"});
    let set: DaemonSet = serde_json::from_value(json!({
        "metadata": {"name": "daemon", "namespace": NAMESPACE},
        "spec": {"selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod_spec("daemon:1")}}}))?;
    client.create(&set).await?;
    loop {
        let set = client.get::<DaemonSet>(NAMESPACE, "daemon").await?;
        if usize::try_from(set.status.unwrap_or_default().number_ready)? == nodes {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until no Pod of these nodes is ready.
async fn until_not_ready(client: &Client, nodes: &[usize]) -> Result<()> {
    let is_ready = |pod: &Pod| {
        let mut conditions =
            pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
        conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
    };
    for node in nodes {
        let field_selector = format!("spec.nodeName={}", fake_nodes::name(*node));
        let options = ListOptions { field_selector, ..ListOptions::default() };
        while client.list::<Pod>(NAMESPACE, &options).await?.items.iter().any(is_ready) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}
