//! Nodes without agents and containers: Node objects, whose Leases this program renews and whose Pods it reports as
//! running. Thousands of them fit beside the masters on one machine.

use anyhow::{Context, Result};
use client::watch::{Event, Start};
use client::{Client, DeleteOptions, Patch, Selection};
use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use k8s_openapi::{
    api::{
        coordination::v1::Lease,
        core::v1::{Node, Pod},
    },
    apimachinery::pkg::apis::meta::v1::MicroTime,
};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{ops::Range, time::Duration};

/// Concurrent requests while objects are created.
pub(crate) const WRITERS: usize = 64;
pub(crate) const ZONE: &str = "topology.kubernetes.io/zone";
pub(crate) const HOSTNAME: &str = "kubernetes.io/hostname";
/// Interval of Lease renewals; the kubelet's default.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// Namespace of node Leases.
const LEASES: &str = "kube-node-lease";

/// Number of nodes: `BENCH_NODES`, or the default.
pub(crate) fn count(default: usize) -> Result<usize> {
    match std::env::var("BENCH_NODES") {
        Ok(text) => text.parse().context("BENCH_NODES must be a number"),
        Err(_) => Ok(default),
    }
}

pub(crate) fn name(number: usize) -> String {
    format!("bench-{number}")
}

/// Creates Nodes and their Leases. They are in the zones in turn.
pub(crate) async fn create(client: &Client, nodes: usize, zones: usize) -> Result<()> {
    let all = stream::iter((0..nodes).map(Ok::<_, anyhow::Error>));
    all.try_for_each_concurrent(WRITERS, |number| async move {
        let name = name(number);
        let labels = json!({ZONE: format!("zone-{}", number % zones), HOSTNAME: name});
        let capacity = json!({"pods": "110", "cpu": "4", "memory": "32Gi"});
        let node: Node =
            serde_json::from_value(json!({"metadata": {"name": name, "labels": labels},
            "status": {"conditions": [condition("Ready")], "capacity": capacity}}))?;
        client.create(&node).await?;
        let lease: Lease = serde_json::from_value(json!({
            "metadata": {"name": name, "namespace": LEASES},
            "spec": {"holderIdentity": name, "leaseDurationSeconds": 40,
                "renewTime": MicroTime(Timestamp::now())}}))?;
        client.create(&lease).await?;
        Ok(())
    })
    .await
}

pub(crate) fn condition(kind: &str) -> Value {
    json!({"type": kind, "status": "True"})
}

/// Renews the Leases of a range of nodes until the task is aborted.
pub(crate) async fn beat(client: Client, nodes: Range<usize>) {
    beat_each(client, nodes.collect()).await;
}

/// Renews the Leases of these nodes, spread over the interval, until the task is aborted.
pub(crate) async fn beat_each(client: Client, nodes: Vec<usize>) {
    let count = u32::try_from(nodes.len()).unwrap_or(u32::MAX).max(1);
    let turns =
        tokio_stream::wrappers::IntervalStream::new(tokio::time::interval(HEARTBEAT / count));
    let client = &client;
    let renew = |(number, _)| async move {
        let patch = Patch::Merge(json!({"spec": {"renewTime": MicroTime(Timestamp::now())}}));
        if let Err(error) = client.patch::<Lease>(LEASES, &name(number), patch).await {
            println!("{}: no heartbeat: {error}", name(number));
        }
    };
    stream::iter(nodes.into_iter().cycle()).zip(turns).for_each_concurrent(WRITERS, renew).await;
}

/// Watches the Pods of a node as its agent does: reports new ones as running, which `started` counts, and removes
/// terminating ones. Returns only with an error.
pub(crate) async fn run_pods(client: &Client, node: usize, started: &AtomicUsize) -> Result<()> {
    let selection =
        Selection { fields: format!("spec.nodeName={}", name(node)), ..Selection::default() };
    let (mut start, mut host) = (Start::Initial, 0_u8);
    loop {
        let mut watch = client.watch::<Pod>(&selection, &start).await?;
        while let Some(event) = watch.next().await {
            let (is_new, pod) = match event? {
                Event::Added(pod) => (true, pod),
                Event::Modified(pod) => (false, pod),
                Event::Bookmark { revision, .. } => {
                    start = Start::After(revision);
                    continue;
                }
                Event::Deleted(_) => continue,
            };
            let meta = pod.metadata;
            start = Start::After(meta.resource_version.unwrap_or_default());
            let (namespace, name) =
                (meta.namespace.unwrap_or_default(), meta.name.unwrap_or_default());
            let written = if meta.deletion_timestamp.is_some() {
                client.delete::<Pod>(&namespace, &name, &DeleteOptions::now()).await.map(drop)
            } else if is_new {
                host = host % 250 + 1;
                let ip = format!("10.{}.{}.{host}", 128 + node / 256, node % 256);
                let status = json!({"status": {"phase": "Running", "podIP": ip, "podIPs": [{"ip": ip}],
                    "conditions": [condition("Ready")]}});
                let patched =
                    client.patch_status::<Pod>(&namespace, &name, Patch::Merge(status)).await;
                started.fetch_add(1, Ordering::Relaxed);
                patched.map(drop)
            } else {
                Ok(())
            };
            written.or_else(|error| if error.is_not_found() { Ok(()) } else { Err(error) })?;
        }
    }
}
