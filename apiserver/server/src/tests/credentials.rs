//! Authentication with bootstrap tokens and client certificates.

mod impersonation;
mod nodes;
pub(super) mod tokens;

use super::*;
use api::bootstrap_token::{AUTHENTICATION, Record};
use jiff::{SignedDuration, Timestamp};
use rustls_pki_types::CertificateDer;
use stdx::pki::{Authority, CertSpec};
use stdx::serve::PeerInfo;

impl Rig {
    /// Gives a user verbs on resources of a group, in the whole cluster.
    pub(super) async fn allow(&self, user: &str, verbs: &[&str], group: &str, resources: &[&str]) {
        let rbac = "/apis/rbac.authorization.k8s.io/v1";
        let rules = json!([{"verbs": verbs, "apiGroups": [group], "resources": resources}]);
        let name = uuid::Uuid::new_v4().to_string();
        self.create(
            &format!("{rbac}/clusterroles"),
            json!({"metadata": {"name": name}, "rules": rules}),
        )
        .await;
        let binding = json!({"metadata": {"name": name}, "subjects": [{"kind": "User", "name": user}],
            "roleRef": {"kind": "ClusterRole", "name": name}});
        self.create(&format!("{rbac}/clusterrolebindings"), binding).await;
        let (user, resource) = (crate::identity::UserInfo::new(user, &[]), resources[0]);
        let wanted = crate::attributes::Attributes {
            verb: verbs[0],
            is_resource: true,
            group,
            resource,
            ..Default::default()
        };
        until("the binding has an effect", || async {
            self.server.state.access.decide(&user, &wanted).await.allowed
        })
        .await;
    }
}

/// Creates a bootstrap token that expires in so many seconds.
pub(super) async fn token(rig: &Rig, seconds: i64) -> String {
    let record = Record {
        token: "abcdef.0123456789abcdef".parse().expect("a token"),
        description: String::new(),
        expiration: Some(Timestamp::now() + SignedDuration::from_secs(seconds)),
        usages: vec![AUTHENTICATION.to_owned()],
        extra_groups: vec!["system:bootstrappers:kubeadm:default-node-token".to_owned()],
    };
    let secret = record.to_secret().expect("a good token");
    let path = "POST /api/v1/namespaces/kube-system/secrets";
    let (code, response) = rig.admin(path, Some(secret)).await;
    assert_eq!(code, 201, "{response}");
    record.token.to_string()
}

/// User name for a client certificate and a token; `None` for 401.
pub(super) async fn who(
    rig: &Rig,
    authority: Option<&Authority>,
    token: Option<&str>,
) -> Option<String> {
    let certs = authority.map(|authority| {
        let spec = CertSpec { cn: "alice".into(), client: true, ..CertSpec::default() };
        let issued = authority.issue(&spec).expect("a certificate");
        stdx::tls::certificates(issued.cert_pem.as_bytes()).expect("a certificate")
    });
    let certs: Vec<CertificateDer<'static>> = certs.unwrap_or_default();
    let peer = PeerInfo { is_secure: true, certs: Arc::new(certs), ..PeerInfo::default() };
    let mut request = Request::builder();
    if let Some(token) = token {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    let (parts, ()) = request.body(()).expect("a request").into_parts();
    rig.server.state.access.authenticate(&parts, &peer).await.ok().map(|user| user.name)
}

#[tokio::test]
async fn bootstrap_tokens_authenticate_until_they_expire() {
    let rig = Rig::start().await;
    let good = token(&rig, 3600).await;
    let ask = json!({"spec": {"token": good}});
    let review = "POST /apis/authentication.k8s.io/v1/tokenreviews";
    let (_, response) = rig.admin(review, Some(ask)).await;
    let user = &response["status"]["user"];
    assert_eq!(user["username"], "system:bootstrap:abcdef", "{response}");
    let groups = json!([
        "system:bootstrappers",
        "system:bootstrappers:kubeadm:default-node-token",
        "system:authenticated"
    ]);
    assert_eq!(user["groups"], groups);
    assert_eq!(who(&rig, None, Some(&good)).await.as_deref(), Some("system:bootstrap:abcdef"));
    assert_eq!(who(&rig, None, Some("abcdef.0000000000000000")).await, None);
    let secret = "DELETE /api/v1/namespaces/kube-system/secrets/bootstrap-token-abcdef";
    rig.admin(secret, None).await;
    assert_eq!(who(&rig, None, Some(&good)).await, None, "revoked");
    let expired = token(&rig, -1).await;
    assert_eq!(who(&rig, None, Some(&expired)).await, None, "expired");
}

#[tokio::test]
async fn an_untrusted_client_certificate_falls_back_to_the_token() {
    let rig = Rig::start().await;
    let good = token(&rig, 3600).await;
    let foreign = Authority::create("authority").expect("an authority");
    let ours = Some(&rig.authority);
    assert_eq!(who(&rig, ours, None).await.as_deref(), Some("alice"));
    assert_eq!(who(&rig, ours, Some(&good)).await.as_deref(), Some("alice"));
    let by_token = who(&rig, Some(&foreign), Some(&good)).await;
    assert_eq!(by_token.as_deref(), Some("system:bootstrap:abcdef"));
    assert_eq!(who(&rig, Some(&foreign), None).await, None, "wrong credentials are not anonymous");
    assert_eq!(who(&rig, None, None).await.as_deref(), Some("system:anonymous"));
}
