//! Properties of Pods: phase, readiness, availability, deletion order; and Pods from templates.

use jiff::Timestamp;
use k8s_openapi::{
    api::core::v1::{Pod, PodCondition, PodTemplateSpec},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use std::{
    cmp::Reverse,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
    time::Duration,
};

/// Annotation with the cost of deleting a Pod when scaling down.
const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";
/// Index of the bound Pods by node.
pub(crate) const BY_NODE: &str = "node";

/// Adds the index [`BY_NODE`].
pub(crate) fn index_by_node(informer: &client::Informer<Pod>) {
    informer.index(BY_NODE, |pod| {
        let node = node(pod);
        if node.is_empty() { Vec::new() } else { vec![node.to_owned()] }
    });
}

/// Empty without status.
pub(crate) fn phase(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or_default()
}

pub(crate) fn is_finished(pod: &Pod) -> bool {
    matches!(phase(pod), "Succeeded" | "Failed")
}

pub(crate) fn is_terminating(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_some()
}

/// Neither finished nor terminating.
pub(crate) fn is_active(pod: &Pod) -> bool {
    !is_finished(pod) && !is_terminating(pod)
}

/// Name of the node that the Pod is bound to; empty without.
pub(crate) fn node(pod: &Pod) -> &str {
    pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()).unwrap_or_default()
}

pub(crate) fn name(pod: &Pod) -> &str {
    pod.metadata.name.as_deref().unwrap_or_default()
}

pub(crate) fn namespace(pod: &Pod) -> &str {
    pod.metadata.namespace.as_deref().unwrap_or_default()
}

pub(crate) fn condition<'a>(pod: &'a Pod, kind: &str) -> Option<&'a PodCondition> {
    let status = pod.status.as_ref()?;
    status.conditions.iter().flatten().find(|one| one.type_ == kind)
}

/// The Ready condition if its status is True.
fn ready_condition(pod: &Pod) -> Option<&PodCondition> {
    condition(pod, "Ready").filter(|one| one.status == "True")
}

pub(crate) fn is_ready(pod: &Pod) -> bool {
    ready_condition(pod).is_some()
}

pub(crate) fn ready_since(pod: &Pod) -> Option<Timestamp> {
    ready_condition(pod)?.last_transition_time.as_ref().map(|time| time.0)
}

/// Whether the Pod has been ready for this time.
pub(crate) fn is_available(pod: &Pod, min_ready_seconds: i32, now: Timestamp) -> bool {
    is_ready(pod)
        && (min_ready_seconds == 0
            || ready_since(pod).is_some_and(|since| {
                now.duration_since(since).as_secs() >= i64::from(min_ready_seconds)
            }))
}

/// Time until the next of the ready Pods becomes available.
pub(crate) fn next_available<'a>(
    pods: impl IntoIterator<Item = &'a Arc<Pod>>,
    min_ready_seconds: i32,
    now: Timestamp,
) -> Option<Duration> {
    let waits = pods.into_iter().filter_map(|pod| {
        if !is_ready(pod) || is_available(pod, min_ready_seconds, now) {
            return None;
        }
        let age = now.duration_since(ready_since(pod)?);
        let left = i64::from(min_ready_seconds) * 1000 - i64::try_from(age.as_millis()).ok()?;
        Some(Duration::from_millis(u64::try_from(left).unwrap_or(0) + 20))
    });
    waits.min()
}

/// Highest restart count of a container.
fn restarts(pod: &Pod) -> i32 {
    let statuses = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
    statuses.into_iter().flatten().map(|one| one.restart_count).max().unwrap_or(0)
}

/// Deletion cost; 0 by default.
fn deletion_cost(pod: &Pod) -> i32 {
    let annotations = pod.metadata.annotations.as_ref();
    let text = annotations.and_then(|all| all.get(DELETION_COST));
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

pub(crate) fn created(pod: &Pod) -> Option<Timestamp> {
    pod.metadata.creation_timestamp.as_ref().map(|time| time.0)
}

/// Sort key for the order in which Pods are deleted when scaling down, after upstream's
/// `ActivePodsWithRanks`. `rank` is the number of related Pods on its node.
///
/// Upstream compares in pairs, by a rule that is not transitive; Rust's sort panics on such a rule.
pub(crate) fn deletion_order(pod: &Pod, rank: usize, now: Timestamp) -> impl Ord + use<> {
    let phase = match phase(pod) {
        "Pending" => 0,
        "Unknown" => 1,
        _ => 2,
    };
    (
        !node(pod).is_empty(),
        phase,
        is_ready(pod),
        deletion_cost(pod),
        Reverse(rank),
        ready_since(pod).map(|since| age_order(since, now)),
        Reverse(restarts(pod)),
        created(pod).map(|created| age_order(created, now)),
    )
}

/// Sort key: younger first. Ages of the same magnitude (power of two) are in an arbitrary order, so that scaling down
/// doesn't always hit the Pods that the last scaling up has added.
fn age_order(time: Timestamp, now: Timestamp) -> (Option<u32>, u64) {
    let magnitude = now.duration_since(time).as_nanos().checked_ilog2();
    (magnitude, BuildHasherDefault::<DefaultHasher>::new().hash_one(time))
}

/// A Pod from a template, named by the API server with `prefix`.
pub(crate) fn from_template(
    template: &PodTemplateSpec,
    namespace: &str,
    prefix: &str,
    owner: OwnerReference,
) -> Pod {
    let meta = template.metadata.clone().unwrap_or_default();
    Pod {
        metadata: ObjectMeta {
            generate_name: Some(format!("{prefix}-")),
            namespace: Some(namespace.into()),
            labels: meta.labels,
            annotations: meta.annotations,
            finalizers: meta.finalizers,
            owner_references: Some(vec![owner]),
            ..ObjectMeta::default()
        },
        spec: template.spec.clone(),
        status: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::pod;
    use serde_json::json;
    use std::cmp::Ordering;

    fn at(text: &str) -> Timestamp {
        text.parse().expect("a time")
    }

    fn first<'a>(one: &'a Pod, two: &'a Pod) -> &'a str {
        let now = at("2026-11-25T00:00:00Z");
        match deletion_order(one, 1, now).cmp(&deletion_order(two, 1, now)) {
            Ordering::Less => name(one),
            Ordering::Greater => name(two),
            Ordering::Equal => "equal",
        }
    }

    #[test]
    fn the_deletion_order_starts_with_the_least_useful_pod() {
        let bound =
            |name: &str, status| pod(name, json!({"spec": {"nodeName": "n"}, "status": status}));
        let ready = |since: &str, restarts: i32| {
            json!({"phase": "Running",
                "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": since}],
                "containerStatuses": [{"name": "c", "image": "", "imageID": "", "ready": true,
                    "restartCount": restarts}]})
        };
        let calm = bound("calm", ready("2026-01-01T00:00:00Z", 1));
        let restless = bound("restless", ready("2026-01-01T00:00:00Z", 5));
        assert_eq!(first(&calm, &restless), "restless");
        let new = bound("new", ready("2026-11-20T00:00:00Z", 0));
        assert_eq!(first(&restless, &new), "new");
        let running = bound("running", json!({"phase": "Running"}));
        assert_eq!(first(&new, &running), "running");
        let pending = bound("pending", json!({"phase": "Pending"}));
        assert_eq!(first(&running, &pending), "pending");
        let unassigned = pod("unassigned", json!({"status": {"phase": "Pending"}}));
        assert_eq!(first(&pending, &unassigned), "unassigned");
    }

    #[test]
    fn a_pod_is_available_after_being_ready_for_the_minimum_time() {
        let one = pod(
            "p",
            json!({"status": {"conditions": [
            {"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}]}}),
        );
        assert!(is_available(&one, 10, at("2026-01-01T00:00:10Z")));
        assert!(!is_available(&one, 10, at("2026-01-01T00:00:09Z")));
        let next = next_available([&Arc::new(one)], 10, at("2026-01-01T00:00:09Z"));
        assert_eq!(next, Some(Duration::from_millis(1020)));
    }
}
