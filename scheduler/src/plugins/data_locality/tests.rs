//! Scores by bytes and distance, and the wait.

use super::*;
use crate::{
    framework::Listers,
    state::{Outcome, State},
    testing::{Fixed, asking, config, fixed, info, node, pod},
    volumes::Volumes,
    why::placement::explain,
};
use k8s_openapi::{
    api::{
        core::v1::{PersistentVolume, PersistentVolumeClaim, Pod},
        storage::v1::{CSINode, StorageClass},
    },
    apimachinery::pkg::apis::meta::v1::Time,
};
use serde_json::{from_value, json};
use std::sync::Arc;
use tokio::time::Instant;

/// Nodes named by their index, each with its zone, region and data sets.
fn cluster(nodes: &[[&str; 3]]) -> State {
    let mut state = State::new(config());
    for (at, [zone, region, sets]) in nodes.iter().enumerate() {
        let mut node = node(&at.to_string(), json!({ZONE: zone, REGION: region}), json!({}));
        Arc::make_mut(&mut node).metadata.annotations =
            from_value(json!({DATA_SETS.key: sets})).ok();
        state.set_node(node, Instant::now());
    }
    state
}

fn reader(sets: &str, wait: &str) -> Arc<Pod> {
    let mut pod = asking("p", "1", json!({"priority": 9}));
    let meta = &mut Arc::make_mut(&mut pod).metadata;
    meta.annotations = from_value(json!({DATA_SETS.key: sets, LOCALITY_WAIT.key: wait})).ok();
    meta.creation_timestamp = Some(Time(jiff::Timestamp::now()));
    pod
}

/// Every claim is bound to a volume that is on node 4, and a quarter of it on node 3.
struct Replicated;

impl Volumes for Replicated {
    fn claim(&self, _: &str, _: &str) -> Option<Arc<PersistentVolumeClaim>> {
        from_value(json!({"spec": {"volumeName": "v"}})).ok()
    }

    fn volume(&self, _: &str) -> Option<Arc<PersistentVolume>> {
        let metadata = json!({"annotations": {DATA_NODES.key: "4,3=1Gi,gone"}});
        from_value(json!({"metadata": metadata, "spec": {"capacity": {"storage": "4Gi"}}})).ok()
    }

    fn of_class(&self, _: &str) -> Vec<Arc<PersistentVolume>> {
        Vec::new()
    }

    fn class(&self, _: &str) -> Option<Arc<StorageClass>> {
        None
    }

    fn drivers(&self, _: &str) -> Option<Arc<CSINode>> {
        None
    }
}

#[test]
fn bytes_count_by_node_zone_and_region() {
    let state = cluster(&[
        ["a", "r", "x=60Gi,y"],
        ["a", "r", "x=40Gi"],
        ["a", "r", ""],
        ["b", "r", ""],
        ["c", "s", "z"],
    ]);
    let scores = |pod| {
        let listers = Listers { workloads: &Fixed(None), volumes: &Replicated };
        let mut nodes = explain(&state.cluster, listers, &info(pod), Vec::new()).nodes;
        nodes.sort_by_key(|node| node.name.clone());
        Vec::from_iter(nodes.iter().filter_map(|node| Some(node.scores.get(NAME)? / 5)))
    };
    assert_eq!(scores(reader("y", "0s")), [100, 50, 50, 20, 0]);
    assert_eq!(scores(reader("x=100Gi", "0s")), [100, 87, 62, 25, 0]);
    assert_eq!(scores(reader("y=1Gi,z=4Gi", "0s")), [25, 12, 12, 5, 100]);
    assert!(scores(reader("unknown", "0s")).is_empty());
    let volume = json!({"name": "v", "persistentVolumeClaim": {"claimName": "c"}});
    assert_eq!(scores(pod("p", json!({"volumes": [volume]}))), [5, 5, 5, 25, 100]);
}

fn step(state: &mut State, pod: Arc<Pod>) -> Option<Outcome> {
    state.set_pod(pod, Instant::now());
    state.schedule_one(fixed(&Fixed(None)), &Vec::new, Instant::now())
}

#[test]
fn the_one_local_node_of_a_large_cluster_is_found() {
    let mut nodes = vec![["a", "r", ""]; 300];
    nodes[299][2] = "x";
    let outcome = step(&mut cluster(&nodes), reader("x", "0s"));
    assert!(matches!(outcome, Some(Outcome::Bind { node, .. }) if node == "299"));
}

#[test]
fn a_waiting_pod_preempts_nothing_and_has_a_timer() {
    let mut state = cluster(&[["a", "r", "x"], ["a", "r", ""]]);
    step(&mut state, asking("old", "4", json!({"nodeName": "0"})));
    let outcome = step(&mut state, reader("x", "1h"));
    assert!(matches!(outcome, Some(Outcome::Unschedulable { nominated: None, .. })));
    assert!(state.queue.next_backoff_end().is_some());
    let outcome = step(&mut state, reader("x", "0s"));
    assert!(matches!(outcome, Some(Outcome::Bind { node, .. }) if node == "1"));
    assert!(state.queue.next_backoff_end().is_none());
}
