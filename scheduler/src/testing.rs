//! Builders of test objects.

use crate::{
    config::Config,
    framework::Listers,
    node_info::NodeInfo,
    pod_info::{Namespaces, PodInfo},
    profiles::Profiles,
    volumes::Volumes,
    workloads::Workloads,
};
use client::selector::Selector;
use k8s_openapi::api::{
    core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod},
    storage::v1::{CSINode, StorageClass},
};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{collections::HashMap, sync::Arc};

/// Returns the same selector for every Pod.
pub(crate) struct Fixed(pub(crate) Option<Selector>);

impl Workloads for Fixed {
    fn selector(&self, _pod: &PodInfo) -> Option<Selector> {
        self.0.clone()
    }
}

/// A cluster without volumes.
pub(crate) struct NoVolumes;

impl Volumes for NoVolumes {
    fn claim(&self, _namespace: &str, _name: &str) -> Option<Arc<PersistentVolumeClaim>> {
        None
    }

    fn volume(&self, _name: &str) -> Option<Arc<PersistentVolume>> {
        None
    }

    fn of_class(&self, _class: &str) -> Vec<Arc<PersistentVolume>> {
        vec![]
    }

    fn class(&self, _name: &str) -> Option<Arc<StorageClass>> {
        None
    }

    fn drivers(&self, _node: &str) -> Option<Arc<CSINode>> {
        None
    }
}

pub(crate) fn fixed(workloads: &Fixed) -> Listers<'_> {
    Listers { workloads, volumes: &NoVolumes }
}

/// A Pod with `spec`, whose `labels` become the labels of the Pod.
pub(crate) fn pod(name: &str, mut spec: Value) -> Arc<Pod> {
    let labels = spec.as_object_mut().and_then(|spec| spec.remove("labels"));
    if spec.get("containers").is_none() {
        spec["containers"] = json!([{"name": "c", "image": "x"}]);
    }
    let object = json!({
        "metadata": {"name": name, "namespace": "ns", "uid": name, "generation": 1,
            "labels": labels.unwrap_or(json!({}))},
        "spec": spec,
    });
    Arc::new(serde_json::from_value(object).expect("a test's Pod is well formed"))
}

/// A Pod that requests cpu.
pub(crate) fn asking(name: &str, cpu: &str, mut spec: Value) -> Arc<Pod> {
    spec["containers"] = json!([{"name": "c", "resources": {"requests": {"cpu": cpu}}}]);
    pod(name, spec)
}

pub(crate) fn info(pod: Arc<Pod>) -> PodInfo {
    PodInfo::new(pod)
}

/// A node with 4 cpus and 8 GiB.
pub(crate) fn node(name: &str, labels: Value, spec: Value) -> Arc<Node> {
    sized(name, labels, spec, json!({"cpu": "4", "memory": "8Gi", "pods": "110"}))
}

pub(crate) fn sized(name: &str, mut labels: Value, spec: Value, allocatable: Value) -> Arc<Node> {
    labels["kubernetes.io/hostname"] = json!(name);
    let object = json!({
        "metadata": {"name": name, "labels": labels},
        "spec": spec,
        "status": {"allocatable": allocatable},
    });
    Arc::new(serde_json::from_value(object).expect("a test's node is well formed"))
}

/// A node with Pods on it.
pub(crate) fn holding(node: Arc<Node>, pods: Vec<Arc<Pod>>) -> NodeInfo {
    static IDS: AtomicUsize = AtomicUsize::new(0);
    let mut all = NodeInfo::named(node.metadata.name.as_deref().unwrap_or_default());
    all.id = IDS.fetch_add(1, Ordering::Relaxed);
    all.set_node(node);
    pods.into_iter().for_each(|pod| all.add_pod(Arc::new(info(pod))));
    all
}

pub(crate) fn namespaces() -> Namespaces {
    HashMap::new()
}

pub(crate) fn config() -> Config {
    Config::default()
}

pub(crate) fn profiles() -> Arc<Profiles> {
    Arc::new(Profiles::standard(&config()))
}
