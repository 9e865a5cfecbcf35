//! Projections of Pod certificates and ClusterTrustBundles.

use anyhow::{Context, Result};
use http::Method;
use requirements::require;
use serde_json::{Value, json};
use stdx::pki::Authority;
use suite::namespace::{Namespace, shell, with};
use suite::wait::{until, until_some};
use suite::{KUBECTL, SLEEP};

use crate::CLUSTER;

/// A Pod with a projection at `/v`.
fn projecting(source: &Value) -> Value {
    let mount = json!({"volumeMounts": [{"name": "v", "mountPath": "/v"}]});
    json!({"nodeName": "node-1", "containers": [with(shell(SLEEP), mount)],
        "volumes": [{"name": "v", "projected": {"sources": [source]}}]})
}

/// Creates the Pod `p`, which wants a certificate; returns its node's request.
async fn request(ns: &Namespace) -> Result<Value> {
    let source = json!({"podCertificate":
        {"signerName": "example.com/pods", "keyType": "ED25519", "credentialBundlePath": "pem"}});
    ns.pod("p", projecting(&source)).await?;
    let path = ns.path("certificates.k8s.io/v1/podcertificaterequests");
    let found = until_some("the node requests a certificate", || async {
        ns.client.request(Method::GET, &path, None).await.ok()?["items"].get(0).cloned()
    });
    Ok(found.await)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trust_bundle_is_awaited_and_followed() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("trust-bundle").await?;
    let source = json!({"clusterTrustBundle": {"name": "roots", "path": "pem"}});
    ns.pod("p", projecting(&source)).await?;
    ns.until_event("p", "FailedMount", "\"roots\" not found").await;
    for name in ["first", "second"] {
        let authority = Authority::create(name)?;
        let bundle = json!({"apiVersion": "certificates.k8s.io/v1", "kind": "ClusterTrustBundle",
            "metadata": {"name": "roots"}, "spec": {"trustBundle": authority.cert_pem()}});
        let applied = ns.kubectl.pipe(&["apply", "-f-"], bundle.to_string().as_bytes()).await?;
        assert!(applied.ok, "{}", applied.stderr);
        until("the Pod has the authority", || async {
            ns.exec("p", "cat /v/pem").await.is_ok_and(|pem| pem == authority.cert_pem())
        })
        .await;
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_certificate_is_an_event_of_its_pod() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("denied-certificate").await?;
    let mut request = request(&ns).await?;
    request["status"] = json!({"conditions": [{"type": "Denied", "status": "True",
        "reason": "Unknown", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"}]});
    let name = request["metadata"]["name"].as_str().context("a name")?;
    let path = ns.path("certificates.k8s.io/v1/podcertificaterequests");
    ns.client.request(Method::PUT, &format!("{path}/{name}/status"), Some(&request)).await?;
    ns.until_event("p", "FailedMount", "permanently denied: reason=\"Unknown\"").await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_requests_only_the_certificates_of_its_pods() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("foreign-certificate").await?;
    let types = json!({"apiVersion": "certificates.k8s.io/v1", "kind": "PodCertificateRequest"});
    let spec = request(&ns).await?["spec"].take();
    let other = ns.client.request(Method::GET, "/api/v1/nodes/node-2", None).await?;
    let moved = json!({"nodeName": "node-2", "nodeUID": other["metadata"]["uid"]});
    for (node, change, reason) in [
        ("node-2", json!({}), "is not the requesting node"),
        ("node-2", moved, "is not running on node"),
        ("node-1", json!({"podUID": "other"}), "does not have the UID"),
        ("node-1", json!({"serviceAccountName": "other"}), "does not have the serviceAccountName"),
        ("node-1", json!({"signerName": "example.com/other"}), "does not mount"),
    ] {
        let fields = json!({"metadata": {"name": "r"}, "spec": with(spec.clone(), change)});
        let user = format!("--as=system:node:{node}");
        let create = ["create", "-f-", "--validate=false", &user, "--as-group=system:nodes"];
        let request = with(types.clone(), fields).to_string();
        let output = ns.kubectl.pipe(&create, request.as_bytes()).await?;
        assert!(output.stderr.contains(reason), "{reason}: {}", output.stderr);
    }
    cluster.release().await
}
