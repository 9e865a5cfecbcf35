//! A failed read of the store is no bad credential, missing permission or missing object.

use stdx::pki::CertSpec;
use stdx::serve::PeerInfo;

use super::*;
use crate::fields;

/// Status code of the authentication of a peer with an optional token.
async fn authentication(rig: &Rig, peer: &PeerInfo, token: Option<&str>) -> u16 {
    let mut request = Request::builder();
    if let Some(token) = token {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    let (parts, ()) = request.body(()).unwrap().into_parts();
    rig.server
        .state
        .access
        .authenticate(&parts, peer)
        .await
        .map_or_else(|status| status.code, |_| 200)
}

async fn with_token(rig: &Rig, token: &str) -> u16 {
    authentication(rig, &PeerInfo::default(), Some(token)).await
}

async fn token_of(rig: &Rig, account: &str) -> String {
    let issued = rig.create(&format!("{ACCOUNTS}/{account}/token"), json!({"spec": {}})).await;
    fields::text(&issued, "/status/token").to_owned()
}

/// Creates the Node `own` and its Pod `p`; returns the Node.
async fn node_with_pod(rig: &Rig) -> Value {
    let mut pod = pod_with_secret("p");
    pod["spec"]["nodeName"] = json!("own");
    rig.create(PODS, pod).await;
    rig.create("/api/v1/nodes", json!({"metadata": {"name": "own"}})).await
}

#[tokio::test]
async fn a_token_is_not_rejected_while_its_objects_are_unreadable() {
    let (ahead, behind, store) = replicas().await;
    let legacy = json!({"iss": "kubernetes/serviceaccount", "sub": "system:serviceaccount:n:a",
        "kubernetes.io/serviceaccount/namespace": "n",
        "kubernetes.io/serviceaccount/secret.name": "deleted",
        "kubernetes.io/serviceaccount/service-account.name": "a",
        "kubernetes.io/serviceaccount/service-account.uid": "1"});
    for (resource, token, afterwards) in [
        ("serviceaccounts", token_of(&ahead, "default").await, 200),
        ("secrets", credentials::token(&ahead, 3600).await, 200),
        ("secrets", credentials::tokens::sign(&ahead, &legacy), 401),
    ] {
        store.unreadable.send_replace(Some(resource));
        assert_eq!(with_token(&behind, &token).await, 503, "{token}");
        assert_eq!(with_token(&behind, "malformed").await, 401);
        let (what, review) =
            ("POST /apis/authentication.k8s.io/v1/tokenreviews", json!({"spec": {"token": token}}));
        assert_eq!(behind.admin(what, Some(review)).await.0, 503, "{token}");
        store.unreadable.send_replace(None);
        assert_eq!(with_token(&behind, &token).await, afterwards, "{token}");
    }
}

#[tokio::test]
async fn an_isolated_replica_accepts_known_accounts_and_rejects_no_unknown_one() {
    let (ahead, behind, store) = replicas().await;
    store.is_isolated.send_replace(true);
    ahead.create(ACCOUNTS, json!({"metadata": {"name": "new"}})).await;
    assert_eq!(with_token(&behind, &token_of(&ahead, "default").await).await, 200);
    assert_eq!(with_token(&behind, &token_of(&ahead, "new").await).await, 503);
}

#[tokio::test]
async fn a_certificate_is_not_revoked_while_its_node_is_unreadable() {
    let (_ahead, behind, store) = replicas().await;
    let node = node_with_pod(&behind).await;
    let cn = format!("trireme:node-recovery:own:{}", fields::text(&node, "/metadata/uid"));
    let issued = behind.authority.issue(&CertSpec { cn, client: true, ..CertSpec::default() });
    let certs = stdx::tls::certificates(issued.unwrap().cert_pem.as_bytes()).unwrap();
    let peer = PeerInfo { is_secure: true, certs: Arc::new(certs), ..PeerInfo::default() };
    assert_eq!(authentication(&behind, &peer, None).await, 200);
    store.unreadable.send_replace(Some("nodes"));
    assert_eq!(authentication(&behind, &peer, None).await, 503);
}

#[tokio::test]
async fn a_node_is_not_forbidden_while_its_pods_are_unreadable() {
    let (ahead, behind, store) = replicas().await;
    ahead.create("/api/v1/namespaces/default/secrets", json!({"metadata": {"name": "key"}})).await;
    node_with_pod(&ahead).await;
    for what in [SECRET, &format!("GET {PODS}/p")] {
        store.unreadable.send_replace(Some("pods"));
        assert_eq!(as_node(&behind, "own", what).await, 503, "{what}");
        store.unreadable.send_replace(None);
        assert_eq!(as_node(&behind, "own", what).await, 200, "{what}");
    }
}

#[tokio::test]
async fn no_token_is_issued_without_the_uid_of_an_unreadable_node() {
    let (ahead, behind, store) = replicas().await;
    node_with_pod(&ahead).await;
    let what = format!("POST {ACCOUNTS}/default/token");
    let request =
        json!({"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "p"}}});
    store.unreadable.send_replace(Some("nodes"));
    assert_eq!(behind.admin(&what, Some(request.clone())).await.0, 500);
    store.unreadable.send_replace(None);
    ahead.admin("DELETE /api/v1/nodes/own", None).await;
    assert_eq!(behind.admin(&what, Some(request)).await.0, 201);
}

#[tokio::test]
async fn an_isolated_replica_does_not_report_a_custom_resource_as_missing() {
    let (_ahead, behind, store) = replicas().await;
    let what = "GET /apis/example.com/v1/widgets/w";
    assert_eq!(behind.admin(what, None).await.0, 404);
    store.is_isolated.send_replace(true);
    assert_eq!(behind.admin(what, None).await.0, 503);
}
