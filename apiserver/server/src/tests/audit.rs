//! Audit events of a server with a listener, in a log file and at a webhook.

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use stdx::Shutdown;
use stdx::pki::Authority;
use stdx::wait::wait_until;
use tokio::net::TcpListener;

use super::https::{Listening, server_tls};
use crate::audit::config::{LogConfig, Mode, WebhookConfig};
use crate::audit::{self, Audit, Trail};
use crate::identity::UserInfo;
use crate::request::Incoming;
use crate::request_info::RequestInfo;
use crate::storage::memory::Memory;

const HEAD: &str = "apiVersion: audit.k8s.io/v1\nkind: Policy\n";

fn write(path: &Path, text: &str) {
    std::fs::write(path, text).expect("a writable folder");
}

/// Events in the log file.
fn events(path: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    text.lines().map(|line| serde_json::from_str(line).expect("an event")).collect()
}

/// Waits until the log file has an event.
async fn until(path: &Path, wanted: impl Fn(&Value) -> bool) -> Value {
    let find = || async { events(path).into_iter().find(|event| wanted(event)) };
    stdx::wait::until_some("the audit log has the event", find).await
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_over_https_are_logged_as_the_policy_says() {
    let folder = tempfile::tempdir().expect("a directory");
    let (policy, log) = (folder.path().join("policy"), folder.path().join("logs/audit.log"));
    write(
        &policy,
        &format!(
            "{HEAD}omitStages: [RequestReceived]\nomitManagedFields: true\nrules:\n\
             - {{level: RequestResponse, resources: [{{resources: [configmaps]}}], verbs: [create, get]}}\n\
             - {{level: Metadata, resources: [{{resources: [configmaps]}}]}}\n"
        ),
    );
    let server = Listening::start(Memory::new(), folder.path(), |config| {
        config.audit.policy_file = Some(policy);
        config.audit.log = Some(LogConfig::new(log.clone()));
    })
    .await;
    let path = "/api/v1/namespaces/default/configmaps";
    let body = Bytes::from(json!({"metadata": {"name": "a"}, "data": {"k": "v"}}).to_string());
    let request = Request::post(path)
        .header("content-type", "application/json")
        .header("user-agent", "test/1")
        .header("audit-id", "my-id")
        .header("impersonate-user", "alice")
        .header("impersonate-group", "system:masters")
        .body(body)
        .expect("a request");
    let response = server.send(request).await;
    assert_eq!(response.status(), 201);
    assert_eq!(response.headers()["audit-id"], "my-id");
    let made = until(&log, |event| event["auditID"] == "my-id").await;
    assert_eq!(events(&log).iter().filter(|event| event["auditID"] == "my-id").count(), 1);
    assert_eq!(
        (&made["stage"], &made["level"]),
        (&json!("ResponseComplete"), &json!("RequestResponse"))
    );
    assert_eq!((&made["verb"], &made["requestURI"]), (&json!("create"), &json!(path)));
    assert_eq!((&made["userAgent"], &made["sourceIPs"]), (&json!("test/1"), &json!(["127.0.0.1"])));
    assert_eq!(made["user"]["username"], "admin");
    let groups = json!(["system:masters", "system:authenticated"]);
    assert_eq!(made["impersonatedUser"], json!({"username": "alice", "groups": groups}));
    let object =
        json!({"resource": "configmaps", "namespace": "default", "name": "a", "apiVersion": "v1"});
    assert_eq!(made["objectRef"], object);
    assert_eq!(made["responseStatus"], json!({"metadata": {}, "code": 201}));
    assert_eq!(made["annotations"]["authorization.k8s.io/decision"], "allow");
    assert_eq!(made["requestObject"]["data"], json!({"k": "v"}));
    assert_eq!(made["responseObject"]["metadata"]["name"], "a");
    assert_eq!(made["responseObject"]["metadata"].get("managedFields"), None);

    let request =
        Request::get(format!("{path}/b")).header("accept", "application/vnd.kubernetes.protobuf");
    server.send(request.body(Bytes::new()).expect("a request")).await;
    let missing = until(&log, |event| event["objectRef"]["name"] == "b").await;
    let status = &missing["responseStatus"];
    assert_eq!((&status["reason"], &status["code"]), (&json!("NotFound"), &json!(404)));
    assert_eq!(status["details"], json!({"name": "b", "kind": "configmaps"}));
    assert_eq!(missing["responseObject"]["kind"], "Status", "JSON, whatever the client accepts");

    let mut watch = server.get(&format!("{path}?watch=1&resourceVersion=1")).await;
    let started = until(&log, |event| event["verb"] == "watch").await;
    assert_eq!(
        (&started["stage"], &started["level"]),
        (&json!("ResponseStarted"), &json!("Metadata"))
    );
    assert_eq!(started.get("responseObject"), None);
    assert!(watch.body_mut().frame().await.is_some(), "the watch is open");
    drop(watch);
    let done = |event: &Value| event["verb"] == "watch" && event["stage"] == "ResponseComplete";
    let ended = until(&log, done).await;
    assert_eq!(ended["auditID"], started["auditID"]);
    assert!(events(&log).iter().all(|event| event["objectRef"]["resource"] == "configmaps"));
    server.stop().await;
}

/// Webhook that records events; returns a kubeconfig for it.
async fn webhook(
    folder: &Path,
    shutdown: &Shutdown,
) -> (std::path::PathBuf, Arc<Mutex<Vec<Value>>>) {
    use base64::Engine;
    let authority = Authority::create("webhook").expect("an authority");
    let place = folder.join("webhook");
    std::fs::create_dir(&place).expect("a directory");
    let tls = server_tls(&authority, &place).load().expect("TLS settings");
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let received = Arc::<Mutex<Vec<Value>>>::default();
    let (to, until) = (received.clone(), shutdown.clone());
    let serving = stdx::serve::listen("webhook", listener, Some(tls), until, move |_, request| {
        let to = to.clone();
        async move {
            assert_eq!(request.headers()["authorization"], "Bearer secret");
            assert_eq!(request.uri().path(), "/events");
            let body = request.into_body().collect().await.expect("a body").to_bytes();
            let list: Value = serde_json::from_slice(&body).expect("JSON");
            assert_eq!(
                (&list["kind"], &list["apiVersion"]),
                (&json!("EventList"), &json!("audit.k8s.io/v1"))
            );
            to.lock().extend(list["items"].as_array().expect("events").iter().cloned());
            Response::new(stdx::serve::empty())
        }
    });
    stdx::task::spawn("webhook", serving);
    let ca = base64::engine::general_purpose::STANDARD.encode(authority.cert_pem());
    let kubeconfig = json!({"apiVersion": "v1", "kind": "Config", "current-context": "c",
        "clusters": [{"name": "c", "cluster": {"server": format!("https://{address}/events"), "certificate-authority-data": ca}}],
        "users": [{"name": "u", "user": {"token": "secret"}}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}]});
    let path = folder.join("webhook.kubeconfig");
    write(&path, &kubeconfig.to_string());
    (path, received)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_gets_batches_of_events_and_the_rest_at_shutdown() {
    let folder = tempfile::tempdir().expect("a directory");
    let shutdown = Shutdown::new();
    let (config_file, received) = webhook(folder.path(), &shutdown).await;
    let policy = folder.path().join("policy");
    write(&policy, &format!("{HEAD}rules: [{{level: Metadata, nonResourceURLs: [/version]}}]\n"));
    let server = Listening::start(Memory::new(), folder.path(), |config| {
        config.audit.policy_file = Some(policy);
        let mut webhook = WebhookConfig::new(config_file);
        webhook.delivery.max_batch_size = 4;
        config.audit.webhook = Some(webhook);
    })
    .await;
    for _ in 0..3 {
        assert_eq!(server.get("/version").await.status(), 200);
    }
    wait_until("the first batch is full", || received.lock().len() >= 4).await;
    server.stop().await;
    let received = received.lock();
    let count = |stage: &str| received.iter().filter(|event| event["stage"] == stage).count();
    assert_eq!((count("RequestReceived"), count("ResponseComplete"), received.len()), (3, 3, 6));
    shutdown.trigger();
}

#[tokio::test]
async fn panics_and_failed_authentication_are_stages_of_their_own() {
    let folder = tempfile::tempdir().expect("a directory");
    let (policy, log) = (folder.path().join("policy"), folder.path().join("audit.log"));
    write(&policy, &format!("{HEAD}rules: [{{level: Metadata}}]\n"));
    let mut config = audit::Config {
        policy_file: Some(policy),
        log: Some(LogConfig::new(log.clone())),
        webhook: None,
    };
    let audit = Audit::start(&config).expect("a policy").expect("a backend");
    let (parts, ()) = Request::get("/version").body(()).expect("a request").into_parts();
    let request = Incoming {
        parts,
        body: stdx::serve::empty(),
        peer: stdx::serve::PeerInfo::default(),
        identity: None,
    };
    let info = RequestInfo::parse(&http::Method::GET, "/version", None);
    let respond = |code: u16| crate::respond::respond(code, "text/plain", stdx::serve::empty());
    let trail = Trail::start(&audit, &request, &info, "a");
    let panicking = async {
        audit::received(&UserInfo::new("alice", &[])).await.expect("a stored event");
        audit::panicked("boom");
        respond(500)
    };
    audit::observe(Some(trail), panicking).await;
    let trail = Trail::start(&audit, &request, &info, "b");
    audit::observe(Some(trail), async { respond(401) }).await;
    let stages: Vec<String> = events(&log)
        .iter()
        .map(|event| event["stage"].as_str().unwrap_or_default().to_owned())
        .collect();
    assert_eq!(stages, ["RequestReceived", "Panic", "ResponseStarted"]);
    assert_eq!(events(&log)[1]["responseStatus"]["message"], "APIServer panic'd: boom");
    assert_eq!(events(&log)[2]["user"], json!({}));

    // A strict backend that can't write rejects requests.
    let log = config.log.as_mut().expect("the log");
    log.path = "/dev/full".into();
    log.delivery.mode = Mode::BlockingStrict;
    let audit = Audit::start(&config).expect("a policy").expect("a backend");
    let trail = Trail::start(&audit, &request, &info, "c");
    let refused = async {
        let refused = audit::received(&UserInfo::new("alice", &[])).await.expect_err("a full disk");
        assert!(refused.message.contains("failed to store audit event"), "{}", refused.message);
        respond(refused.code)
    };
    assert_eq!(audit::observe(Some(trail), refused).await.status(), 500);
}
