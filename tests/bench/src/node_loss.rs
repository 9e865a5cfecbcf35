//! CPU time of the controllers after the loss of a third of the nodes.
//!
//! The nodes are only Node objects, whose Leases this program renews, with Pods that are reported as ready. The
//! controllers run in a separate process with upstream's intervals and rates, so nothing else is measured.
//! `BENCH_CONTROLLERS` names another binary for that process, to compare two versions on the same API server.

use anyhow::{Context, Result, bail};
use client::{Client, ListOptions, Patch};
use futures::{TryStreamExt, stream};
use harness::{Cluster, Options, binary, until};
use k8s_openapi::api::core::v1::{Pod, ServiceAccount};
use serde_json::json;
use std::{
    process::Stdio,
    time::{Duration, Instant},
};
use tokio::process::Command;

use crate::fake_nodes::{self, WRITERS, beat, condition};
use crate::usage::Usage;

/// Number of nodes, unless `BENCH_NODES` is set.
const NODES: usize = 1000;
/// Pods on each node.
const PODS: usize = 30;
/// Number of zones, which all lose the same share. A zone evicts the Pods of one node every ten seconds.
const ZONES: usize = 100;
/// Duration of the idle measurement.
const QUIET: Duration = Duration::from_secs(10);

/// Runs the benchmark and prints its figures.
pub(crate) async fn run() -> Result<()> {
    let nodes = fake_nodes::count(NODES)?;
    let lost = nodes * 3 / 10;
    let options = Options {
        masters: 1,
        flags: vec!["--components=store,apiserver".into()],
        ..Options::simulated(0)
    };
    let mut cluster = Cluster::start(options).await?;
    let program = std::env::var_os("BENCH_CONTROLLERS").map_or_else(binary, Into::into);
    let mut controllers = Command::new(program)
        .arg("controllers")
        .arg(format!("--kubeconfig={}", cluster.dir().join("kubeconfig").display()))
        .arg(format!("--root-ca-file={}", cluster.dir().join("pki/ca.crt").display()))
        .arg("--profile=upstream")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .context("starting the controllers")?;
    let pid = controllers.id().context("the controllers have ended")?;
    let client = cluster.client()?;
    until("the default ServiceAccount exists", || async {
        matches!(client.find::<ServiceAccount>("default", "default").await, Ok(Some(_)))
    })
    .await;
    let started = Instant::now();
    fake_nodes::create(&client, nodes, ZONES).await?;
    let all = tokio::spawn(beat(client.clone(), 0..nodes));
    create_pods(&client, nodes).await?;
    println!("{nodes} nodes with {} pods made in {:.0?}", nodes * PODS, started.elapsed());
    let quiet = quiet(pid).await?;
    let (before, moment) = (seconds(pid)?, Instant::now());
    all.abort();
    let living = tokio::spawn(beat(client.clone(), lost..nodes));
    let mut evicted = 0;
    while evicted < lost * PODS {
        tokio::time::sleep(Duration::from_secs(5)).await;
        if let Some(status) = controllers.try_wait()? {
            bail!("the controllers ended: {status}");
        }
        let pods = client.list::<Pod>("default", &ListOptions::default()).await?;
        evicted = pods.items.iter().filter(|pod| pod.metadata.deletion_timestamp.is_some()).count();
    }
    println!(
        "{lost} nodes lost, {evicted} pods evicted after {:.0?}: {:.1} s of the controllers' processor time \
         ({:.2} s in {QUIET:?} of quiet)",
        moment.elapsed(),
        seconds(pid)? - before,
        quiet
    );
    living.abort();
    controllers.kill().await?;
    cluster.stop().await
}

/// CPU time of a process in seconds.
fn seconds(pid: u32) -> Result<f64> {
    Ok(Usage::of([pid.try_into()?])?.processor_micros as f64 / 1e6)
}

/// Waits until the controllers are idle; returns their CPU time during [`QUIET`].
async fn quiet(pid: u32) -> Result<f64> {
    let mut last = f64::INFINITY;
    loop {
        let before = seconds(pid)?;
        tokio::time::sleep(QUIET).await;
        let now = seconds(pid)? - before;
        if now > last * 0.8 {
            return Ok(now.min(last));
        }
        last = now;
    }
}

/// Creates running Pods that don't tolerate the loss of their node.
async fn create_pods(client: &Client, nodes: usize) -> Result<()> {
    let all = stream::iter((0..nodes * PODS).map(Ok::<_, anyhow::Error>));
    all.try_for_each_concurrent(WRITERS, |number| async move {
        let name = format!("bench-{number}");
        let tolerates = |key: &str| {
            json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 0})
        };
        let pod: Pod = serde_json::from_value(json!({
            "metadata": {"name": name, "namespace": "default"},
            "spec": {"nodeName": fake_nodes::name(number / PODS),
                "containers": [{"name": "c", "image": "trireme.local/demo:1"}],
                "tolerations": [tolerates("node.kubernetes.io/unreachable"),
                    tolerates("node.kubernetes.io/not-ready")]}}))?;
        client.create(&pod).await?;
        let status = json!({"status": {"phase": "Running", "conditions": [condition("Ready")]}});
        client.patch_status::<Pod>("default", &name, Patch::Merge(status)).await?;
        Ok(())
    })
    .await
}
