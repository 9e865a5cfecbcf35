//! Replays a trace in real time on a new `trireme apiserver` with [fake nodes](crate::fake_nodes). No Pod runs and no
//! data is read: this program reports each Pod as running when it is bound, and as succeeded after its duration.

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use client::{Client, Patch};
use futures::{StreamExt, TryStreamExt, stream};
use http::{Method, Request};
use http_body_util::BodyExt as _;
use jiff::Timestamp;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::schedulers::Side;
use super::traces::Trace;
use crate::api::server::{Server, stop};
use crate::fake_nodes::{self, HOSTNAME, WRITERS};

pub(super) const PODS: &str = "/api/v1/namespaces/default/pods";
const GROUPS: &str = "/apis/scheduling.k8s.io/v1beta1/namespaces/default/podgroups";
const DATA_SETS: &str = "scheduling.trireme.dev/data-sets";
/// Time for a scheduler to start before the first Pod arrives.
const START_DELAY: Duration = Duration::from_secs(4);
const TIME_LIMIT: Duration = Duration::from_secs(300);

/// The binding of a task.
pub(super) struct Start {
    pub task: usize,
    pub node: usize,
    pub at: Duration,
}

/// Returns the bindings in their order. Gangs exist before the scheduler starts, so that their creation is not measured.
pub(super) async fn replay(trace: &Trace, side: Side) -> Result<Vec<Start>> {
    let dir = tempfile::TempDir::with_prefix("trireme-bench-")?;
    let server =
        Server::ours(dir.path(), &["--disable-admission-plugins=TaintNodesByCondition"]).await?;
    server.write_kubeconfig(&dir.path().join("kubeconfig"))?;
    let client = &server.client()?;
    prepare(client, trace).await?;
    let (zero, wall_clock) = (Instant::now() + START_DELAY, Timestamp::now() + START_DELAY);
    let tasks = stream::iter(0..trace.tasks.len()).map(Ok);
    let arrivals = tasks.try_for_each_concurrent(WRITERS, |number| async move {
        sleep_until(zero + trace.tasks[number].arrival).await;
        client
            .request(Method::POST, PODS, Some(&pod(trace, number, side, wall_clock)))
            .await
            .map(drop)
    });
    let submit = async {
        let early = trace.gangs.is_empty().then(|| side.start(dir.path())).transpose()?;
        arrivals.await?;
        early.map_or_else(|| side.start(dir.path()), Ok)
    };
    let replayed =
        timeout(TIME_LIMIT, async { tokio::try_join!(submit, run_pods(client, trace, zero)) })
            .await;
    let log = || std::fs::read_to_string(dir.path().join("scheduler.log")).unwrap_or_default();
    let (mut scheduler, starts) =
        replayed.with_context(|| format!("{side:?} did not bind all Pods: {}", log()))??;
    stop(&mut scheduler).await?;
    server.stop().await?;
    Ok(starts)
}

async fn prepare(client: &Client, trace: &Trace) -> Result<()> {
    fake_nodes::create(client, trace.nodes, 3).await?;
    for (number, size) in trace.gangs.iter().enumerate() {
        let group = json!({"metadata": {"name": format!("gang-{number}")}, "spec": {"schedulingPolicy": {"gang": {"minCount": size}}}});
        client.request(Method::POST, GROUPS, Some(&group)).await?;
    }
    for node in 0..trace.nodes {
        let stored =
            trace.data_sets.iter().enumerate().filter(|(_, data)| data.nodes.contains(&node));
        let stored: Vec<_> =
            stored.map(|(number, data)| format!("data-{number}={}Gi", data.gibibytes)).collect();
        if !stored.is_empty() {
            let patch =
                Patch::Merge(json!({"metadata": {"annotations": {DATA_SETS: stored.join(",")}}}));
            client.patch_path(&format!("/api/v1/nodes/{}", fake_nodes::name(node)), &patch).await?;
        }
    }
    Ok(())
}

fn pod(trace: &Trace, number: usize, side: Side, zero: Timestamp) -> Value {
    let (task, mut annotations) = (&trace.tasks[number], json!({}));
    let requests = json!({"cpu": format!("{}m", task.milli_cpu)});
    let mut spec = json!({"schedulerName": side.name(), "restartPolicy": "Never",
        "containers": [{"name": "task", "image": "task", "resources": {"requests": requests}}]});
    if let Some(gang) = task.gang {
        spec["schedulingGroup"] = json!({"podGroupName": format!("gang-{gang}")});
    }
    if let (Some(deadline), Some(duration)) = (task.deadline, task.duration) {
        annotations["scheduling.trireme.dev/deadline"] = (zero + deadline).to_string().into();
        annotations["scheduling.trireme.dev/expected-duration"] = format!("{duration:?}").into();
    }
    if let Some(data) = task.data_set {
        annotations[DATA_SETS] = format!("data-{data}").into();
        annotations["scheduling.trireme.dev/locality-wait"] = "2s".into();
        if trace.has_node_affinity {
            let nodes: Vec<_> =
                trace.data_sets[data].nodes.iter().map(|node| fake_nodes::name(*node)).collect();
            let term = json!({"weight": 100, "preference": {"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": nodes}]}});
            spec["affinity"] = json!({"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}});
        }
    }
    json!({"metadata": {"name": format!("task-{number}"), "annotations": annotations}, "spec": spec})
}

/// Acts as the nodes until all Pods are bound.
async fn run_pods(client: &Client, trace: &Trace, zero: Instant) -> Result<Vec<Start>> {
    let watch = Request::get(format!("{PODS}?watch=true&fieldSelector=spec.nodeName!%3D"));
    let mut events = client.call(watch.body(Bytes::new())?).await?.into_body();
    let (mut text, mut starts, mut running) = (String::new(), Vec::new(), JoinSet::new());
    while starts.len() < trace.tasks.len() {
        let frame = events
            .frame()
            .await
            .context("the watch has ended")?
            .map_err(|error| anyhow!("{error}"))?;
        text.push_str(str::from_utf8(&frame.into_data().unwrap_or_default())?);
        let rest = text.split_off(text.rfind('\n').map_or(0, |at| at + 1));
        // Decoding all Pods would take the processors from what is measured.
        for line in text.lines().filter(|line| line.starts_with(r#"{"type":"ADDED""#)) {
            let number =
                |prefix: &str| line.split_once(prefix)?.1.split('"').next()?.parse::<usize>().ok();
            let (task, node) = number(r#""name":"task-"#)
                .zip(number(r#""nodeName":"bench-"#))
                .context("a binding")?;
            starts.push(Start { task, node, at: zero.elapsed() });
            if let Some(duration) = trace.tasks[task].duration {
                running.spawn(run_pod(client.clone(), task, duration));
            }
        }
        text = rest;
    }
    running.join_all().await.into_iter().collect::<Result<()>>()?;
    Ok(starts)
}

async fn run_pod(client: Client, task: usize, duration: Duration) -> Result<()> {
    let (path, end) = (format!("{PODS}/task-{task}/status"), sleep(duration));
    let running =
        json!({"status": {"phase": "Running", "startTime": format!("{:.0}", Timestamp::now())}});
    client.patch_path(&path, &Patch::Merge(running)).await?;
    end.await;
    client.patch_path(&path, &Patch::Merge(json!({"status": {"phase": "Succeeded"}}))).await?;
    Ok(())
}
