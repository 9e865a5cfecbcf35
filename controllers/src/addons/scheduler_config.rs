//! Addon `scheduler-config`: lets a scheduler outside a master's process follow its ConfigMap.

use super::Addon;
use super::rbac::{binding, role};
use serde_json::json;

const NAME: &str = "trireme:scheduler-config";
const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system/roles";
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system/rolebindings";

pub(crate) const ADDON: Addon = Addon {
    name: "scheduler-config",
    objects: |_| {
        let rule = json!({"apiGroups": [""], "resources": ["configmaps"],
            "resourceNames": ["trireme-scheduler"], "verbs": ["get", "list", "watch", "patch"]});
        vec![
            role(ROLES, NAME, rule),
            binding(BINDINGS, NAME, ("Role", NAME), ("User", "system:kube-scheduler")),
        ]
    },
};
