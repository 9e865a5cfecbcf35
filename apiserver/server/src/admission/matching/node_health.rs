//! Writes that show that a node is alive. Unlike upstream, no webhook and no policy sees them: a broken one would make
//! healthy nodes look lost, and its own Pod may need such a node to recover.

use serde_json::Value;

use crate::admission::{Operation, Review};
use crate::request_info::Subresource;

const CONTROLLER_MANAGER: &str = "system:kube-controller-manager";
const NODE_CONTROLLER: &str = "system:serviceaccount:kube-system:node-controller";

/// Whether a write is a node's Lease, a change of nothing but its conditions or taints by the component that owns them,
/// or the Lease without which the node controller removes no taint.
pub(super) fn is_exempt(review: &Review<'_>, object: Option<&Value>) -> bool {
    if !matches!(review.operation, Operation::Create | Operation::Update) {
        return false;
    }
    let user = review.user;
    let is_own = user.node() == Some(review.name(object));
    if review.is("coordination.k8s.io", "leases") {
        return match review.namespace() {
            "kube-node-lease" => is_own,
            "kube-system" => user.name == CONTROLLER_MANAGER,
            _ => false,
        };
    }
    let Some((old, new)) = review.old.zip(object).filter(|_| review.is_resource("", "nodes"))
    else {
        return false;
    };
    let changes_only = |field| without(old, field) == without(new, field);
    if *review.subresource() == Subresource::Status {
        return is_own && changes_only(("status", "conditions"));
    }
    [CONTROLLER_MANAGER, NODE_CONTROLLER].contains(&user.name.as_str())
        && changes_only(("spec", "taints"))
}

/// Metadata, spec and status of a Node without a field, and without the fields that the server maintains.
fn without(node: &Value, (parent, field): (&str, &str)) -> [serde_json::Map<String, Value>; 3] {
    ["metadata", "spec", "status"].map(|part| {
        let mut fields = node[part].as_object().cloned().unwrap_or_default();
        fields.retain(|name, _| {
            (part, name.as_str()) != (parent, field)
                && !matches!(name.as_str(), "managedFields" | "resourceVersion" | "generation")
        });
        fields
    })
}
