//! Copies the Node's zone and region labels to new Pods that name their Node.

use api::status::Status;
use async_trait::async_trait;
use serde_json::{Value, json};

use super::{Plugin, Review};
use crate::fields;

/// Copied labels.
const LABELS: [&str; 2] = ["topology.kubernetes.io/zone", "topology.kubernetes.io/region"];

pub(super) struct PodTopologyLabels;

#[async_trait]
impl Plugin for PodTopologyLabels {
    fn handles(&self, review: &Review<'_>) -> bool {
        review.creates("", "pods")
    }

    async fn mutate(&self, review: &Review<'_>, object: Option<&mut Value>) -> Result<(), Status> {
        let Some(pod) = object else { return Ok(()) };
        let node = fields::text(pod, "/spec/nodeName");
        if node.is_empty() {
            return Ok(());
        }
        if let Some(node) = review.lister.known_node(node).await? {
            copy(pod, &node);
        }
        Ok(())
    }
}

/// Copies labels that the Pod lacks.
fn copy(pod: &mut Value, node: &Value) {
    let mut labels = pod.pointer("/metadata/labels").cloned().unwrap_or_else(|| json!({}));
    let mut changed = false;
    for label in LABELS {
        let value = node.pointer("/metadata/labels").and_then(|labels| labels.get(label));
        if let Some(value) = value.filter(|_| labels.get(label).is_none()) {
            labels[label] = value.clone();
            changed = true;
        }
    }
    if changed {
        fields::set(pod, "/metadata/labels", labels);
    }
}
