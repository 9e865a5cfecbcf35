//! An etcd that this server and kube-apiserver share, with encrypted objects.

use base64::Engine;
use bytes::Bytes;
use http::Request;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use stdx::pki::Authority;
use stdx::wait::until;

use super::backend::{Backend, free};
use crate::storage::Storage;
use crate::tests::https::{Listening, send, server_tls};

/// Running kube-apiserver, stopped on drop.
struct Upstream {
    process: Child,
    authority: Authority,
    address: SocketAddr,
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

impl Upstream {
    /// Starts kube-apiserver.
    async fn start(etcd: SocketAddr, encryption: &Path, folder: &Path) -> Self {
        let program = requirements::oracles().join("kube-apiserver");
        std::fs::create_dir_all(folder).expect("a writable folder");
        let authority = Authority::create("kubernetes").expect("an authority");
        let tls = server_tls(&authority, folder);
        let (private, public) = stdx::pki::signing_key().expect("a key");
        stdx::pki::write_secret(&folder.join("sa.key"), private.as_bytes()).expect("a file");
        stdx::pki::write_secret(&folder.join("sa.pub"), public.as_bytes()).expect("a file");
        let address = free();
        let file = |flag: &str, path: &Path| format!("--{flag}={}", path.display());
        let process = Command::new(program)
            .args([
                format!("--etcd-servers=http://{etcd}"),
                format!("--secure-port={}", address.port()),
                file("encryption-provider-config", encryption),
                file("tls-cert-file", &tls.cert),
                file("tls-private-key-file", &tls.key),
                file("client-ca-file", &folder.join("ca.crt")),
                file("service-account-signing-key-file", &folder.join("sa.key")),
                file("service-account-key-file", &folder.join("sa.pub")),
            ])
            .args(["--bind-address=127.0.0.1", "--service-cluster-ip-range=10.96.0.0/16"])
            .arg("--service-account-issuer=https://kubernetes.default.svc.cluster.local")
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("kube-apiserver starts");
        let upstream = Self { process, authority, address };
        until("kube-apiserver is ready", || async {
            tokio::net::TcpStream::connect(address).await.is_ok()
                && upstream.request("GET /readyz", None).await.0 == 200
        })
        .await;
        upstream
    }

    async fn request(&self, what: &str, body: Option<Value>) -> (u16, Value) {
        let request = request(what, body);
        read(send(&self.authority, self.address, request).await).await
    }
}

fn request(what: &str, body: Option<Value>) -> Request<Bytes> {
    let (method, path) = what.split_once(' ').expect("a method and a path");
    let request =
        Request::builder().method(method).uri(path).header("content-type", "application/json");
    let body = body.map_or_else(Bytes::new, |body| body.to_string().into());
    request.body(body).expect("a request")
}

async fn read(response: http::Response<stdx::serve::Body>) -> (u16, Value) {
    let code = response.status().as_u16();
    let bytes = response.into_body().collect().await.expect("a body").to_bytes();
    (code, serde_json::from_slice(&bytes).unwrap_or_default())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn encrypted_objects_are_exchanged_with_kube_apiserver() {
        requirements::require!(Oracle("etcd"), Oracle("kube-apiserver"));
        let backend = Backend::etcd().await;
        let folder = tempfile::tempdir().expect("a directory");
        let encryption = folder.path().join("encryption.json");
        let secret = base64::engine::general_purpose::STANDARD.encode([7; 32]);
        let provider = |name: &str| json!([{name: {"keys": [{"name": "k", "secret": secret}]}}]);
        let config = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
            "resources": [{"resources": ["secrets"], "providers": provider("aesgcm")},
                {"resources": ["configmaps"], "providers": provider("secretbox")}]});
        std::fs::write(&encryption, config.to_string()).expect("a file");
        let place = folder.path().join("upstream");
        let upstream = Upstream::start(backend.addresses[0], &encryption, &place).await;
        let objects = |name: &str| {
            let metadata = json!({"name": name, "labels": {"by": name}});
            [
                ("secrets", json!({"metadata": metadata, "data": {"k": "dg=="}, "type": "Opaque"})),
                ("configmaps", json!({"metadata": metadata, "data": {"k": "v"}})),
            ]
        };
        let folder_of = "/api/v1/namespaces/default";
        for (plural, object) in objects("theirs") {
            let (code, made) =
                upstream.request(&format!("POST {folder_of}/{plural}"), Some(object)).await;
            assert_eq!(code, 201, "{made}");
        }
        let storage = Arc::new(backend.direct().await);
        let ours = Listening::start(storage.clone(), folder.path(), |server| {
            server.encryption.file = Some(encryption.clone());
        })
        .await;
        for (plural, object) in objects("ours") {
            let create = request(&format!("POST {folder_of}/{plural}"), Some(object));
            let (code, made) = read(ours.send(create).await).await;
            assert_eq!(code, 201, "{made}");
            let key = Bytes::from(format!("/registry/{plural}/default/ours"));
            let stored = storage.get_latest(&key).await.expect("a store").item.expect("a value");
            assert!(stored.value.starts_with(b"k8s:enc:"), "{plural}");
            for name in ["ours", "theirs"] {
                let get = format!("GET {folder_of}/{plural}/{name}");
                let (code, by_us) = read(ours.send(request(&get, None)).await).await;
                assert_eq!(code, 200, "{by_us}");
                assert_eq!(upstream.request(&get, None).await, (200, by_us));
            }
        }
        ours.stop().await;
    }
}
