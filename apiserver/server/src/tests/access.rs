//! Authentication by OIDC issuers, webhooks and front proxies, and authorization by webhooks, each with a real HTTPS
//! server on loopback.

use super::*;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use http::Response;
use jsonwebtoken::{Algorithm, EncodingKey, Header, jwk::Jwk};
use p521::elliptic_curve::rand_core::OsRng;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use stdx::pki::{Authority, CertSpec};
use stdx::serve::{Body, PeerInfo};
use tokio::net::TcpListener;

use crate::access::authorization_configuration::Authorizers;
use crate::access::configuration::Issuers;
use crate::access::{request_header, token_webhook};
use crate::identity::UserInfo;

/// HTTPS server that records the bodies of its requests.
pub(super) struct Remote {
    url: String,
    authority: Authority,
    pub(super) requests: Arc<Mutex<Vec<Value>>>,
    shutdown: Shutdown,
    /// Certificate and key, which are loaded again when they change.
    _folder: tempfile::TempDir,
}

impl Drop for Remote {
    fn drop(&mut self) {
        self.shutdown.trigger();
    }
}

impl Remote {
    /// Serves the status and body that `answer` returns for a path and a body.
    pub(super) async fn start(
        answer: impl Fn(&str, &Value) -> (u16, Value) + Clone + Send + Sync + 'static,
    ) -> Self {
        let authority = Authority::create("remote").expect("an authority");
        let ips = vec![std::net::Ipv4Addr::LOCALHOST.into()];
        let spec = CertSpec { cn: "remote".into(), ips, server: true, ..CertSpec::default() };
        let issued = authority.issue(&spec).expect("a certificate");
        let folder = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| write(folder.path(), name, text);
        let tls = stdx::tls::ServerTls {
            cert: write("cert.pem", &issued.cert_pem),
            key: write("key.pem", &issued.key_pem),
            alpn: vec!["h2", "http/1.1"],
            ..Default::default()
        };
        let tls = tls.load().expect("TLS settings");
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
        let url = format!("https://{}", listener.local_addr().expect("an address"));
        let (requests, shutdown) = (Arc::<Mutex<Vec<Value>>>::default(), Shutdown::new());
        let recorded = requests.clone();
        let serving = stdx::serve::listen(
            "remote",
            listener,
            Some(tls),
            shutdown.clone(),
            move |_, request: Request<hyper::body::Incoming>| {
                let (recorded, answer) = (recorded.clone(), answer.clone());
                async move {
                    let path = request.uri().path().to_owned();
                    let body = request.into_body().collect().await.expect("a body").to_bytes();
                    let body = serde_json::from_slice(&body).unwrap_or_default();
                    let (status, response) = answer(&path, &body);
                    recorded.lock().push(body);
                    let response = Response::builder().status(status).body(response.to_string());
                    response.expect("a response").map(|text| -> Body { stdx::serve::full(text) })
                }
            },
        );
        stdx::task::spawn("remote", serving);
        Self { url, authority, requests, shutdown, _folder: folder }
    }

    /// The `clientConfig` of a webhook at a path of the server.
    pub(super) fn client_config(&self, path: &str) -> Value {
        let bundle =
            base64::Engine::encode(&base64::prelude::BASE64_STANDARD, self.authority.cert_pem());
        json!({"url": format!("{}{path}", self.url), "caBundle": bundle})
    }

    /// Writes a kubeconfig for the server.
    fn kubeconfig(&self, folder: &Path) -> PathBuf {
        let ca = write(folder, "remote-ca.crt", self.authority.cert_pem());
        let text = format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: c\n\
             clusters:\n- name: r\n  cluster: {{server: '{}/review', certificate-authority: {}}}\n\
             users:\n- name: u\n  user: {{token: secret}}\n\
             contexts:\n- name: c\n  context: {{cluster: r, user: u}}\n",
            self.url,
            ca.display()
        );
        write(folder, "webhook.kubeconfig", &text)
    }

    fn count(&self) -> usize {
        self.requests.lock().len()
    }
}

fn write(folder: &Path, name: &str, text: &str) -> PathBuf {
    let path = folder.join(name);
    std::fs::write(&path, text).expect("written");
    path
}

/// OIDC issuer with keys for ES256 and ES512.
struct Issuer {
    remote: Remote,
    key: EncodingKey,
    es512: p521::ecdsa::SigningKey,
}

impl Issuer {
    async fn start() -> Self {
        let (pem, _) = stdx::pki::signing_key().expect("a key");
        let key = EncodingKey::from_ec_pem(pem.as_bytes()).expect("an EC key");
        let mut jwk = Jwk::from_encoding_key(&key, Algorithm::ES256).expect("a public key");
        jwk.common.key_id = Some("k1".to_owned());
        let es512 = p521::ecdsa::SigningKey::random(&mut OsRng);
        let point = p521::ecdsa::VerifyingKey::from(&es512).to_encoded_point(false);
        let [x, y] =
            [point.x(), point.y()].map(|one| URL_SAFE_NO_PAD.encode(one.expect("a point")));
        let second = json!({"kty": "EC", "crv": "P-521", "alg": "ES512", "x": x, "y": y});
        let url = Arc::<Mutex<String>>::default();
        let own = url.clone();
        let remote = Remote::start(move |path, _| match path {
            "/.well-known/openid-configuration" => {
                let url = own.lock().clone();
                (200, json!({"issuer": url, "jwks_uri": format!("{url}/keys")}))
            }
            "/keys" => (200, json!({"keys": [{"kty": "x"}, jwk, second]})),
            _ => (404, Value::Null),
        });
        let remote = remote.await;
        url.lock().clone_from(&remote.url);
        Self { remote, key, es512 }
    }

    /// Signs a token with these claims beside the standard ones.
    fn token(&self, claims: Value) -> String {
        let now = jiff::Timestamp::now().as_second();
        let mut all = json!({"iss": self.remote.url, "aud": "kubernetes", "exp": now + 600});
        let claims = claims.as_object().expect("claims").clone();
        all.as_object_mut().expect("claims").extend(claims);
        let header = Header { kid: Some("k1".to_owned()), ..Header::new(Algorithm::ES256) };
        jsonwebtoken::encode(&header, &all, &self.key).expect("a token")
    }

    /// AuthenticationConfiguration with this issuer and further fields of it.
    fn configuration(&self, fields: &str) -> String {
        let ca = self.remote.authority.cert_pem().replace('\n', "\n        ");
        format!(
            "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\n\
             anonymous: {{enabled: true, conditions: [{{path: /livez}}]}}\n\
             jwt:\n- issuer:\n    url: {}\n    audiences: [kubernetes]\n    \
             certificateAuthority: |\n        {ca}\n{fields}\n",
            self.remote.url
        )
    }
}

/// User of a request with these headers and certificates; `None` for 401.
async fn user(
    rig: &Rig,
    path: &str,
    headers: &[(&'static str, &str)],
    certs: Vec<rustls_pki_types::CertificateDer<'static>>,
) -> Option<UserInfo> {
    let mut request = Request::builder().uri(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let (parts, ()) = request.body(()).expect("a request").into_parts();
    let peer = PeerInfo { is_secure: true, certs: Arc::new(certs), ..PeerInfo::default() };
    rig.server.state.access.authenticate(&parts, &peer).await.ok()
}

async fn by_token(rig: &Rig, token: &str) -> Option<UserInfo> {
    user(rig, "/api", &[("authorization", &format!("Bearer {token}"))], Vec::new()).await
}

#[tokio::test]
async fn an_es512_token_needs_the_issuers_key_and_valid_claims() {
    let (issuer, folder) = (Issuer::start().await, tempfile::tempdir().expect("a directory"));
    let text = issuer.configuration("  claimMappings: {username: {claim: sub, prefix: ''}}");
    let file = write(folder.path(), "authentication.yaml", &text);
    let rig = Rig::start_with(|config| config.access.issuers = Issuers::File(file)).await;
    let (own, other) = (&issuer.es512, &p521::ecdsa::SigningKey::random(&mut OsRng));
    for (key, exp, name) in [(own, u32::MAX, Some("a")), (own, 1, None), (other, u32::MAX, None)] {
        let claims = json!({"iss": issuer.remote.url, "aud": "kubernetes", "sub": "a", "exp": exp});
        let token = stdx::jwt::sign_es512(key, &claims).expect("a token");
        assert_eq!(by_token(&rig, &token).await.map(|user| user.name).as_deref(), name);
    }
}

/// Mappings by CEL expressions, with both kinds of validation rules.
const EXPRESSIONS: &str = "
  claimValidationRules:
  - expression: 'claims.level >= 2'
    message: level is too low
  - claim: tenant
    requiredValue: acme
  claimMappings:
    username: {expression: \"'oidc:' + claims.sub\"}
    groups: {expression: \"claims.roles.map(role, 'role:' + role)\"}
    uid: {claim: sub}
    extra:
    - key: example.com/tenant
      valueExpression: claims.tenant
  userValidationRules:
  - expression: \"!user.username.startsWith('oidc:system:')\"
    message: reserved";

#[tokio::test]
async fn a_token_of_an_oidc_issuer_is_mapped_by_expressions() {
    let issuer = Issuer::start().await;
    let folder = tempfile::tempdir().expect("a directory");
    let text = issuer.configuration(EXPRESSIONS);
    let file = write(folder.path(), "authentication.yaml", &text);
    let rig = Rig::start_with(|config| config.access.issuers = Issuers::File(file)).await;
    let claims =
        json!({"sub": "alice", "roles": ["dev", "ops"], "tenant": "acme", "level": 2, "jti": "1"});
    let with = |name: &str, value: Value| {
        let mut claims = claims.clone();
        claims[name] = value;
        issuer.token(claims)
    };
    let alice = by_token(&rig, &issuer.token(claims.clone())).await.expect("a user");
    assert_eq!((alice.name.as_str(), alice.uid.as_str()), ("oidc:alice", "alice"));
    assert_eq!(alice.groups, ["role:dev", "role:ops", "system:authenticated"]);
    assert_eq!(alice.extra["example.com/tenant"], ["acme"]);
    assert_eq!(alice.extra["authentication.kubernetes.io/credential-id"], ["JTI=1"]);
    for (name, value) in [
        ("level", json!(1)),
        ("tenant", json!("other")),
        ("sub", json!("system:admin")),
        ("aud", json!(["another"])),
        ("exp", json!(1)),
    ] {
        assert_eq!(by_token(&rig, &with(name, value)).await, None, "{name}");
    }
    let review = json!({"spec": {"token": with("level", json!(1))}});
    let (_, review) =
        rig.admin("POST /apis/authentication.k8s.io/v1/tokenreviews", Some(review)).await;
    let error = review["status"]["error"].as_str().expect("an error");
    assert!(error.contains("failed: level is too low"), "{error}");
    // A foreign key with the id of the issuer's.
    let (pem, _) = stdx::pki::signing_key().expect("a key");
    let forged = Issuer { key: EncodingKey::from_ec_pem(pem.as_bytes()).expect("a key"), ..issuer };
    assert_eq!(by_token(&rig, &forged.token(claims)).await, None, "forged");
}

#[tokio::test]
async fn a_changed_authentication_configuration_is_reloaded() {
    let issuer = Issuer::start().await;
    let folder = tempfile::tempdir().expect("a directory");
    let mapping = |prefix: &str| {
        issuer.configuration(&format!(
            "  claimMappings:\n    username: {{claim: sub, prefix: '{prefix}'}}"
        ))
    };
    let file = write(folder.path(), "authentication.yaml", &mapping("old:"));
    let rig = Rig::start_with(|config| config.access.issuers = Issuers::File(file)).await;
    let token = issuer.token(json!({"sub": "alice"}));
    let name = async || by_token(&rig, &token).await.map(|user| user.name);
    assert_eq!(name().await.as_deref(), Some("old:alice"));
    write(folder.path(), "authentication.yaml", "jwt: nonsense");
    assert_eq!(name().await.as_deref(), Some("old:alice"), "an invalid file has no effect");
    write(folder.path(), "authentication.yaml", &mapping("newer:"));
    assert_eq!(name().await.as_deref(), Some("newer:alice"));
    let anonymous = async |path| user(&rig, path, &[], Vec::new()).await.map(|user| user.name);
    assert_eq!(anonymous("/livez").await.as_deref(), Some("system:anonymous"));
    assert_eq!(anonymous("/version").await, None, "anonymous requests have conditions");
}

#[tokio::test]
async fn a_token_webhook_is_asked_once() {
    let webhook = Remote::start(|path, review| {
        assert_eq!((path, &review["kind"]), ("/review", &json!("TokenReview")));
        let status = match review["spec"]["token"].as_str() {
            Some("good") => json!({"authenticated": true,
                "user": {"username": "bob", "groups": ["g"], "extra": {"k": ["v"]}}}),
            _ => json!({"authenticated": false, "error": "unknown token"}),
        };
        (200, json!({"status": status}))
    })
    .await;
    let folder = tempfile::tempdir().expect("a directory");
    let kubeconfig = webhook.kubeconfig(folder.path());
    let rig = Rig::start_with(|config| {
        config.access.token_webhook = Some(token_webhook::Config {
            kubeconfig,
            version: "v1".to_owned(),
            cache_ttl: Duration::from_secs(120),
        });
    })
    .await;
    for _ in 0..2 {
        let bob = by_token(&rig, "good").await.expect("a user");
        assert_eq!((bob.name.as_str(), &bob.extra["k"]), ("bob", &vec!["v".to_owned()]));
    }
    assert_eq!(webhook.count(), 1);
    assert_eq!(
        webhook.requests.lock()[0]["spec"]["audiences"],
        json!(rig.server.state.access.audiences())
    );
    assert_eq!(by_token(&rig, "bad").await, None);
}

#[tokio::test]
async fn a_front_proxy_names_the_user() {
    let proxies = Authority::create("proxies").expect("an authority");
    let folder = tempfile::tempdir().expect("a directory");
    let client_ca = write(folder.path(), "proxies.crt", proxies.cert_pem());
    let texts = |text: &str| vec![text.to_owned()];
    let rig = Rig::start_with(|config| {
        config.access.request_header = Some(request_header::Config {
            client_ca,
            allowed_names: texts("proxy"),
            username_headers: texts("X-Remote-User"),
            group_headers: texts("X-Remote-Group"),
            ..Default::default()
        });
    })
    .await;
    let certificate = |authority: &Authority, cn: &str| {
        let spec = CertSpec { cn: cn.to_owned(), client: true, ..CertSpec::default() };
        let issued = authority.issue(&spec).expect("a certificate");
        stdx::tls::certificates(issued.cert_pem.as_bytes()).expect("a certificate")
    };
    let headers = [("x-remote-user", "carol"), ("x-remote-group", "g")];
    let carol = user(&rig, "/api", &headers, certificate(&proxies, "proxy")).await;
    assert_eq!(carol.expect("a user"), UserInfo::new("carol", &["g", "system:authenticated"]));
    let other = certificate(&proxies, "another");
    assert_eq!(user(&rig, "/api", &headers, other).await, None, "name not allowed");
    let own = certificate(&rig.authority, "alice");
    let alice = user(&rig, "/api", &headers, own).await.expect("a user");
    assert_eq!(alice.name, "alice", "a client of the other authority can't choose its name");
    assert_eq!(user(&rig, "/api", &headers, Vec::new()).await, Some(UserInfo::anonymous()));
}

#[tokio::test]
async fn the_authorities_of_front_proxies_are_published_again_after_a_deletion() {
    let rig = Rig::start().await;
    let path = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
    let is_complete = |_: u16, map: &serde_json::Value| {
        let has = |key: &str| map["data"][key].as_str().is_some_and(|text| text.contains("BEGIN"));
        has("client-ca-file") && has("requestheader-client-ca-file")
    };
    let first = rig.until(&format!("GET {path}"), is_complete).await;
    assert_eq!(rig.admin(&format!("DELETE {path}"), None).await.0, 200);
    let second = rig.until(&format!("GET {path}"), is_complete).await;
    assert_eq!(first["data"], second["data"]);
}

/// AuthorizationConfiguration with a webhook before RBAC.
fn authorization(kubeconfig: &Path, failure_policy: &str) -> String {
    format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthorizationConfiguration\nauthorizers:\n\
         - type: Webhook\n  name: remote\n  webhook:\n    timeout: 3s\n    \
         subjectAccessReviewVersion: v1\n    matchConditionSubjectAccessReviewVersion: v1\n    \
         failurePolicy: {failure_policy}\n    \
         connectionInfo: {{type: KubeConfigFile, kubeConfigFile: {}}}\n    matchConditions:\n    \
         - expression: has(request.resourceAttributes)\n    \
         - expression: \"request.resourceAttributes.namespace == 'default'\"\n\
         - {{type: RBAC, name: rbac}}\n",
        kubeconfig.display()
    )
}

#[tokio::test]
async fn an_authorization_webhook_sees_the_matching_requests() {
    let webhook = Remote::start(|_, review| {
        let spec = &review["spec"];
        let status = match spec["resourceAttributes"]["verb"].as_str() {
            Some("list") => json!({"allowed": true}),
            Some("delete") => json!({"allowed": false, "denied": true, "reason": "frozen"}),
            Some("create") => return (400, json!("no")),
            _ => json!({"allowed": false, "reason": "not mine"}),
        };
        (200, json!({"status": status}))
    })
    .await;
    let folder = tempfile::tempdir().expect("a directory");
    let kubeconfig = webhook.kubeconfig(folder.path());
    let text = authorization(&kubeconfig, "Deny");
    let file = write(folder.path(), "authorization.yaml", &text);
    let rig = Rig::start_with(|config| config.access.authorization = Authorizers::File(file)).await;
    let maps = "/api/v1/namespaces/default/configmaps";
    let send = async |what: String| rig.send("dora", &["g"], &what, None).await;
    for _ in 0..2 {
        assert_eq!(send(format!("GET {maps}?labelSelector=a%3Db")).await.0, 200);
    }
    assert_eq!(webhook.count(), 1, "decisions are cached");
    let expected = json!({
        "user": "dora", "groups": ["g", "system:authenticated"],
        "resourceAttributes": {
            "namespace": "default", "verb": "list", "version": "v1", "resource": "configmaps",
            "labelSelector": {"requirements": [{"key": "a", "operator": "In", "values": ["b"]}]},
        },
    });
    assert_eq!(webhook.requests.lock()[0]["spec"], expected);
    let message = |response: Value| response["message"].as_str().unwrap_or_default().to_owned();
    let (code, response) = send(format!("GET {maps}/x")).await;
    assert_eq!(code, 403);
    assert!(message(response).ends_with("in the namespace \"default\": remote: not mine"));
    let (code, response) = send(format!("DELETE {maps}/x")).await;
    assert_eq!(code, 403);
    assert!(message(response).ends_with("in the namespace \"default\": frozen"));
    let before = webhook.count();
    assert_eq!(send("GET /api/v1/nodes".to_owned()).await.0, 403);
    assert_eq!(webhook.count(), before, "the match conditions exclude the request");
    let created = rig.send("dora", &["g"], &format!("POST {maps}"), Some(json!({}))).await;
    assert_eq!(created.0, 403, "a failure denies the request");
}

#[tokio::test]
async fn always_allow_rejects_anonymous_requests() {
    use crate::access::authorization_configuration::Authorizer;
    let modes = vec![Authorizer::of_mode("AlwaysAllow")];
    let rig =
        Rig::start_with(|config| config.access.authorization = Authorizers::Given(modes)).await;
    assert_eq!(rig.send("eve", &[], "GET /api/v1/secrets", None).await.0, 200);
    assert_eq!(user(&rig, "/api", &[], Vec::new()).await, None);
}
