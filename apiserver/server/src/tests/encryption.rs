//! Encryption at rest: values of kube-apiserver's own code, rotation of keys, and a KMS plugin.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{Method, Request};
use http_body_util::BodyExt;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stdx::wait::until;
use tokio::net::UnixListener;
use tonic::{Request as Call, Response, Status};

use super::Rig;
use crate::storage::encryption::kms::proto;
use crate::storage::encryption::{Config, Encrypted};
use crate::storage::memory::Memory;
use crate::storage::{Batch, Range, Storage, Txn};

/// Printed by `tests/clients/encryption`: name and base64 of each value.
const VECTORS: &str = include_str!("encryption/vectors.txt");
/// The value in all of them, and its key.
const PLAIN: &str = "{\"kind\":\"Secret\",\"apiVersion\":\"v1\",\"metadata\":{\"name\":\"a\",\"namespace\":\"default\"},\
                     \"data\":{\"k\":\"dg==\"}}";
const KEY: &str = "/registry/secrets/default/a";
const SECRET: &str = "0123456789abcdefghijklmnopqrstuv";
const HEAD: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n\
                    - resources: [secrets]\n  providers:\n";

/// Configuration file with these providers for Secrets.
fn file(folder: &Path, providers: &[String]) -> PathBuf {
    let path = folder.join("encryption.yaml");
    let providers: String = providers.iter().map(|provider| format!("  - {provider}\n")).collect();
    std::fs::write(&path, format!("{HEAD}{providers}")).expect("a writable folder");
    path
}

/// Provider with keys `(name, secret)`.
fn keys(provider: &str, keys: &[(&str, &str)]) -> String {
    let keys: Vec<Value> = keys
        .iter()
        .map(|(name, secret)| json!({"name": name, "secret": STANDARD.encode(secret)}))
        .collect();
    json!({provider: {"keys": keys}}).to_string()
}

fn encrypted(inner: Arc<Memory>, file: PathBuf) -> Arc<Encrypted> {
    let config = Config { file: Some(file), automatic_reload: true };
    Arc::new(Encrypted::new(inner, &config, &stdx::Shutdown::new()).expect("a configuration"))
}

async fn put(storage: &dyn Storage, key: &str, value: impl Into<Bytes>) {
    let txn = Txn { puts: vec![(key.to_owned().into(), value.into(), 0)], ..Txn::default() };
    storage.txn(txn).await.expect("a written value");
}

async fn get(storage: &dyn Storage, key: &str) -> Result<Bytes, String> {
    let got = storage.get_latest(&key.to_owned().into()).await;
    got.map(|got| got.item.expect("a value").value).map_err(|error| error.to_string())
}

/// Stored form of a value of the vectors.
fn vector(name: &str) -> Vec<u8> {
    let line = VECTORS.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    STANDARD.decode(line.expect("a vector")).expect("base64")
}

#[tokio::test]
async fn values_of_kube_apiserver_are_decrypted() {
    for (name, provider, size) in [
        ("aescbc16", "aescbc", 16),
        ("aescbc24", "aescbc", 24),
        ("aescbc32", "aescbc", 32),
        ("aesgcm16", "aesgcm", 16),
        ("aesgcm24", "aesgcm", 24),
        ("aesgcm32", "aesgcm", 32),
        ("secretbox", "secretbox", 32),
    ] {
        let folder = tempfile::tempdir().expect("a directory");
        let inner = Memory::new();
        put(&*inner, KEY, vector(name)).await;
        put(&*inner, "/registry/secrets/default/b", vector(name)).await;
        let storage = encrypted(
            inner.clone(),
            file(folder.path(), &[keys(provider, &[("k", &SECRET[..size])])]),
        );
        assert_eq!(get(&*storage, KEY).await.expect(name), PLAIN, "{name}");
        let moved = get(&*storage, "/registry/secrets/default/b").await;
        assert_eq!(moved.is_err(), provider == "aesgcm", "{name} binds values to their keys");
        put(&*storage, KEY, PLAIN).await;
        let (own, theirs) = (get(&*inner, KEY).await.expect("a value"), vector(name));
        assert_eq!((own.len(), &own[..20]), (theirs.len(), &theirs[..20]), "{name}");
        assert_eq!(get(&*storage, KEY).await.expect(name), PLAIN, "{name}");
    }
}

/// Plugin that "encrypts" by a prefix; the text is its key id.
#[derive(Clone, Default)]
struct Plugin(Arc<Mutex<String>>);

#[tonic::async_trait]
impl proto::key_management_service_server::KeyManagementService for Plugin {
    async fn status(
        &self,
        _: Call<proto::StatusRequest>,
    ) -> Result<Response<proto::StatusResponse>, Status> {
        let (version, healthz, key_id) = ("v2".into(), "ok".into(), self.0.lock().clone());
        Ok(Response::new(proto::StatusResponse { version, healthz, key_id }))
    }

    async fn encrypt(
        &self,
        call: Call<proto::EncryptRequest>,
    ) -> Result<Response<proto::EncryptResponse>, Status> {
        let ciphertext = [b"sealed:", &call.into_inner().plaintext[..]].concat();
        let annotations = BTreeMap::from([("version.example.com".to_owned(), b"1".to_vec())]);
        let key_id = self.0.lock().clone();
        Ok(Response::new(proto::EncryptResponse { ciphertext, key_id, annotations }))
    }

    async fn decrypt(
        &self,
        call: Call<proto::DecryptRequest>,
    ) -> Result<Response<proto::DecryptResponse>, Status> {
        let call = call.into_inner();
        let plaintext = call.ciphertext.strip_prefix(b"sealed:").map(<[u8]>::to_vec);
        let plaintext = plaintext.filter(|_| call.annotations.contains_key("version.example.com"));
        let plaintext = plaintext.ok_or_else(|| Status::invalid_argument("not sealed here"))?;
        Ok(Response::new(proto::DecryptResponse { plaintext }))
    }
}

/// Serves a plugin on a socket and returns its provider.
fn serve(plugin: &Plugin, folder: &Path) -> String {
    use proto::key_management_service_server::KeyManagementServiceServer;
    let path = folder.join("kms.sock");
    let listener = UnixListener::bind(&path).expect("a socket");
    let plugin = plugin.clone();
    stdx::task::spawn("plugin", async move {
        while let Ok((stream, _)) = listener.accept().await {
            let service = TowerToHyperService::new(KeyManagementServiceServer::new(plugin.clone()));
            let connection = http2::Builder::new(TokioExecutor::new());
            let served = connection.serve_connection(TokioIo::new(stream), service);
            stdx::task::spawn("plugin connection", served);
        }
    });
    let endpoint = format!("unix://{}", path.display());
    json!({"kms": {"apiVersion": "v2", "name": "plugin", "endpoint": endpoint, "timeout": "10s"}})
        .to_string()
}

#[tokio::test]
async fn a_kms_plugin_on_a_unix_socket_holds_the_key() {
    let folder = tempfile::tempdir().expect("a directory");
    let plugin = Plugin(Arc::new(Mutex::new("1".to_owned())));
    let provider = serve(&plugin, folder.path());
    let inner = Memory::new();
    let storage = encrypted(inner.clone(), file(folder.path(), &[provider]));
    for name in ["kms0", "kms1"] {
        put(&*inner, KEY, vector(name)).await;
        assert_eq!(get(&*storage, KEY).await.expect(name), PLAIN, "{name}");
    }
    put(&*storage, KEY, PLAIN).await;
    let stored = get(&*inner, KEY).await.expect("a value");
    assert_eq!((stored.len(), &stored[..22]), (vector("kms1").len(), &vector("kms1")[..22]));
    assert_eq!(get(&*storage, KEY).await.expect("a value"), PLAIN);
    assert!(!storage.is_stale(&KEY.into()).await.expect("a value"));
    put(&*inner, KEY, vector("kms0")).await;
    assert!(storage.is_stale(&KEY.into()).await.expect("a value"), "an older kind of key");
}

#[tokio::test]
async fn a_kms_plugin_has_a_health_check() {
    let folder = tempfile::tempdir().expect("a directory");
    let plugin = Plugin(Arc::new(Mutex::new("1".to_owned())));
    let healthy = file(folder.path(), &[serve(&plugin, folder.path())]);
    let config = |path| Config { file: Some(path), automatic_reload: false };
    let rig = Rig::with(|server| server.encryption = config(healthy)).await;
    assert_eq!(rig.admin("GET /healthz/kms-providers", None).await, (200, "ok".into()));
    assert_eq!(rig.admin("GET /livez/kms-providers", None).await.0, 404);
    let broken = file(
        folder.path(),
        &[json!({"kms": {"apiVersion": "v2", "name": "lost",
        "endpoint": "unix:///nonexistent.sock"}})
        .to_string()],
    );
    let storage = Encrypted::new(Memory::new(), &config(broken.clone()), &stdx::Shutdown::new());
    let health = storage.expect("a configuration").health(&config(broken));
    let error = health.check().await.expect_err("no plugin");
    assert!(error.starts_with("kms-provider-0: failed to perform status section"), "{error}");
    assert_eq!(Rig::start().await.admin("GET /readyz/kms-providers", None).await.0, 404);
}

#[tokio::test]
async fn a_key_is_rotated_by_rewriting_objects() {
    let folder = tempfile::tempdir().expect("a directory");
    let (old, new) = (("old", &SECRET[..16]), ("new", SECRET));
    let path = file(folder.path(), &[keys("aescbc", &[old]), "identity: {}".to_owned()]);
    let config = Config { file: Some(path), automatic_reload: true };
    let rig = Rig::with(|server| server.encryption = config).await;
    let secrets = "/api/v1/namespaces/default/secrets";
    let stored = async || {
        let key = Bytes::from_static(b"/registry/secrets/default/a");
        let item = rig.storage.get_local(&key).await.expect("a store").item;
        String::from_utf8_lossy(&item.expect("a value").value).into_owned()
    };
    let revision = rig.storage.revision();
    let secret = json!({"metadata": {"name": "a"}, "stringData": {"k": "v"}});
    let (code, made) = rig.admin(&format!("POST {secrets}"), Some(secret)).await;
    assert_eq!((code, &made["data"]), (201, &json!({"k": "dg=="})), "{made}");
    assert!(stored().await.starts_with("k8s:enc:aescbc:v1:old:"));
    assert_eq!(rig.admin(&format!("GET {secrets}/a"), None).await.1, made);
    let (_, list) = rig.admin(&format!("GET {secrets}"), None).await;
    assert_eq!(list["items"][0]["data"], made["data"]);
    let protobuf = [("accept", "application/vnd.kubernetes.protobuf")];
    let (_, bytes) =
        rig.send_with("a", &["system:masters"], &format!("GET {secrets}/a"), None, &protobuf).await;
    assert!(bytes.as_str().is_some_and(|text| text.starts_with("k8s\0")), "{bytes}");
    let watch = format!("{secrets}?watch=1&resourceVersion={revision}");
    let request =
        Request::builder().method(Method::GET).uri(watch).body(Bytes::new()).expect("a request");
    let transport = rig.server.local("admin", &["system:masters"]);
    let mut response = transport.send(request).await.expect("a response");
    let frame = response.body_mut().frame().await.expect("an event").expect("a frame");
    let event: Value = serde_json::from_slice(&frame.into_data().expect("data")).expect("JSON");
    assert_eq!((&event["type"], &event["object"]["data"]), (&json!("ADDED"), &made["data"]));

    let put = format!("PUT {secrets}/a");
    let (_, same) = rig.admin(&put, Some(made.clone())).await;
    assert_eq!(
        same["metadata"]["resourceVersion"], made["metadata"]["resourceVersion"],
        "nothing to write"
    );
    file(folder.path(), &[keys("aesgcm", &[new]), keys("aescbc", &[old])]);
    until("the new key is in use", || async {
        let (code, response) = rig.admin(&put, Some(same.clone())).await;
        assert!(code == 200 || code == 409, "{response}");
        stored().await.starts_with("k8s:enc:aesgcm:v1:new:")
    })
    .await;
    file(folder.path(), &[keys("aescbc", &[old])]);
    let get = format!("GET {secrets}/a");
    until("the new key is gone", || async { rig.admin(&get, None).await.0 != 200 }).await;
    let (code, lost) = rig.admin(&format!("GET {secrets}"), None).await;
    let text = "Internal error occurred: unable to transform key \"/registry/secrets/default/a\": no matching prefix found";
    assert_eq!((code, lost["message"].as_str()), (500, Some(text)));
}

#[tokio::test]
async fn encrypted_values_need_a_configuration() {
    let inner = Memory::new();
    let plain = Encrypted::new(inner.clone(), &Config::default(), &stdx::Shutdown::new());
    let plain = plain.expect("no configuration");
    put(&plain, KEY, PLAIN).await;
    assert_eq!(get(&*inner, KEY).await.expect("a value"), PLAIN);
    let mut watch = plain
        .watch("/registry/secrets/".into(), "/registry/secrets0".into(), 2)
        .await
        .expect("a watch");
    assert!(matches!(watch.next().await, Some(Batch::Events { events, .. }) if events.len() == 1));
    put(&*inner, KEY, vector("aesgcm16")).await;
    let error = get(&plain, KEY).await.expect_err("no key");
    assert!(error.ends_with("identity transformer tried to read encrypted data"), "{error}");
    let range = Range {
        start: "/registry/secrets/".into(),
        end: "/registry/secrets0".into(),
        ..Range::default()
    };
    assert!(plain.range(range).await.is_err());
    assert!(matches!(watch.next().await, Some(Batch::Compacted)), "the client lists again");
}
