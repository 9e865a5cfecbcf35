//! Addon `cloud-controller-manager`: the roles of that component. Their name differs from
//! `system:cloud-controller-manager`, which the manifests of other managers define.

use super::rbac::{CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, binding, role};
use super::{Addon, Object};
use serde_json::{Value, json};

/// User of the cloud controller manager, and the name of its roles.
pub const CLOUD_USER: &str = "trireme:cloud-controller-manager";
const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system/roles";
const ROLE_BINDINGS: &str =
    "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system/rolebindings";

pub(crate) const ADDON: Addon = Addon { name: "cloud-controller-manager", objects: |_| objects() };

fn rule(group: &str, resources: &[&str], verbs: &[&str]) -> Value {
    json!({"apiGroups": [group], "resources": resources, "verbs": verbs})
}

fn role_with(collection: &'static str, rules: &[Value]) -> Object {
    let mut object = role(collection, CLOUD_USER, Value::Null);
    object.value["rules"] = json!(rules);
    object
}

fn objects() -> Vec<Object> {
    let namespaced = [
        rule("coordination.k8s.io", &["leases"], &["get", "list", "watch", "create", "update"]),
        rule("", &["configmaps"], &["get", "list", "watch"]),
    ];
    let cluster_wide = [
        rule("", &["namespaces"], &["get"]),
        rule("", &["nodes"], &["get", "list", "watch", "update", "delete"]),
        rule("", &["services"], &["get", "list", "watch", "update", "patch"]),
        rule("", &["nodes/status", "services/status"], &["update", "patch"]),
        rule("discovery.k8s.io", &["endpointslices"], &["get", "list", "watch"]),
        rule("", &["events"], &["create", "update", "patch"]),
        rule("events.k8s.io", &["events"], &["create", "update", "patch"]),
    ];
    let user = ("User", CLOUD_USER);
    vec![
        role_with(ROLES, &namespaced),
        binding(ROLE_BINDINGS, CLOUD_USER, ("Role", CLOUD_USER), user),
        role_with(CLUSTER_ROLES, &cluster_wide),
        // Last, because the manager starts once it may read a namespace.
        binding(CLUSTER_ROLE_BINDINGS, CLOUD_USER, ("ClusterRole", CLOUD_USER), user),
    ]
}
