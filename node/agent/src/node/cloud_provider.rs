//! The node's side of `--cloud-provider=external` (upstream's `nodestatus/setters.go`).
//!
//! The node registers with a taint and its own addresses. From then on the addresses belong to the cloud controller
//! manager. Unlike the kubelet, the agent names its addresses in the annotation even without `--node-ip`: it listens
//! on no others, and its serving certificate has no others.

use crate::config::Config;
use client::cloud_provider::{
    PROVIDED_NODE_IP, UNINITIALIZED_TAINT, provided_node_ip, provider_id,
};
use k8s_openapi::api::core::v1::{Node, NodeStatus, Taint};
use serde_json::{Value, json};

fn annotation(config: &Config) -> Option<String> {
    config.external_cloud_provider.then(|| config.node_ips().to_string())
}

/// Adds the provider ID, the annotation and the taint to a Node that is about to be created.
pub(super) fn prepare(config: &Config, node: &mut Node) {
    let spec = node.spec.get_or_insert_default();
    spec.provider_id.clone_from(&config.provider_id);
    let Some(addresses) = annotation(config) else { return };
    node.metadata.annotations.get_or_insert_default().insert(PROVIDED_NODE_IP.into(), addresses);
    let taints = spec.taints.get_or_insert_default();
    taints.retain(|taint| taint.key != UNINITIALIZED_TAINT);
    taints.push(Taint {
        key: UNINITIALIZED_TAINT.into(),
        value: Some("true".into()),
        effect: "NoSchedule".into(),
        time_added: None,
    });
}

/// Patch for an existing Node after a change of the flags. A provider ID can't be changed, and a node may not taint
/// itself.
pub(super) fn patch(config: &Config, node: &Node) -> Option<Value> {
    let mut patch = Value::Null;
    if provided_node_ip(node) != annotation(config).as_deref() {
        patch["metadata"]["annotations"][PROVIDED_NODE_IP] = json!(annotation(config));
    }
    match (provider_id(node), config.provider_id.as_deref()) {
        (None, Some(given)) => patch["spec"]["providerID"] = json!(given),
        (Some(stored), Some(given)) if stored != given => {
            tracing::warn!(stored, given, "--provider-id has no effect until the Node is deleted");
        }
        _ => {}
    }
    (!patch.is_null()).then_some(patch)
}

/// Leaves the addresses out of a report, unless the stored Node is known to have none.
pub(super) fn report(config: &Config, stored: Option<&Node>, mut status: NodeStatus) -> NodeStatus {
    let stored = stored.and_then(|node| node.status.as_ref());
    let has_none = stored.is_some_and(|stored| stored.addresses.as_ref().is_none_or(Vec::is_empty));
    if config.external_cloud_provider && !has_none {
        status.addresses = None;
    }
    status
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_existing_node_follows_changed_flags_but_keeps_its_provider_id() {
        let mut config = Config::new("n", "10.0.0.1".parse().unwrap(), "/tmp/x".as_ref());
        let mut node = Node::default();
        assert_eq!(patch(&config, &node), None);
        (config.external_cloud_provider, config.provider_id) = (true, Some("a://1".into()));
        let added = json!({"metadata": {"annotations": {PROVIDED_NODE_IP: "10.0.0.1"}},
            "spec": {"providerID": "a://1"}});
        assert_eq!(patch(&config, &node), Some(added));
        prepare(&config, &mut node);
        assert_eq!(patch(&config, &node), None);
        (config.external_cloud_provider, config.provider_id) = (false, Some("a://2".into()));
        let removed = json!({"metadata": {"annotations": {PROVIDED_NODE_IP: null}}});
        assert_eq!(patch(&config, &node), Some(removed));
    }
}
