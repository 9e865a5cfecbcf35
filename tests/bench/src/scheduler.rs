//! Comparison of our scheduler with `kube-scheduler`, on workloads in the shape of upstream's `scheduler_perf`.
//! `tests/oracles/build.sh kube-scheduler` builds it.
//!
//! Each scheduler is a process of its own, without a limit on requests, in front of a new `trireme apiserver`. The Pods
//! exist when it starts. The rate is taken from the first binding to the last, so it includes the API server's work for
//! bindings and events, on the same processors.

use anyhow::{Context, Result};
use bytes::Bytes;
use client::Client;
use futures::{StreamExt, TryStreamExt, stream};
use http::{Method, Request};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::time::{Instant, timeout_at};

use crate::api::server::{Server, send, start, stop};
use crate::fake_nodes::{self, HOSTNAME, WRITERS, ZONE};
use crate::store::program;
use crate::usage::Usage;

/// Number of nodes, unless `BENCH_NODES` is set.
const NODES: usize = 5000;
/// Time from the first binding after which a measurement ends.
const TIME_LIMIT: Duration = Duration::from_secs(15);
/// Timeout of the first binding.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const PODS: &str = "/api/v1/namespaces/default/pods";

/// A case of `scheduler_perf`.
struct Workload {
    name: &'static str,
    zones: usize,
    /// Pods that are bound before, one per node.
    initial: usize,
    measured: usize,
    /// Pods are selected by a Service, which gives them default spreading.
    has_service: bool,
    /// Additions to the spec of all Pods.
    spec: fn() -> Value,
    /// Pods per second that upstream's continuous integration requires, on its own machines.
    gate: usize,
}

const BASIC: Workload = Workload {
    name: "SchedulingBasic",
    zones: 3,
    initial: 1000,
    measured: 10_000,
    has_service: false,
    spec: || json!({}),
    gate: 680,
};

const WORKLOADS: [Workload; 6] = [
    BASIC,
    Workload {
        name: "DefaultTopologySpreading",
        initial: 5000,
        has_service: true,
        gate: 160,
        ..BASIC
    },
    Workload {
        name: "TopologySpreading",
        initial: 5000,
        measured: 5000,
        spec: || {
            json!({"topologySpreadConstraints": [{"maxSkew": 5, "topologyKey": ZONE,
                "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": labels()}}]})
        },
        gate: 460,
        ..BASIC
    },
    Workload {
        name: "SchedulingPodAffinity",
        zones: 1,
        initial: 5000,
        measured: 5000,
        spec: || json!({"affinity": {"podAffinity": {REQUIRED: [term(ZONE)]}}}),
        gate: 35,
        ..BASIC
    },
    Workload {
        name: "SchedulingPodAntiAffinity",
        measured: 2000,
        spec: || json!({"affinity": {"podAntiAffinity": {REQUIRED: [term(HOSTNAME)]}}}),
        gate: 60,
        ..BASIC
    },
    Workload {
        name: "SchedulingPreferredPodAffinity",
        initial: 5000,
        measured: 5000,
        spec: || {
            let preferred = json!([{"weight": 1, "podAffinityTerm": term(HOSTNAME)}]);
            json!({"affinity": {"podAffinity": {PREFERRED: preferred}}})
        },
        gate: 90,
        ..BASIC
    },
];

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

fn labels() -> Value {
    json!({"color": "blue"})
}

fn term(topology_key: &str) -> Value {
    json!({"labelSelector": {"matchLabels": labels()}, "topologyKey": topology_key})
}

/// Pods per second, and the scheduler's processor time for each in microseconds.
type Figures = (f64, f64);

/// Runs the benchmark and prints its table.
pub(crate) async fn run() -> Result<()> {
    let kube_scheduler = program("kube-scheduler")?;
    let nodes = fake_nodes::count(NODES)?;
    println!(
        "{:<32}{:>8}{:>8}{:>7}{:>10}{:>8}{:>7}{:>7}",
        "", "ours/s", "kube/s", "ratio", "cpu us", "kube", "share", "gate"
    );
    for workload in &WORKLOADS {
        let (rate, micros) = measure(workload, nodes, ours).await?;
        let (their_rate, their_micros) = match crate::is_alone() {
            true => (f64::NAN, f64::NAN),
            false => measure(workload, nodes, |dir| theirs(dir, &kube_scheduler)).await?,
        };
        println!(
            "{:<32}{rate:>8.0}{their_rate:>8.0}{:>7.1}{micros:>10.0}{their_micros:>8.0}{:>7.2}{:>7}",
            workload.name,
            rate / their_rate,
            micros / their_micros,
            workload.gate
        );
    }
    Ok(())
}

/// Runs all workloads with our scheduler, at a small size.
pub(crate) async fn train() -> Result<()> {
    for workload in WORKLOADS {
        measure(&Workload { initial: 200, measured: 800, ..workload }, 1000, ours).await?;
    }
    Ok(())
}

pub(crate) fn ours(dir: &Path) -> Result<Child> {
    let mut command = Command::new(harness::binary());
    start(command.args(["scheduler", "--kubeconfig=kubeconfig"]), dir, "scheduler")
}

fn theirs(dir: &Path, program: &Path) -> Result<Child> {
    let config = json!({"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration",
        "clientConnection": {"kubeconfig": "kubeconfig", "qps": 50_000, "burst": 50_000},
        "leaderElection": {"leaderElect": false}});
    std::fs::write(dir.join("scheduler.json"), config.to_string())?;
    start(
        Command::new(program).args(["--config=scheduler.json", "--secure-port=0"]),
        dir,
        "scheduler",
    )
}

async fn measure(
    workload: &Workload,
    nodes: usize,
    start: impl Fn(&Path) -> Result<Child>,
) -> Result<Figures> {
    let dir = tempfile::TempDir::with_prefix("trireme-bench-")?;
    // No controller would remove the taint of new nodes.
    let server =
        Server::ours(dir.path(), &["--disable-admission-plugins=TaintNodesByCondition"]).await?;
    server.write_kubeconfig(&dir.path().join("kubeconfig"))?;
    let client = server.client()?;
    fake_nodes::create(&client, nodes, workload.zones).await?;
    create_pods(&client, workload, nodes).await?;
    let latest = client.request(Method::GET, &format!("{PODS}?limit=1"), None).await?;
    let revision = latest["metadata"]["resourceVersion"].as_str().context("a revision")?;
    let watch = format!("{PODS}?watch=true&resourceVersion={revision}");
    let mut bindings = client.call(Request::get(watch).body(Bytes::new())?).await?.into_body();

    let mut scheduler = start(dir.path())?;
    let pid: i32 = scheduler.id().context("the scheduler has ended")?.try_into()?;
    let (mut deadline, mut first, mut bound) = (Instant::now() + START_TIMEOUT, None, 0);
    // All Pods fit, so every change of one is its binding.
    while bound < workload.measured
        && let Ok(Some(frame)) = timeout_at(deadline, bindings.frame()).await
    {
        let frame = frame.map_err(|error| anyhow::anyhow!("watch of Pods: {error}"))?;
        bound += frame.data_ref().map_or(0, |data| memchr::memchr_iter(b'\n', data).count());
        if first.is_none() {
            deadline = Instant::now() + TIME_LIMIT;
            first = Some((Instant::now(), Usage::of([pid])?, bound));
        }
    }
    let log = || std::fs::read_to_string(dir.path().join("scheduler.log")).unwrap_or_default();
    let (began, before, early) = first.with_context(|| format!("no Pod was bound: {}", log()))?;
    let (pods, took) = ((bound - early) as f64, began.elapsed());
    let micros = Usage::of([pid])?.processor_micros - before.processor_micros;
    stop(&mut scheduler).await?;
    let unbound = format!("{PODS}?fieldSelector=spec.nodeName%3D");
    let unbound = client.request(Method::GET, &unbound, None).await?;
    let unbound = unbound["items"].as_array().map_or(0, Vec::len);
    anyhow::ensure!(
        unbound + bound <= workload.measured,
        "{bound} changes, but {unbound} Pods have no node"
    );
    server.stop().await?;
    Ok((pods / took.as_secs_f64(), micros as f64 / pods))
}

/// Creates the initial and the measured Pods.
async fn create_pods(client: &Client, workload: &Workload, nodes: usize) -> Result<()> {
    let json = "application/json";
    if workload.has_service {
        let service = json!({"metadata": {"name": "blue"}, "spec": {"selector": labels(), "ports": [{"port": 80}]}});
        send(
            client,
            Method::POST,
            "/api/v1/namespaces/default/services",
            json,
            service.to_string(),
        )
        .await?;
    }
    let all = stream::iter(0..workload.initial + workload.measured).map(Ok::<_, anyhow::Error>);
    all.try_for_each_concurrent(WRITERS, |number| async move {
        let mut spec = (workload.spec)();
        let size = json!({"cpu": "100m", "memory": "500Mi"});
        spec["containers"] = json!([{"name": "pause", "image": "pause:3.10",
            "ports": [{"containerPort": 80}], "resources": {"requests": size, "limits": size}}]);
        if number < workload.initial {
            spec["nodeName"] = fake_nodes::name(number % nodes).into();
        }
        let pod = json!({"metadata": {"name": format!("pod-{number}"), "labels": labels()}, "spec": spec});
        send(client, Method::POST, PODS, json, pod.to_string()).await
    })
    .await
}
