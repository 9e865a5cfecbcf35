//! Failover of requests.

use super::*;
use crate::{
    Client, ListOptions,
    testing::{Cluster, Server, config_map, config_map_path},
};
use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::json;

fn client(servers: &[&Server]) -> Client {
    let servers = servers.iter().map(|server| server.url.clone()).collect();
    Client::remote(Config { servers, user_agent: "tests".into(), ..Config::default() })
        .expect("a client")
}

async fn read(client: &Client) -> Result<ConfigMap, Error> {
    client.get("shop", "a").await
}

#[tokio::test]
async fn verbs_return_objects_and_errors() {
    let cluster = Cluster::new();
    let server = Server::start(&cluster).await;
    let client = client(&[&server]);
    let object: ConfigMap = serde_json::from_value(config_map("a", "1")).expect("a config map");
    let created = client.create(&object).await.expect("created");
    assert!(client.create(&object).await.expect_err("there").is_already_exists());
    let mut stale = created.clone();
    client.update(&created).await.expect("updated");
    stale.metadata.resource_version = Some("1".into());
    assert!(client.update(&stale).await.expect_err("stale").is_conflict());
    let list = client.list::<ConfigMap>("shop", &ListOptions::default()).await.expect("a list");
    assert_eq!((list.items.len(), list.revision()), (1, "2"));
    client.delete::<ConfigMap>("shop", "a", &Default::default()).await.expect("deleted");
    assert!(read(&client).await.expect_err("gone").is_not_found());
}

#[tokio::test]
async fn writes_carry_the_fence() {
    let cluster = Cluster::new();
    let server = Server::start(&cluster).await;
    let fenced = client(&[&server]).fenced("kube-system/x;me;3".into()).with_user_agent("other");
    fenced
        .request(Method::POST, "/api/v1/namespaces/shop/configmaps", Some(&config_map("a", "")))
        .await
        .expect("created");
    assert_eq!(cluster.header("trireme-fence").as_deref(), Some("kube-system/x;me;3"));
    assert_eq!(cluster.header("user-agent").as_deref(), Some("other"));
}

#[tokio::test]
async fn requests_fail_over_to_the_other_master_and_back() {
    let cluster = Cluster::new();
    cluster.put(&config_map_path("a"), config_map("a", "1"));
    let (one, two) = (Server::start(&cluster).await, Server::start(&cluster).await);
    let client = client(&[&one, &two]);
    read(&client).await.expect("an answer");
    one.shutdown.trigger();
    for _ in 0..20 {
        read(&client).await.expect("an answer of the other");
    }
    let _one = Server::start_again(&cluster, &one.url).await;
    two.shutdown.trigger();
    for _ in 0..20 {
        read(&client).await.expect("an answer of the first");
    }
}

/// Creates ten objects, and stops a server after the fifth.
async fn create_during_stop(client: &Client, server: &Server, writer: usize) {
    for number in 0..10 {
        if number == 5 {
            server.shutdown.trigger();
        }
        let body = config_map(&format!("{writer}-{number}"), "");
        let path = "/api/v1/namespaces/shop/configmaps";
        client.request(Method::POST, path, Some(&body)).await.expect("created once");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_graceful_stop_fails_no_create() {
    for _ in 0..20 {
        let cluster = Cluster::new();
        let (one, two) = (Server::start(&cluster).await, Server::start(&cluster).await);
        let client = client(&[&one, &two]);
        let creates = (0..8).map(|writer| create_during_stop(&client, &one, writer));
        futures::future::join_all(creates).await;
    }
}

#[tokio::test]
async fn without_a_reachable_master_requests_fail_with_a_retryable_error() {
    let cluster = Cluster::new();
    cluster.put(&config_map_path("a"), config_map("a", "1"));
    let server = Server::start(&cluster).await;
    let client = client(&[&server]);
    read(&client).await.expect("an answer");
    server.shutdown.trigger();
    // The server still finishes requests on open connections.
    let error = loop {
        if let Err(error) = read(&client).await {
            break error;
        }
    };
    assert!(error.retryable(), "{error:?}");
}

#[tokio::test]
async fn a_request_to_a_stuck_master_is_answered_by_another() {
    let cluster = Cluster::new();
    cluster.put(&config_map_path("a"), config_map("a", "1"));
    let (one, two) = (Server::start(&cluster).await, Server::start(&cluster).await);
    let client = client(&[&one, &two]);
    read(&client).await.expect("an answer");
    // Either may be in use, so each is stuck once.
    for stuck in [&one, &two] {
        stuck.stuck.send_replace(true);
        read(&client).await.expect("an answer of the other");
        stuck.stuck.send_replace(false);
    }
}

#[tokio::test]
async fn idempotent_requests_are_retried_when_the_server_is_overloaded() {
    let cluster = Cluster::new();
    cluster.put(&config_map_path("a"), config_map("a", "1"));
    let server = Server::start(&cluster).await;
    let client = client(&[&server]);
    cluster.answer_once(503, json!({"message": "no leader"}));
    read(&client).await.expect("the second answer");
    assert_eq!(cluster.seen("GET /api/v1/namespaces/shop/configmaps/a"), 2);
    let body = config_map("b", "");
    cluster.answer_once(503, json!("no leader"));
    let path = "/api/v1/namespaces/shop/configmaps";
    let error = client.request(Method::POST, path, Some(&body)).await.expect_err("refused");
    assert_eq!((error.code(), error.reason()), (503, "ServiceUnavailable"));
}

#[test]
fn only_creates_and_json_patches_are_not_idempotent() {
    let request = |method: Method, media_type: &str| {
        let builder = Request::builder().method(method).header("content-type", media_type);
        builder.body(Bytes::new()).expect("a request")
    };
    let idempotent = |method, media_type| is_idempotent(&request(method, media_type));
    assert!(idempotent(Method::GET, ""));
    assert!(idempotent(Method::PUT, "application/json"));
    assert!(idempotent(Method::PATCH, "application/merge-patch+json"));
    assert!(!idempotent(Method::PATCH, "application/json-patch+json"));
    assert!(!idempotent(Method::POST, "application/json"));
}
