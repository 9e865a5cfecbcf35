//! The contract between nodes and a cloud controller manager (`k8s.io/cloud-provider/api`).

use k8s_openapi::api::core::v1::Node;

/// Taint with which a node registers, and which the manager removes.
pub const UNINITIALIZED_TAINT: &str = "node.cloudprovider.kubernetes.io/uninitialized";
/// Annotation with the addresses that a node uses, separated by a comma.
pub const PROVIDED_NODE_IP: &str = "alpha.kubernetes.io/provided-node-ip";

pub fn provider_id(node: &Node) -> Option<&str> {
    node.spec.as_ref()?.provider_id.as_deref().filter(|id| !id.is_empty())
}

pub fn provided_node_ip(node: &Node) -> Option<&str> {
    node.metadata.annotations.as_ref()?.get(PROVIDED_NODE_IP).map(String::as_str)
}
