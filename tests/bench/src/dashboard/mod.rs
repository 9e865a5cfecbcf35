//! The dashboard in headless Chromium, and the cost of its map for a node.
//!
//! `BENCH_PARTS` selects among [`PARTS`], with commas, and `BENCH_PODS` sets the size of `scale`. This program provides
//! the clusters; `tests/dashboard/bench.py` drives the browser and prints its figures.

mod collecting;

use anyhow::{Context, Result, bail, ensure};
use client::Client;
use futures::future::try_join_all;
use harness::{Cluster, Options};
use http::Method;
use serde_json::json;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::process::Command;

use crate::fake_nodes;

const PARTS: [&str; 3] = ["first-view", "scale", "collecting"];
const PODS: usize = 50_000;
const REPLICAS: usize = 50;
const DEPLOYMENTS_PER_NODE: usize = 2;
const DEPLOYMENTS_PER_NAMESPACE: usize = 20;
/// Pods that may be requested but not yet running.
const MAX_PENDING: usize = 500;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const CREATION_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) async fn run() -> Result<()> {
    let parts = std::env::var("BENCH_PARTS").unwrap_or_else(|_| PARTS.join(","));
    if let Some(unknown) = parts.split(',').find(|part| !PARTS.contains(part)) {
        bail!("no part {unknown:?} in BENCH_PARTS; there are {}", PARTS.join(", "));
    }
    let pods = std::env::var("BENCH_PODS").map_or(Some(PODS), |text| text.parse().ok());
    let pods = pods.filter(|pods| *pods > 0).context("BENCH_PODS must be a positive number")?;
    for part in parts.split(',') {
        match part {
            "first-view" => first_view().await?,
            "scale" => scale(pods.div_ceil(REPLICAS)).await?,
            _ => collecting::run().await?,
        }
    }
    Ok(())
}

async fn first_view() -> Result<()> {
    let mut cluster = Cluster::start(Options::simulated(2)).await?;
    browse(&cluster, "first_view").await?;
    cluster.stop().await
}

/// One master, and Deployments on [fake nodes](fake_nodes), which have no traffic.
async fn scale(deployments: usize) -> Result<()> {
    let flags = vec!["--server-flag=--cluster-cidr=10.128.0.0/11".into()];
    let options = Options { masters: 1, flags, ..Options::simulated(0) };
    let mut cluster = Cluster::start(options.with_upstream_profile()).await?;
    let (client, began) = (&cluster.client()?, Instant::now());
    let (nodes, started) = (deployments.div_ceil(DEPLOYMENTS_PER_NODE), &AtomicUsize::new(0));
    fake_nodes::create(client, nodes, 1).await?;
    let heartbeats = tokio::spawn(fake_nodes::beat(cluster.client()?, 0..nodes));
    // A connection carries a limited number of watches.
    let clients = (0..=nodes / 100).map(|_| cluster.client()).collect::<Result<Vec<_>>>()?;
    let agents = (0..nodes).map(|node| fake_nodes::run_pods(&clients[node / 100], node, started));
    let measure = async {
        let created = tokio::time::timeout(CREATION_TIMEOUT, deploy(client, deployments, started));
        created.await.context("the Pods didn't start")??;
        println!("{deployments} Deployments run on {nodes} nodes after {:.0?}", began.elapsed());
        browse(&cluster, "scale").await
    };
    tokio::select! {
        measured = measure => measured?,
        Err(error) = try_join_all(agents) => return Err(error),
    }
    heartbeats.abort();
    cluster.stop().await
}

/// Creates `team-N/app-M`, and waits until their Pods run.
async fn deploy(client: &Client, deployments: usize, started: &AtomicUsize) -> Result<()> {
    let until_started = async |pods: usize| {
        while started.load(Ordering::Relaxed) < pods {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    for number in 0..deployments.div_ceil(DEPLOYMENTS_PER_NAMESPACE) {
        let namespace = json!({"metadata": {"name": format!("team-{number}")}});
        client.request(Method::POST, "/api/v1/namespaces", Some(&namespace)).await?;
    }
    for number in 0..deployments {
        until_started((number * REPLICAS).saturating_sub(MAX_PENDING)).await;
        let labels = json!({"app": format!("app-{number}")});
        let spec = json!({"nodeName": fake_nodes::name(number / DEPLOYMENTS_PER_NODE),
            "containers": [{"name": "main", "image": "app:1"}]});
        let deployment = json!({"metadata": {"name": labels["app"]},
            "spec": {"replicas": REPLICAS, "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": spec}}});
        let team = number / DEPLOYMENTS_PER_NAMESPACE;
        let path = format!("/apis/apps/v1/namespaces/team-{team}/deployments");
        client.request(Method::POST, &path, Some(&deployment)).await?;
    }
    until_started(deployments * REPLICAS).await;
    Ok(())
}

async fn browse(cluster: &Cluster, part: &str) -> Result<()> {
    let script = harness::repository_file("tests/dashboard/bench.py");
    let mut command = Command::new(&script);
    command.arg("--binary").arg(harness::binary()).arg("--cluster").arg(cluster.dir()).arg(part);
    let status = command.status().await.with_context(|| format!("running {}", script.display()))?;
    ensure!(status.success(), "{} failed: {status}", script.display());
    Ok(())
}
