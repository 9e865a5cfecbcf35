//! The node's [recovery certificate](controllers::node_recovery), in `recovery.conf` beside its kubeconfig.

use anyhow::{Context, Result};
use client::Client;
use controllers::node_recovery::{self, GROUP, SUBRESOURCE};
use http::Method;
use k8s_openapi::api::core::v1::Node;
use serde_json::json;
use std::path::{Path, PathBuf};
use stdx::pki::CertSpec;

/// Path of the kubeconfig with the recovery certificate.
pub(super) fn path(kubeconfig: &Path) -> PathBuf {
    kubeconfig.with_file_name("recovery.conf")
}

/// Identity of the recovery certificate; `None` if the node is not registered.
pub(super) async fn spec(client: &Client, name: &str) -> Result<Option<CertSpec>> {
    let node = client.find::<Node>("", name).await.context("reading this node")?;
    Ok(node.map(|node| CertSpec {
        cn: node_recovery::user(&node),
        organizations: vec![GROUP.to_owned()],
        client: true,
        ..CertSpec::default()
    }))
}

/// Whether the cluster approves this node's request for a recovery certificate.
pub(super) async fn is_offered(client: &Client) -> Result<bool> {
    let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview",
        "spec": {"resourceAttributes": {"group": "certificates.k8s.io", "verb": "create",
            "resource": "certificatesigningrequests", "subresource": SUBRESOURCE}}});
    let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    let review = client.request(Method::POST, path, Some(&review)).await;
    Ok(review.context("reviewing this node's access")?["status"]["allowed"] == true)
}
