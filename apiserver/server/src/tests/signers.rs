//! Permissions on the signers of certificates.

use super::*;
use stdx::wait::until;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const REQUESTS: &str = "/apis/certificates.k8s.io/v1/namespaces/default/podcertificaterequests";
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
