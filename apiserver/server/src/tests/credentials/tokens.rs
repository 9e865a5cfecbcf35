//! ServiceAccounts: the lifetime of their tokens, tokens that upstream has issued, and mountable secrets.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;

use super::*;
use crate::fields;

const DEFAULT: &str = "/api/v1/namespaces/default";
const USER: &str = "system:serviceaccount:default:default";

/// Creates the default ServiceAccount and its Pod `p`; returns the account's uid.
async fn account(rig: &Rig) -> Value {
    let account = json!({"secrets": [{"name": "listed"}], "metadata": {"name": "default",
        "annotations": {"kubernetes.io/enforce-mountable-secrets": "True"}}});
    let account = rig.create(&format!("{DEFAULT}/serviceaccounts"), account).await;
    rig.create(&format!("{DEFAULT}/pods"), pod("p")).await;
    account["metadata"]["uid"].clone()
}

/// Signs claims with the server's key, under another key id as upstream does.
pub(in crate::tests) fn sign(rig: &Rig, claims: &Value) -> String {
    let (encoding, key) =
        crate::access::token_keys::signing_key(&rig.server.config.signing_key).expect("a key");
    let mut header = jsonwebtoken::Header::new(key.algorithm);
    header.kid = Some("upstream".into());
    jsonwebtoken::encode(&header, claims, &encoding).expect("a token")
}

#[tokio::test]
async fn only_the_default_token_of_a_pod_is_extended() {
    for (extends, default) in [(true, 365 * 24 * 3600), (false, 3607)] {
        let rig = Rig::with(|config| config.extend_token_expiration = extends).await;
        account(&rig).await;
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "name": "p"});
        for (lifetime, spec) in [
            (default, json!({"expirationSeconds": 3607, "boundObjectRef": pod})),
            (3600, json!({"expirationSeconds": 3600, "boundObjectRef": pod})),
            (
                3607,
                json!({"expirationSeconds": 3607, "boundObjectRef": pod, "audiences": ["other"]}),
            ),
            (3607, json!({"expirationSeconds": 3607})),
        ] {
            let issued = rig
                .create(&format!("{DEFAULT}/serviceaccounts/default/token"), json!({"spec": spec}))
                .await;
            let payload = fields::text(&issued, "/status/token").split('.').nth(1).expect("a JWT");
            let claims: Value =
                serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload).expect("base64"))
                    .expect("JSON");
            let start = fields::integer(&claims, "iat").expect("a time");
            assert_eq!(claims["exp"], start + lifetime, "{spec}");
            let shown: Timestamp =
                fields::text(&issued, "/status/expirationTimestamp").parse().expect("a time");
            assert_eq!(spec["expirationSeconds"], shown.as_second() - start);
            assert_eq!(claims["kubernetes.io"]["warnafter"] == shown.as_second(), lifetime > 3607);
        }
    }
}

#[tokio::test]
async fn the_clock_of_the_issuer_may_be_a_minute_off() {
    let rig = Rig::start().await;
    let (uid, issuer) = (account(&rig).await, &rig.server.config.issuer);
    for (from, until, user) in
        [(50, 900, Some(USER)), (-900, -1, Some(USER)), (600, 900, None), (-900, -70, None)]
    {
        let now = Timestamp::now().as_second();
        let claims = json!({"iss": issuer, "aud": issuer, "sub": USER, "nbf": now + from, "exp": now + until,
            "kubernetes.io": {"namespace": "default", "serviceaccount": {"name": "default", "uid": uid}}});
        assert_eq!(
            who(&rig, None, Some(&sign(&rig, &claims))).await.as_deref(),
            user,
            "{from} {until}"
        );
    }
}

#[tokio::test]
async fn a_legacy_token_is_valid_while_its_secret_holds_it() {
    let rig = Rig::start().await;
    let claims = json!({"iss": "kubernetes/serviceaccount", "sub": USER,
        "kubernetes.io/serviceaccount/namespace": "default",
        "kubernetes.io/serviceaccount/secret.name": "s",
        "kubernetes.io/serviceaccount/service-account.name": "default",
        "kubernetes.io/serviceaccount/service-account.uid": account(&rig).await});
    let token = sign(&rig, &claims);
    assert_eq!(who(&rig, None, Some(&token)).await, None);
    for (held, label, user) in [
        ("another", "a", None),
        (token.as_str(), "kubernetes.io/legacy-token-invalid-since", None),
        (token.as_str(), "a", Some(USER)),
    ] {
        rig.admin(&format!("DELETE {DEFAULT}/secrets/s"), None).await;
        let secret = json!({"metadata": {"name": "s", "labels": {label: "x"}}, "stringData": {"token": held}});
        rig.create(&format!("{DEFAULT}/secrets"), secret).await;
        assert_eq!(who(&rig, None, Some(&token)).await.as_deref(), user, "{label}");
    }
    assert!(rig.server.state.access.by_token(&token, &["other".to_owned()]).await.is_err());
}

#[tokio::test]
async fn ephemeral_containers_use_only_mountable_secrets() {
    let rig = Rig::start().await;
    account(&rig).await;
    for (secret, expected) in [("other", 403), ("listed", 200)] {
        let mut pod = pod("p");
        pod["spec"]["ephemeralContainers"] =
            json!([{"name": "e", "image": "x", "envFrom": [{"secretRef": {"name": secret}}]}]);
        let (code, response) =
            rig.admin(&format!("PUT {DEFAULT}/pods/p/ephemeralcontainers"), Some(pod)).await;
        assert_eq!(code, expected, "{response}");
    }
}
