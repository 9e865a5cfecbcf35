//! Pods that are bound to the node's Lease, and the promise in the Lease.

use super::*;
use crate::Profile;
use client::self_fencing::{MAX_TIMEOUT, POD_ANNOTATION, Promise};
use runtime::{Runtime, lease};

fn installed(config: &mut Config) {
    config.profile = Profile::Upstream;
}

fn fencing(config: &mut Config) {
    installed(config);
    config.self_fencing = Some(MAX_TIMEOUT);
}

/// Runs the Pod `db` of a StatefulSet, with a volume that these hosts can use; returns its container.
async fn database(node: &Node, annotations: Value, hosts: &[&str]) -> runtime::Container {
    let host = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": hosts});
    let affinity = json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [host]}]}});
    node.api.put(
        "persistentvolumes",
        json!({"metadata": {"name": "v"}, "spec": {"nodeAffinity": affinity}}),
    );
    let claim =
        json!({"metadata": {"name": "c", "namespace": "default"}, "spec": {"volumeName": "v"}});
    node.api.put("persistentvolumeclaims", claim);
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "s",
        "controller": true});
    let metadata = json!({"name": "db", "namespace": "default", "uid": "db",
        "annotations": annotations, "ownerReferences": [owner]});
    let mut spec = long_running();
    spec["nodeName"] = "n1".into();
    spec["volumes"] = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}]);
    node.api.put("pods", json!({"metadata": metadata, "spec": spec}));
    node.until_ready("db").await;
    node.until_running(|all| all.len() == 1).await.remove(0)
}

fn promise(api: &Api) -> Option<Promise> {
    Promise::of(&serde_json::from_value(api.get("leases", "kube-node-lease", "n1")?).unwrap())
}

fn is_covered(api: &Api) -> bool {
    promise(api).is_some_and(|promise| promise.covers("db", true))
}

fn is_unlimited(node: &Node) -> bool {
    node.runtime.lease().is_some_and(|term| lease::until(term.expires) > 1000 * MAX_TIMEOUT)
}

#[tokio::test(start_paused = true)]
async fn a_pod_is_fenced_only_on_request_and_never_with_a_volume_of_its_node() {
    let (shared, local) = (&["n1", "n2"][..], &["host-1"][..]);
    let fast: fn(&mut Config) = |_| {};
    let cases = [
        (fast, json!({}), shared, true),
        (fast, json!({}), local, false),
        (fast, json!({POD_ANNOTATION: "false"}), shared, false),
        (installed, json!({}), shared, false),
        (installed, json!({POD_ANNOTATION: "true"}), shared, true),
        (installed, json!({POD_ANNOTATION: "true"}), local, false),
        (fencing, json!({}), shared, true),
    ];
    for (case, (settings, annotations, hosts, expected)) in cases.into_iter().enumerate() {
        let mut node = Node::start_with("fenced", settings);
        let is_bound = database(&node, annotations, hosts).await.config.lease.is_some();
        assert_eq!((is_bound, is_covered(&node.api)), (expected, expected), "case {case}");
        node.stop_agent().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_without_effect_leaves_an_event() {
    let node = Node::start_with("ignored", installed);
    database(&node, json!({POD_ANNOTATION: "true"}), &["n1"]).await;
    assert!(node.until_event("db", "SelfFencingIgnored").await.contains("claim c ties"));
}

#[tokio::test(start_paused = true)]
async fn a_database_that_crashes_without_masters_is_restarted() {
    let node = Node::start_with("crash", installed);
    let first = database(&node, json!({}), &["n1"]).await;
    node.api.set_unreachable(true);
    node.runtime.finish(&first.id, 1, None);
    node.until_running(|all| all.iter().any(|one| one.id != first.id)).await;
}

#[tokio::test(start_paused = true)]
async fn a_container_that_an_earlier_agent_has_bound_gets_an_unlimited_term() {
    let mut node = Node::start_with("upgrade", fencing);
    let bound = database(&node, json!({}), &["n1", "n2"]).await.config.lease.unwrap();
    node.stop_agent().await;
    let metadata =
        json!({"name": "new", "namespace": "default", "annotations": {POD_ANNOTATION: "true"}});
    let mut spec = long_running();
    spec["nodeName"] = "n1".into();
    node.api.put("pods", json!({"metadata": metadata, "spec": spec}));
    node.config.self_fencing = None;
    node.start_agent();
    node.until_ready("new").await;
    assert!(is_unlimited(&node) && promise(&node.api).is_none());
    assert_eq!(node.runtime.lease().unwrap().began, bound.term);
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_runs_unbound_is_promised_only_after_its_restart() {
    let mut node = Node::start_with("unbound", installed);
    let first = database(&node, json!({}), &["n1", "n2"]).await;
    node.stop_agent().await;
    fencing(&mut node.config);
    node.start_agent();
    assert!(!node.api.until(promise).await.covers("db", true));
    node.runtime.finish(&first.id, 1, None);
    node.api.until(|api| is_covered(api).then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn a_promise_binds_the_node_even_without_a_response() {
    let node = Node::start_with("no-response", installed);
    database(&node, json!({}), &["n1"]).await;
    assert!(is_unlimited(&node));
    node.api.set_unreachable(true);
    let metadata =
        json!({"name": "new", "namespace": "default", "annotations": {POD_ANNOTATION: "true"}});
    let mut spec = long_running();
    spec["nodeName"] = "n1".into();
    node.api.put("pods", json!({"metadata": metadata, "spec": spec}));
    stdx::wait::until("the term is limited", || async { !is_unlimited(&node) }).await;
}
