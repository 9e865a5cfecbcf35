//! Probes of the scheduler, the controllers and a node's agent. They start no container and need no image.

use super::pods::restricted_spec;
use super::{API_TIMEOUT, repeat};
use crate::error::Result;
use crate::masters::{Masters, create};
use crate::timeline::Track;
use client::{Client, DeleteOptions, Kind, Patch};
use k8s_openapi::api::{apps::v1::ReplicaSet, core::v1::Pod};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

/// A Pod that fits no node.
pub(crate) fn unschedulable(name: &str) -> Value {
    let mut spec = restricted_spec("trireme.invalid/pause:1");
    spec["nodeSelector"] = json!({"trireme.dev/drill": "no-such-node"});
    json!({"metadata": {"name": name}, "spec": spec})
}

/// Succeeds whenever the scheduler has written its decision on a new Pod.
pub(crate) async fn scheduling(
    masters: Masters,
    namespace: String,
    track: Track,
    interval: Duration,
) {
    let current = AtomicI64::new(0);
    let attempt = || next_decision(masters.client(), &namespace, &current);
    repeat(interval, API_TIMEOUT, |at, result| track.record(at, result), attempt).await;
}

async fn next_decision(client: &Client, namespace: &str, current: &AtomicI64) -> Result<bool> {
    let (number, path) = (current.load(Relaxed), Pod::resource().collection(namespace));
    let name = format!("scheduling-{number}");
    let Some(pod) = client.find::<Pod>(namespace, &name).await? else {
        return create(client, &path, &unschedulable(&name)).await.map(|()| false);
    };
    let conditions = pod.status.and_then(|status| status.conditions).unwrap_or_default();
    if !conditions.iter().any(|one| one.type_ == "PodScheduled")
        || current.fetch_max(number + 1, Relaxed) != number
    {
        return Ok(false);
    }
    create(client, &path, &unschedulable(&format!("scheduling-{}", number + 1))).await?;
    client.delete::<Pod>(namespace, &name, &DeleteOptions::now()).await?;
    Ok(true)
}

/// Succeeds whenever the ReplicaSet controller has observed a new generation of an empty set.
pub(crate) async fn controllers(
    masters: Masters,
    namespace: String,
    track: Track,
    interval: Duration,
) {
    let observed = AtomicI64::new(0);
    let attempt = || next_generation(masters.client(), &namespace, &observed);
    repeat(interval, API_TIMEOUT, |at, result| track.record(at, result), attempt).await;
}

async fn next_generation(client: &Client, namespace: &str, known: &AtomicI64) -> Result<bool> {
    const NAME: &str = "controllers";
    let Some(set) = client.find::<ReplicaSet>(namespace, NAME).await? else {
        let template =
            json!({"metadata": {"labels": {"app": NAME}}, "spec": unschedulable(NAME)["spec"]});
        let spec = json!({"replicas": 0, "selector": {"matchLabels": {"app": NAME}}, "template": template});
        let set = json!({"metadata": {"name": NAME}, "spec": spec});
        return create(client, &ReplicaSet::resource().collection(namespace), &set)
            .await
            .map(|()| false);
    };
    let observed = set.status.and_then(|status| status.observed_generation).unwrap_or(0);
    if set.metadata.generation == Some(observed) {
        let patch = Patch::Merge(json!({"spec": {"minReadySeconds": observed}}));
        client.patch::<ReplicaSet>(namespace, NAME, patch).await?;
    }
    Ok(known.fetch_max(observed, Relaxed) < observed)
}

/// Succeeds while a node's agent responds. Its Node stays Ready throughout a short fault.
pub(crate) async fn agent(masters: Masters, node: String, track: Track, interval: Duration) {
    let path = format!("/api/v1/nodes/{node}/proxy/healthz");
    let attempt = || async { Ok(masters.client().text(&path).await.map(|_| true)?) };
    repeat(interval, API_TIMEOUT, |at, result| track.record(at, result), attempt).await;
}
