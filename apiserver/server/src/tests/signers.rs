//! Permissions on the signers of certificates.

use super::*;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use stdx::wait::until;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const REQUESTS: &str = "/apis/certificates.k8s.io/v1/namespaces/default/podcertificaterequests";
pub(super) const SIGNING_REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
/// PKCS#10 request for a P-256 key.
const STUB: &str = "MIG7MGICAQAwADBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABNFyeN/ah7Sl2iM6bfXLmacWkjSpUDe4alQ83Wcj\
                    wAVWS+B8/hCvttKy+/zMsUn0HrHS0n5yXxgyRt4BNIeUms6gADAKBggqhkjOPQQDAgNJADBGAiEAo6Skp4qHHaev\
                    mMX1Q+gG3dSoQlU7rZEBMCCKeQY5VV8CIQC95c9bD+s6BR//53tDQFR+lWEBrtHjBToL5Q8e2uO7iw==";

/// Lets a user write the status of requests, and sign for a signer.
async fn grant(rig: &Rig, user: &str, signer: &str) {
    let groups = ["certificates.k8s.io"];
    let role = json!({"metadata": {"name": user}, "rules": [
        {"apiGroups": groups, "resources": ["podcertificaterequests/status"], "verbs": ["get", "update"]},
        {"apiGroups": groups, "resources": ["signers"], "resourceNames": [signer], "verbs": ["sign"]}]});
    rig.create(&format!("{RBAC}/clusterroles"), role).await;
    let binding = json!({"metadata": {"name": user}, "subjects": [{"kind": "User", "name": user}],
        "roleRef": {"kind": "ClusterRole", "name": user}});
    rig.create(&format!("{RBAC}/clusterrolebindings"), binding).await;
    let read = format!("GET {REQUESTS}/r/status");
    until("the binding has an effect", || async {
        rig.send(user, &[], &read, None).await.0 == 200
    })
    .await;
}

#[tokio::test]
async fn only_its_signer_can_change_the_status_of_a_pod_certificate_request() {
    let rig = Rig::start().await;
    let request = json!({"metadata": {"name": "r"}, "spec": {"signerName": "a.example.com/x",
        "podName": "p", "podUID": "1", "serviceAccountName": "default", "serviceAccountUID": "2",
        "nodeName": "n", "nodeUID": "3", "stubPKCS10Request": STUB}});
    let mut request = rig.create(REQUESTS, request).await;
    request["status"] = json!({"conditions": [{"type": "Denied", "status": "True", "reason": "Test",
        "message": "", "lastTransitionTime": "2024-01-01T00:00:00Z"}]});
    grant(&rig, "other", "b.example.com/x").await;
    grant(&rig, "signer", "a.example.com/*").await;
    let write = format!("PUT {REQUESTS}/r/status");

    let (code, response) = rig.send("other", &[], &write, Some(request.clone())).await;
    let why = r#"Forbidden: User "other" is not permitted to "sign" for signer "a.example.com/x""#;
    assert_eq!((code, &response["details"]["causes"][0]["message"]), (422, &json!(why)));

    let (code, response) = rig.send("signer", &[], &write, Some(request)).await;
    assert_eq!(code, 200, "{response}");
}

/// The CertificateSigningRequest `r`, for a common name.
pub(super) fn signing_request(signer: &str, name: &str) -> Value {
    let spec = stdx::pki::CertSpec { cn: name.into(), ..Default::default() };
    let (pem, _) = stdx::csr::create(&spec).expect("a request");
    json!({"metadata": {"name": "r"},
        "spec": {"signerName": signer, "usages": ["client auth"], "request": STANDARD.encode(pem)}})
}

/// Sends a patch of the user `editor`; returns the status code.
async fn patch(rig: &Rig, path: &str, kind: &str, patch: Value) -> u16 {
    let media = format!("application/{kind}-patch+json");
    rig.send_with("editor", &[], &format!("PATCH {path}"), Some(patch), &[("content-type", &media)])
        .await
        .0
}

#[tokio::test]
async fn patches_neither_withdraw_a_decision_nor_bypass_the_signer() {
    let rig = Rig::start().await;
    rig.create(SIGNING_REQUESTS, signing_request("example.com/x", "alice")).await;
    rig.allow("editor", &["patch", "approve"], "certificates.k8s.io", &["*"]).await;
    let [approval, status] =
        ["approval", "status"].map(|part| format!("{SIGNING_REQUESTS}/r/{part}"));
    let condition =
        |kind: &str| json!({"status": {"conditions": [{"type": kind, "status": "True"}]}});
    assert_eq!(patch(&rig, &status, "merge", condition("Failed")).await, 403);
    assert_eq!(patch(&rig, &approval, "merge", condition("Approved")).await, 200);
    for (kind, removal) in [
        ("merge", json!({"status": null})),
        ("strategic-merge", json!({"status": {"conditions": []}})),
        ("json", json!([{"op": "remove", "path": "/status/conditions/0"}])),
    ] {
        assert_eq!(patch(&rig, &approval, kind, removal).await, 422, "{kind}");
    }
    let junk = STANDARD.encode("-----BEGIN CERTIFICATE-----\nAAEC\n-----END CERTIFICATE-----\n");
    assert_eq!(patch(&rig, &status, "merge", json!({"status": {"certificate": junk}})).await, 422);
}

#[tokio::test]
async fn labels_of_trust_bundles_and_roles_need_the_permission_for_their_content() {
    let rig = Rig::start().await;
    let bundles = "/apis/certificates.k8s.io/v1/clustertrustbundles";
    let bundle = json!({"metadata": {"name": "example.com:x:b"},
        "spec": {"signerName": "example.com/x", "trustBundle": rig.authority.cert_pem()}});
    rig.create(bundles, bundle).await;
    rig.allow("editor", &["patch"], "*", &["*"]).await;
    for path in [format!("{bundles}/example.com:x:b"), format!("{RBAC}/clusterroles/cluster-admin")]
    {
        let labels = json!({"metadata": {"labels": {"selected": "true"}}});
        assert_eq!(patch(&rig, &path, "merge", labels).await, 403, "{path}");
        let finalizers = json!({"metadata": {"finalizers": ["orphan"]}});
        assert_eq!(patch(&rig, &path, "merge", finalizers).await, 200, "{path}");
    }
}
