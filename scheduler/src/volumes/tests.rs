//! Volume binding; the messages are those of upstream's scheduler.

use super::*;
use crate::{
    config::Config,
    event::Event,
    framework::Listers,
    state::{Outcome, State},
    testing::{Fixed, node, pod},
};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use tokio::time::Instant;

/// Claims and volumes in memory.
#[derive(Default)]
struct Shelf {
    claims: Vec<Arc<PersistentVolumeClaim>>,
    volumes: Vec<Arc<PersistentVolume>>,
    classes: Vec<Arc<StorageClass>>,
    drivers: Vec<Arc<CSINode>>,
    capacities: Option<Vec<Arc<CSIStorageCapacity>>>,
}

fn read<T: serde::de::DeserializeOwned>(value: Value) -> Arc<T> {
    Arc::new(serde_json::from_value(value).expect("a well-formed object"))
}

impl Volumes for Shelf {
    fn claim(&self, _namespace: &str, name: &str) -> Option<Arc<PersistentVolumeClaim>> {
        self.claims.iter().find(|one| one.metadata.name.as_deref() == Some(name)).cloned()
    }

    fn volume(&self, name: &str) -> Option<Arc<PersistentVolume>> {
        self.volumes.iter().find(|one| one.metadata.name.as_deref() == Some(name)).cloned()
    }

    fn of_class(&self, class: &str) -> Vec<Arc<PersistentVolume>> {
        self.volumes.iter().filter(|one| class_of_volume(one) == class).cloned().collect()
    }

    fn class(&self, name: &str) -> Option<Arc<StorageClass>> {
        self.classes.iter().find(|one| one.metadata.name.as_deref() == Some(name)).cloned()
    }

    fn drivers(&self, node: &str) -> Option<Arc<CSINode>> {
        self.drivers.iter().find(|one| one.metadata.name.as_deref() == Some(node)).cloned()
    }

    fn capacities(&self, _class: &StorageClass) -> Option<Vec<Arc<CSIStorageCapacity>>> {
        self.capacities.clone()
    }
}

/// Merges `more` into `value`.
fn merge(value: &mut Value, more: &Value) {
    match more.as_object() {
        Some(fields) if value.is_object() => {
            for (name, field) in fields {
                merge(&mut value[name.as_str()], field);
            }
        }
        _ => *value = more.clone(),
    }
}

impl Shelf {
    fn class_of(mut self, provisioner: &str) -> Self {
        self.classes.push(read(json!({
            "metadata": {"name": "wait"}, "provisioner": provisioner,
            "volumeBindingMode": "WaitForFirstConsumer"})));
        self
    }

    fn claim_of(mut self, name: &str, class: &str, size: &str, more: &Value) -> Self {
        let mut claim = json!({
            "metadata": {"name": name, "namespace": "ns", "uid": name},
            "spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": class,
                "resources": {"requests": {"storage": size}}}});
        merge(&mut claim, more);
        self.claims.push(read(claim));
        self
    }

    fn volume_of(mut self, name: &str, class: &str, size: &str, node: Option<&str>) -> Self {
        let affinity = node.map(|node| {
            json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [
                {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]}]}})
        });
        self.volumes.push(read(json!({
            "metadata": {"name": name},
            "spec": {"capacity": {"storage": size}, "accessModes": ["ReadWriteOnce"],
                "storageClassName": class, "nodeAffinity": affinity},
            "status": {"phase": "Available"}})));
        self
    }
}

fn using(name: &str, claims: &[&str]) -> Arc<Pod> {
    let volumes: Vec<_> = claims
        .iter()
        .map(|claim| json!({"name": claim, "persistentVolumeClaim": {"claimName": claim}}))
        .collect();
    pod(name, json!({"volumes": volumes}))
}

fn cluster(nodes: &[&str]) -> State {
    let mut state = State::new(Config::default());
    for name in nodes {
        state.set_node(node(name, json!({}), json!({})), Instant::now());
    }
    state
}

/// Schedules one Pod and returns the outcome as text.
fn step(state: &mut State, shelf: &Shelf) -> String {
    let workloads = Fixed(None);
    let listers = Listers { workloads: &workloads, volumes: shelf };
    match state.schedule_one(listers, &Vec::new, Instant::now()) {
        Some(Outcome::Unschedulable { message, .. }) => message,
        Some(Outcome::Bind { info, node, reserved }) => {
            let binding = reserved.get::<binding::Binding>();
            let volumes = binding.map(|one| one.plan.clone()).unwrap_or_default();
            let bound = volumes
                .bind
                .iter()
                .map(|(volume, _)| volume.metadata.name.clone().unwrap_or_default());
            let made = volumes.provision.iter().map(|_| "new".to_owned());
            let volumes: Vec<_> = bound.chain(made).collect();
            format!("{} to {node} with {}", info.name, volumes.join(","))
        }
        _ => "nothing".into(),
    }
}

fn decide(shelf: &Shelf, nodes: &[&str], pod: Arc<Pod>) -> String {
    let mut state = cluster(nodes);
    state.set_pod(pod, Instant::now());
    step(&mut state, shelf)
}

#[test]
fn a_pod_with_an_unusable_claim_is_unschedulable() {
    let none = json!({});
    let deleted = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"},
        "spec": {"volumeName": "x"}});
    let lost = json!({"spec": {"volumeName": "gone"}, "status": {"phase": "Lost"}});
    let table = [
        (Shelf::default(), "persistentvolumeclaim \"data\" not found"),
        (
            Shelf::default().claim_of("data", "", "1Gi", &none),
            "pod has unbound immediate PersistentVolumeClaims",
        ),
        (
            Shelf::default().claim_of("data", "none", "1Gi", &none),
            "pod has unbound immediate PersistentVolumeClaims",
        ),
        (
            Shelf::default().claim_of("data", "", "1Gi", &deleted),
            "persistentvolumeclaim \"data\" is being deleted",
        ),
        (
            Shelf::default().claim_of("data", "", "1Gi", &lost),
            "persistentvolumeclaim \"data\" bound to non-existent persistentvolume \"gone\"",
        ),
    ];
    for (shelf, why) in table {
        let told = decide(&shelf, &["n1"], using("p", &["data"]));
        assert_eq!(told, format!("0/1 nodes are available: {why}. not found"));
    }
}

#[test]
fn an_ephemeral_claim_must_be_the_pods_own() {
    let shelf = Shelf::default().claim_of("p-v", "", "1Gi", &json!({}));
    let pod = pod("p", json!({"volumes": [{"name": "v", "ephemeral": {}}]}));
    let told = decide(&shelf, &["n1"], pod);
    let why = "PVC ns/p-v was not created for pod ns/p (pod is not owner)";
    assert_eq!(told, format!("0/1 nodes are available: {why}. not found"));
}

#[test]
fn a_waiting_claim_takes_the_smallest_volume_that_fits_its_node() {
    let shelf = Shelf::default()
        .class_of("kubernetes.io/no-provisioner")
        .claim_of("data", "wait", "2Gi", &json!({}))
        .volume_of("big", "wait", "10Gi", Some("n2"))
        .volume_of("fit", "wait", "3Gi", Some("n2"))
        .volume_of("small", "wait", "1Gi", Some("n2"));
    let pod = || using("p", &["data"]);
    assert_eq!(decide(&shelf, &["n1", "n2"], pod()), "p to n2 with fit");
    assert_eq!(
        decide(&shelf, &["n1"], pod()),
        "0/1 nodes are available: 1 node(s) didn't find available persistent volumes to bind. \
         preemption: 0/1 nodes are available: 1 Preemption is not helpful for scheduling."
    );
}

#[test]
fn two_claims_get_two_volumes_and_an_assumed_one_is_not_used_again() {
    let shelf = Shelf::default()
        .class_of("kubernetes.io/no-provisioner")
        .claim_of("one", "wait", "1Gi", &json!({}))
        .claim_of("two", "wait", "1Gi", &json!({}))
        .claim_of("three", "wait", "1Gi", &json!({}))
        .volume_of("a", "wait", "1Gi", Some("n1"))
        .volume_of("b", "wait", "1Gi", Some("n2"))
        .volume_of("c", "wait", "1Gi", Some("n2"));
    let mut state = cluster(&["n1", "n2"]);
    state.set_pod(using("p", &["one", "two"]), Instant::now());
    let told = step(&mut state, &shelf);
    assert!(told == "p to n2 with b,c" || told == "p to n2 with c,b", "{told}");
    state.set_pod(using("q", &["three"]), Instant::now());
    assert_eq!(step(&mut state, &shelf), "q to n1 with a");
}

#[test]
fn a_class_with_a_provisioner_provisions_volumes_for_the_node() {
    let shelf =
        Shelf::default().class_of("example.com/disks").claim_of("data", "wait", "1Gi", &json!({}));
    assert_eq!(decide(&shelf, &["n1"], using("p", &["data"])), "p to n1 with new");
}

#[test]
fn a_pod_follows_the_node_affinity_of_its_bound_volume() {
    let bound = json!({"metadata": {"annotations": {BIND_COMPLETED: "yes"}},
        "spec": {"volumeName": "here"}});
    let shelf = Shelf::default().claim_of("data", "", "1Gi", &bound).volume_of(
        "here",
        "",
        "1Gi",
        Some("n2"),
    );
    assert_eq!(decide(&shelf, &["n1", "n2"], using("p", &["data"])), "p to n2 with ");
    let told = decide(&shelf, &["n1"], using("p", &["data"]));
    assert!(told.contains("1 node(s) didn't match PersistentVolume's node affinity"), "{told}");
}

#[test]
fn a_read_write_once_pod_claim_is_used_by_one_pod() {
    let bound = json!({"metadata": {"annotations": {BIND_COMPLETED: "yes"}},
        "spec": {"volumeName": "here", "accessModes": ["ReadWriteOncePod"]}});
    let shelf =
        Shelf::default().claim_of("data", "", "1Gi", &bound).volume_of("here", "", "1Gi", None);
    let mut state = cluster(&["n1"]);
    state.set_pod(using("p", &["data"]), Instant::now());
    assert_eq!(step(&mut state, &shelf), "p to n1 with ");
    state.set_pod(using("q", &["data"]), Instant::now());
    let told = step(&mut state, &shelf);
    assert!(told.contains("ReadWriteOncePod access mode"), "{told}");
}

#[test]
fn the_volume_limit_of_a_driver_is_respected() {
    let mut shelf = Shelf::default().class_of("example.com/disks");
    for name in ["one", "two"] {
        shelf = shelf.claim_of(name, "wait", "1Gi", &json!({}));
    }
    shelf.drivers.push(read(json!({"metadata": {"name": "n1"}, "spec": {"drivers": [
        {"name": "example.com/disks", "nodeID": "n1", "allocatable": {"count": 1}}]}})));
    let mut state = cluster(&["n1"]);
    state.set_pod(using("p", &["one"]), Instant::now());
    assert_eq!(step(&mut state, &shelf), "p to n1 with new");
    state.set_pod(using("q", &["two"]), Instant::now());
    let told = step(&mut state, &shelf);
    assert!(told.contains("1 node(s) exceed max volume count"), "{told}");
    // Only storage events queue the Pod again.
    assert_eq!(step(&mut state, &shelf), "nothing");
    state.queue.handle_event(&Event::StorageChanged, Instant::now());
    assert_ne!(step(&mut state, &shelf), "nothing");
}

/// Schedules a Pod with a claim of 2 GiB, whose driver reports these pools by node.
fn decide_by_capacity(pools: &[(&str, Value)]) -> String {
    let mut shelf = Shelf::default().class_of("disk").claim_of("data", "wait", "2Gi", &json!({}));
    let pools = pools.iter().map(|(node, more)| {
        let mut pool = json!({"storageClassName": "wait",
            "nodeTopology": {"matchLabels": {"kubernetes.io/hostname": node}}});
        merge(&mut pool, more);
        read(pool)
    });
    shelf.capacities = Some(pools.collect());
    decide(&shelf, &["n1", "n2"], using("p", &["data"]))
}

#[test]
fn a_volume_is_provisioned_only_where_its_driver_reports_enough_capacity() {
    assert_eq!(decide_by_capacity(&[("n2", json!({"capacity": "2Gi"}))]), "p to n2 with new");
    let thin = json!({"capacity": "0", "maximumVolumeSize": "2Gi"});
    assert_eq!(decide_by_capacity(&[("n1", thin)]), "p to n1 with new");
    for pool in [
        json!({}),
        json!({"capacity": "1Gi"}),
        json!({"capacity": "9Gi", "maximumVolumeSize": "1Gi"}),
        json!({"capacity": "9Gi", "nodeTopology": null}),
    ] {
        let told = decide_by_capacity(&[("n1", pool)]);
        assert!(told.contains(": 2 node(s) did not have enough free storage."), "{told}");
    }
}

#[test]
fn the_node_with_the_most_free_storage_is_preferred() {
    for (small, large) in [("n1", "n2"), ("n2", "n1")] {
        let pools = [(small, json!({"capacity": "3Gi"})), (large, json!({"capacity": "9Gi"}))];
        assert_eq!(decide_by_capacity(&pools), format!("p to {large} with new"));
    }
}

#[test]
fn a_removed_selection_is_noticed_without_having_been_seen() {
    let claim = |version: &str, annotations: Value| -> Arc<PersistentVolumeClaim> {
        read(json!({"metadata": {"resourceVersion": version, "annotations": annotations}}))
    };
    let planned = claim("1", json!({}));
    assert!(!is_given_up(&planned, &planned, "n1"), "the cache is behind");
    assert!(!is_given_up(&planned, &claim("2", json!({SELECTED_NODE: "n1"})), "n1"));
    assert!(is_given_up(&planned, &claim("3", json!({})), "n1"));
}
