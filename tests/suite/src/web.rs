//! The application of `examples/web.yaml`, deployed into a test's namespace.

use anyhow::{Context, Result};
use client::ListOptions;
use harness::{WAIT_TIMEOUT, repository_file};
use k8s_openapi::api::core::v1::{Node, Pod};
use std::collections::BTreeSet;
use std::time::Instant;

use crate::namespace::Namespace;
use crate::wait::pause;

/// Label selector of all the application's objects.
pub const SELECTOR: &str = "app=web";

/// Path of the manifest.
pub fn manifest() -> Result<String> {
    let path = repository_file("examples/web.yaml");
    Ok(path.to_str().context("the path is UTF-8")?.to_owned())
}

/// Applies the manifest and waits until its three Pods are ready.
pub async fn apply(namespace: &Namespace) -> Result<()> {
    namespace.kubectl.stdout(&["apply", "-f", &manifest()?]).await?;
    until_ready(namespace, 3).await;
    Ok(())
}

/// Waits until the application has exactly `count` Pods and all are ready; panics with the conditions that they lack.
pub async fn until_ready(namespace: &Namespace, count: usize) {
    let started = Instant::now();
    loop {
        let found = pods(namespace).await;
        let pods = found.as_deref().unwrap_or_default();
        if found.is_ok() && pods.len() == count && pods.iter().all(is_ready) {
            return;
        }
        if started.elapsed() >= WAIT_TIMEOUT {
            let pods: Vec<String> = pods.iter().map(describe).collect();
            let (pods, error) = (pods.join("\n"), found.err());
            let nodes = describe_nodes(namespace).await;
            panic!("timed out waiting for {count} ready pods: {pods} {error:?}\n{nodes}");
        }
        pause(started).await;
    }
}

/// Name, phase and node of a Pod, and its conditions that are not true.
fn describe(pod: &Pod) -> String {
    let status = pod.status.clone().unwrap_or_default();
    let conditions = status.conditions.into_iter().flatten().filter(|one| one.status != "True");
    let conditions: Vec<String> = conditions
        .map(|one| format!("{} {}", one.type_, one.message.or(one.reason).unwrap_or_default()))
        .collect();
    let phase = status.phase.unwrap_or_default();
    format!("{} {phase} on {:?}: {}", name(pod), node(pod), conditions.join("; "))
}

/// Names and taints of all nodes.
async fn describe_nodes(namespace: &Namespace) -> String {
    let nodes = match namespace.client.list::<Node>("", &ListOptions::default()).await {
        Ok(nodes) => nodes.items,
        Err(error) => return format!("listing nodes: {error}"),
    };
    let line = |node: &Node| {
        let name = node.metadata.name.as_deref().unwrap_or_default();
        let taints = node.spec.as_ref().and_then(|spec| spec.taints.clone()).unwrap_or_default();
        let taints: Vec<String> = taints.iter().map(|one| one.key.clone()).collect();
        format!("{name} taints {taints:?}")
    };
    nodes.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// The application's Pods.
pub async fn pods(namespace: &Namespace) -> Result<Vec<Pod>> {
    let options = ListOptions::labels(SELECTOR);
    Ok(namespace.client.list::<Pod>(&namespace.name, &options).await?.items)
}

/// Addresses of the application's ready endpoints.
pub async fn endpoints(namespace: &Namespace) -> Result<BTreeSet<String>> {
    let slices = namespace.path("discovery.k8s.io/v1/endpointslices");
    let path = format!("{slices}?labelSelector=kubernetes.io%2Fservice-name%3Dweb");
    let slices = namespace.client.request(http::Method::GET, &path, None).await?;
    let all = slices["items"].as_array().cloned().unwrap_or_default();
    let mut found = BTreeSet::new();
    for slice in &all {
        for endpoint in slice["endpoints"].as_array().into_iter().flatten() {
            if endpoint["conditions"]["ready"] == true {
                let addresses = endpoint["addresses"].as_array().into_iter().flatten();
                found.extend(addresses.filter_map(|one| one.as_str()).map(str::to_owned));
            }
        }
    }
    Ok(found)
}

/// Whether a Pod is Ready and not being deleted.
pub fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    let ready = conditions.into_iter().flatten().any(|c| c.type_ == "Ready" && c.status == "True");
    ready && pod.metadata.deletion_timestamp.is_none()
}

pub fn name(pod: &Pod) -> &str {
    pod.metadata.name.as_deref().unwrap_or_default()
}

/// Node that a Pod is bound to.
pub fn node(pod: &Pod) -> &str {
    pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()).unwrap_or_default()
}

pub fn ip(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|status| status.pod_ip.as_deref()).unwrap_or_default()
}
