//! Addon `node-recovery`: the role with which a [recovery certificate](crate::node_recovery) may request the client
//! certificate of its node.

use super::Addon;
use super::rbac::{CLUSTER_ROLES, of_cluster, role};
use crate::node_recovery::GROUP;
use serde_json::json;

pub(crate) const ADDON: Addon = Addon {
    name: "node-recovery",
    objects: |_| {
        let may_recover = json!({"apiGroups": ["certificates.k8s.io"], "verbs": ["create", "get"],
            "resources": ["certificatesigningrequests",
                "certificatesigningrequests/recoverednodeclient"]});
        vec![role(CLUSTER_ROLES, GROUP, may_recover), of_cluster(GROUP, GROUP, GROUP)]
    },
};
