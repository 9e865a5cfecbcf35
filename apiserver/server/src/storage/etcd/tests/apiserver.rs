//! API server on an external store.

use bytes::Bytes;
use http::Request;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use stdx::Shutdown;
use stdx::wait::until;

use super::backend::Backend;
use crate::config::Config;
use crate::server::Server;
use crate::storage::Storage;
use crate::storage::etcd::{Etcd, compactor};

async fn send(server: &Arc<Server>, what: &str, body: Option<Value>) -> (u16, Value) {
    let (method, path) = what.split_once(' ').expect("a method and a path");
    let body = body.map_or_else(Bytes::new, |body| body.to_string().into());
    let request = Request::builder().method(method).uri(path).body(body).expect("a request");
    let transport = server.local("admin", &["system:masters"]);
    let response = transport.send(request).await.expect("a response");
    let code = response.status().as_u16();
    let bytes = response.into_body().collect().await.expect("a body").to_bytes();
    (code, serde_json::from_slice(&bytes).unwrap_or(Value::Null))
}

/// Starts an API server and waits until it is ready; also returns its directory.
async fn start(storage: &Arc<Etcd>) -> (Arc<Server>, tempfile::TempDir) {
    let folder = tempfile::tempdir().expect("a directory");
    let (key, _) = stdx::pki::signing_key().expect("a key");
    let path = folder.path().join("sa.key");
    stdx::pki::write_secret(&path, key.as_bytes()).expect("a writable folder");
    let address = SocketAddr::from(([127, 0, 0, 1], 6443));
    let mut config = Config::new("m1", address, stdx::tls::ServerTls::default());
    config.signing_key = path;
    let server = Server::new(config, address, storage.clone(), Shutdown::new()).expect("a server");
    server.run();
    until("the server is ready", || async { send(&server, "GET /readyz", None).await.0 == 200 })
        .await;
    (server, folder)
}

/// Compacts all but the latest revision.
async fn compact(storage: &Etcd) {
    let mut round = compactor::Round::default();
    for _ in 0..2 {
        compactor::run_round(&storage.0, &mut round).await.expect("a round");
    }
}

/// Tests Services with their addresses, and paged lists up to their expiry.
async fn test_services_and_lists(backend: Backend) {
    let storage = Arc::new(backend.direct().await);
    let (server, _folder) = start(&storage).await;
    let services = "/api/v1/namespaces/default/services";
    let service = |name: &str, ip: &str| json!({"metadata": {"name": name}, "spec": {"clusterIP": ip, "ports": [{"port": 80}]}});
    let create = format!("POST {services}");
    let (code, made) = send(&server, &create, Some(service("a", "10.96.7.7"))).await;
    assert_eq!(code, 201, "{made}");
    let (code, taken) = send(&server, &create, Some(service("b", "10.96.7.7"))).await;
    assert_eq!(code, 422, "{taken}");
    let (code, _) = send(&server, &create, Some(service("a", ""))).await;
    assert_eq!(code, 409);
    let (_, page) = send(&server, &format!("GET {services}?limit=1"), None).await;
    let token = page["metadata"]["continue"].as_str().expect("there is more").to_owned();
    let next = format!("GET {services}?limit=1&continue={token}");
    let (code, rest) = send(&server, &next, None).await;
    assert_eq!(
        (code, &rest["metadata"]["resourceVersion"]),
        (200, &page["metadata"]["resourceVersion"])
    );
    let (code, _) = send(&server, &format!("DELETE {services}/a"), None).await;
    assert_eq!(code, 200);
    let (code, made) = send(&server, &create, Some(service("b", "10.96.7.7"))).await;
    assert_eq!(code, 201, "the address is free again: {made}");
    compact(&storage).await;
    let (code, gone) = send(&server, &next, None).await;
    assert_eq!((code, gone["reason"].as_str()), (410, Some("Expired")), "{gone}");
    assert_eq!(storage.member(), 0, "sessions are disabled");
    server.shutdown.trigger();
}

/// As upstream, the error has a continue token for the rest of the list at the latest revision.
#[tokio::test(flavor = "multi_thread")]
async fn an_expired_list_can_continue_at_the_latest_revision() {
    let backend = Backend::store().await;
    let storage = Arc::new(backend.direct().await);
    let (server, _folder) = start(&storage).await;
    let maps = "/api/v1/namespaces/default/configmaps";
    for name in ["a", "b", "c", "d", "e"] {
        let object = json!({"metadata": {"name": name}});
        assert_eq!(send(&server, &format!("POST {maps}"), Some(object)).await.0, 201);
    }
    let page = async |token: &Value| {
        let token = token.as_str().expect("a token");
        let path = format!("GET {maps}?limit=2&continue={token}");
        let (code, response) = send(&server, &path, None).await;
        let items = response["items"].as_array().cloned().unwrap_or_default();
        let names = items.iter().filter_map(|item| item["metadata"]["name"].as_str());
        (code, names.collect::<String>(), response)
    };
    let (_, _, first) = page(&json!("")).await;
    assert_eq!(send(&server, &format!("DELETE {maps}/c"), None).await.0, 200);
    let (code, names, _) = page(&first["metadata"]["continue"]).await;
    assert_eq!((code, names.as_str()), (200, "cd"), "as of the first page");
    compact(&storage).await;
    let (code, _, gone) = page(&first["metadata"]["continue"]).await;
    assert_eq!((code, &gone["reason"]), (410, &json!("Expired")));
    let (code, names, rest) = page(&gone["metadata"]["continue"]).await;
    assert_eq!((code, names.as_str()), (200, "de"), "without the deleted object");
    let revision = |list: &Value| {
        let revision = list["metadata"]["resourceVersion"].as_str().expect("a revision");
        revision.parse::<i64>().expect("a number")
    };
    assert!(revision(&rest) > revision(&first), "{rest}");
    assert_eq!(rest["metadata"]["continue"], Value::Null, "the list is complete");
    server.shutdown.trigger();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_server_runs_on_a_three_member_store() {
    Box::pin(test_services_and_lists(Backend::store().await)).await;
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn the_api_server_runs_on_etcd() {
        requirements::require!(Oracle("etcd"));
        Box::pin(test_services_and_lists(Backend::etcd().await)).await;
    }
}
