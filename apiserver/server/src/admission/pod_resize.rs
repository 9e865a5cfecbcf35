//! Rejects a resize of a Pod that its node could never grant.

use api::status::Status;
use async_trait::async_trait;
use serde_json::Value;

use super::{Operation, Plugin, Review, resources};
use crate::fields;
use crate::request_info::Subresource;

pub(super) struct PodResizeValidator;

#[async_trait]
impl Plugin for PodResizeValidator {
    fn handles(&self, review: &Review<'_>) -> bool {
        review.operation == Operation::Update
            && review.is_resource("", "pods")
            && *review.subresource() == Subresource::Resize
    }

    async fn validate(&self, review: &Review<'_>, object: Option<&Value>) -> Result<(), Status> {
        let (Some(pod), Some(old)) = (object, review.old) else { return Ok(()) };
        let name = fields::text(pod, "/spec/nodeName");
        if name.is_empty() || pod["spec"] == old["spec"] {
            return Ok(());
        }
        let Some(node) = review.lister.object("", "nodes", "", name).await? else {
            return Err(review.forbidden(Some(pod), &format!("node {name:?} not found")));
        };
        let Some((reason, why)) = obstacle(&pod["spec"], &node) else { return Ok(()) };
        let mut status = review.forbidden(Some(pod), &why);
        status.add_cause(reason, "", "");
        Err(status)
    }
}

/// Reason and message if the node can't run a Pod with this spec.
fn obstacle(spec: &Value, node: &Value) -> Option<(&'static str, String)> {
    if let Some(os) =
        node["metadata"]["labels"]["kubernetes.io/os"].as_str().filter(|os| *os != "linux")
    {
        let name = fields::text(node, "/metadata/name");
        return Some((
            "UnsupportedPlatform",
            format!("pod resize is only supported on linux nodes, node {name:?} is {os:?}"),
        ));
    }
    let requests = resources::of_pod(spec, "requests");
    let allocatable = resources::amounts(node.pointer("/status/allocatable"));
    let mut lacking = Vec::new();
    for (name, scale) in [("cpu", -3), ("memory", 0)] {
        let [wanted, there] =
            [&requests, &allocatable].map(|amounts| amounts.get(name).copied().unwrap_or_default());
        if wanted > there {
            lacking.push(format!(
                "{name}, requested: {}, allocatable: {}",
                wanted.scaled_value(scale),
                there.scaled_value(scale)
            ));
        }
    }
    let why = format!("node didn't have enough allocatable resources: {}", lacking.join("; "));
    (!lacking.is_empty()).then_some(("NodeCapacity", why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn requests_must_fit_the_allocatable_resources_of_the_node() {
        let node = json!({"status": {"allocatable": {"cpu": "1", "memory": "1Gi"}}});
        let spec = |cpu: &str| json!({"containers": [{"resources": {"requests": {"cpu": cpu}}}]});
        assert_eq!(obstacle(&spec("1"), &node), None);
        let why = "node didn't have enough allocatable resources: cpu, requested: 5000, allocatable: 1000";
        assert_eq!(obstacle(&spec("5"), &node), Some(("NodeCapacity", why.to_owned())));
    }
}
