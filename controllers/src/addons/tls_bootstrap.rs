//! Addon `tls-bootstrap`: roles for joining nodes. Anonymous users may read `cluster-info`, a
//! bootstrap token may request a node's certificate, and nodes may renew theirs. Names and contents
//! are kubeadm's, except for [`NODE_CERTIFICATES`] and [`APPROVER`].

use super::Addon;
use super::rbac::{
    CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, PUBLIC_ROLE_BINDINGS, PUBLIC_ROLES, binding, of_cluster,
    role,
};
use crate::node_recovery;
use serde_json::json;

/// Group of the bootstrap tokens for joining nodes.
const NODE_TOKENS: &str = "system:bootstrappers:kubeadm:default-node-token";
const NODES: &str = "system:nodes";
/// Role of nodes for requesting serving, service proxy and recovery certificates that are approved
/// automatically.
const NODE_CERTIFICATES: &str = "trireme:node-certificates";
/// Role of the controller that approves them.
const APPROVER: &str = "trireme:certificate-approver";
/// Prefix of upstream's roles for automatic approval.
const REQUESTS: &str = "system:certificates.k8s.io:certificatesigningrequests";

pub(crate) const ADDON: Addon = Addon {
    name: "tls-bootstrap",
    objects: |_| {
        let info = "kubeadm:bootstrap-signer-clusterinfo";
        let may_read = json!({"apiGroups": [""], "resources": ["configmaps"],
            "resourceNames": ["cluster-info"], "verbs": ["get"]});
        let may_see = json!({"apiGroups": [""], "resources": ["nodes"], "verbs": ["get"]});
        let may_have = json!({"apiGroups": ["certificates.k8s.io"], "verbs": ["create"],
            "resources": ["certificatesigningrequests/selfnodeserver",
                "certificatesigningrequests/proxyclient",
                format!("certificatesigningrequests/{}", node_recovery::SUBRESOURCE)]});
        let may_approve = json!({"apiGroups": ["certificates.k8s.io"], "verbs": ["approve"],
            "resources": ["signers"], "resourceNames": ["kubernetes.io/kubelet-serving",
                "kubernetes.io/kube-apiserver-client"]});
        let client = &*format!("{REQUESTS}:nodeclient");
        let renewed = &*format!("{REQUESTS}:selfnodeclient");
        vec![
            role(PUBLIC_ROLES, info, may_read),
            binding(PUBLIC_ROLE_BINDINGS, info, ("Role", info), ("User", "system:anonymous")),
            role(CLUSTER_ROLES, "kubeadm:get-nodes", may_see),
            of_cluster("kubeadm:get-nodes", "kubeadm:get-nodes", NODE_TOKENS),
            of_cluster("kubeadm:kubelet-bootstrap", "system:node-bootstrapper", NODE_TOKENS),
            of_cluster("kubeadm:node-autoapprove-bootstrap", client, NODE_TOKENS),
            of_cluster("kubeadm:node-autoapprove-certificate-rotation", renewed, NODES),
            role(CLUSTER_ROLES, NODE_CERTIFICATES, may_have),
            of_cluster(NODE_CERTIFICATES, NODE_CERTIFICATES, NODES),
            role(CLUSTER_ROLES, APPROVER, may_approve),
            binding(
                CLUSTER_ROLE_BINDINGS,
                APPROVER,
                ("ClusterRole", APPROVER),
                ("User", "system:serviceaccount:kube-system:certificate-controller"),
            ),
        ]
    },
};
