//! Features of the container runtime in the Node's status.

use k8s_openapi::api::core::v1::{NodeFeatures, NodeRuntimeHandler, NodeRuntimeHandlerFeatures};
use runtime::Features;

/// `status.runtimeHandlers`.
pub(super) fn handlers(features: Features) -> Option<Vec<NodeRuntimeHandler>> {
    let rows = features.handlers.into_iter().map(|handler| NodeRuntimeHandler {
        name: Some(handler.name),
        features: Some(NodeRuntimeHandlerFeatures {
            recursive_read_only_mounts: Some(handler.recursive_read_only_mounts),
            user_namespaces: Some(handler.user_namespaces),
        }),
    });
    Some(rows.collect::<Vec<_>>()).filter(|rows| !rows.is_empty())
}

/// `status.features`.
pub(super) fn of_node(features: &Features) -> NodeFeatures {
    NodeFeatures { supplemental_groups_policy: Some(features.strict_groups) }
}
