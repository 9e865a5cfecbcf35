//! Roles and bindings of addons.

use super::Object;
use serde_json::{Value, json};

const GROUP: &str = "rbac.authorization.k8s.io";
pub(super) const CLUSTER_ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
pub(super) const CLUSTER_ROLE_BINDINGS: &str =
    "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
pub(super) const PUBLIC_ROLES: &str =
    "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-public/roles";
pub(super) const PUBLIC_ROLE_BINDINGS: &str =
    "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-public/rolebindings";

pub(super) fn role(collection: &'static str, name: &str, rule: Value) -> Object {
    let kind = if collection == CLUSTER_ROLES { "ClusterRole" } else { "Role" };
    let value = json!({"apiVersion": format!("{GROUP}/v1"), "kind": kind,
        "metadata": metadata(collection, name), "rules": [rule]});
    Object { collection, value }
}

/// Binds a ClusterRole to a group.
pub(super) fn of_cluster(name: &str, role: &str, group: &str) -> Object {
    binding(CLUSTER_ROLE_BINDINGS, name, ("ClusterRole", role), ("Group", group))
}

pub(super) fn binding(
    collection: &'static str,
    name: &str,
    (role_kind, role): (&str, &str),
    (subject_kind, subject): (&str, &str),
) -> Object {
    let kind =
        if collection == CLUSTER_ROLE_BINDINGS { "ClusterRoleBinding" } else { "RoleBinding" };
    let value = json!({"apiVersion": format!("{GROUP}/v1"), "kind": kind,
        "metadata": metadata(collection, name),
        "roleRef": {"apiGroup": GROUP, "kind": role_kind, "name": role},
        "subjects": [{"apiGroup": GROUP, "kind": subject_kind, "name": subject}]});
    Object { collection, value }
}

fn metadata(collection: &str, name: &str) -> Value {
    match collection.split('/').skip_while(|part| *part != "namespaces").nth(1) {
        Some(namespace) => json!({"name": name, "namespace": namespace}),
        None => json!({"name": name}),
    }
}
