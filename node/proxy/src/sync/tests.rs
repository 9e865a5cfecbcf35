//! The main loop with a simulated API server and real connections.

use super::*;
use crate::tests::{in_namespace, node_addresses, request};
use async_trait::async_trait;
use bytes::Bytes;
use client::{Client, Transport};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use serde_json::{Value, json};
use stdx::serve::{Body, BoxError};
use tokio::sync::watch;

/// Events sent by a watch, as JSON lines.
type Events = watch::Sender<Vec<String>>;

/// An API server with two watches, whose events are written by the test.
struct FakeApiServer {
    services: Events,
    slices: Events,
}

#[async_trait]
impl Transport for FakeApiServer {
    async fn send(
        &self,
        request: http::Request<Bytes>,
    ) -> Result<http::Response<Body>, client::Error> {
        let lines = match request.uri().path().rsplit('/').next() {
            Some("services") => &self.services,
            Some("endpointslices") => &self.slices,
            // The node has no zone.
            _ => return Err(client::Error::Unreachable(None)),
        };
        let frames =
            futures::stream::unfold((lines.subscribe(), 0), |(mut lines, at)| async move {
                let all = lines.wait_for(|all| all.len() > at).await.ok()?.clone();
                let text: String = all[at..].concat();
                Some((Ok::<_, BoxError>(Frame::data(Bytes::from(text))), (lines, all.len())))
            });
        Ok(http::Response::new(StreamBody::new(frames).boxed_unsync()))
    }

    fn is_local(&self) -> bool {
        true
    }
}

fn send_event(lines: &Events, kind: &str, object: Value) {
    let line = format!("{}\n", json!({"type": kind, "object": object}));
    lines.send_modify(|all| all.push(line));
}

fn initial_end() -> Value {
    json!({"metadata": {"resourceVersion": "2",
        "annotations": {"k8s.io/initial-events-end": "true"}}})
}

fn service(revision: u32) -> Value {
    json!({"metadata": {"name": "web", "namespace": "default", "uid": "u1",
        "resourceVersion": revision.to_string()},
        "spec": {"clusterIP": "10.96.0.10", "ports": [{"port": 80}]}})
}

fn slice(revision: u32, address: &str) -> Value {
    json!({"metadata": {"name": "web-x", "namespace": "default", "uid": "u2",
        "resourceVersion": revision.to_string(), "labels": {SERVICE_NAME_LABEL: "web"}},
        "addressType": "IPv4", "ports": [{"name": "", "port": 8080}],
        "endpoints": [{"addresses": [address], "nodeName": "n1"}]})
}

/// Waits until this backend serves the Service; `None` waits until connections are rejected.
async fn wait_for_backend(backend: Option<&str>) {
    stdx::wait::until(&format!("{backend:?} serves the Service"), || async {
        let response = tokio::task::spawn_blocking(|| request("10.96.0.10:80")).await.unwrap();
        response.ok().map(|(name, _)| name).as_deref() == backend
    })
    .await;
}

#[test]
fn connections_follow_changes_of_services_and_slices() {
    in_namespace(|| {
        node_addresses();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (services, slices) = (Events::new(Vec::new()), Events::new(Vec::new()));
            send_event(&services, "ADDED", service(1));
            send_event(&services, "BOOKMARK", initial_end());
            send_event(&slices, "BOOKMARK", initial_end());
            let server = FakeApiServer { services: services.clone(), slices: slices.clone() };
            let shutdown = Shutdown::new();
            let client = Client::local(Arc::new(server), "proxy-test");
            let informers = Informers::new(client, shutdown.clone());
            let proxy = tokio::spawn(run(
                crate::tests::config(),
                informers,
                crate::HostPorts::default(),
                shutdown.clone(),
            ));
            wait_for_backend(None).await;
            send_event(&slices, "ADDED", slice(3, "10.244.0.1"));
            wait_for_backend(Some("one")).await;
            send_event(&slices, "MODIFIED", slice(4, "10.244.0.2"));
            wait_for_backend(Some("two")).await;
            shutdown.trigger();
            proxy.await.unwrap().unwrap();
            // The table outlives the proxy.
            wait_for_backend(Some("two")).await;
        });
    });
}

/// Runs a proxy while `scenario` runs. Without a backend for its Service, it gets no list.
async fn with_proxy(config: &Config, backend: Option<&str>, scenario: impl Future<Output = ()>) {
    let (services, slices) = (Events::new(Vec::new()), Events::new(Vec::new()));
    if let Some(backend) = backend {
        send_event(&services, "ADDED", service(1));
        send_event(&slices, "ADDED", slice(1, backend));
        send_event(&services, "BOOKMARK", initial_end());
        send_event(&slices, "BOOKMARK", initial_end());
    }
    let shutdown = Shutdown::new();
    let client = Client::local(Arc::new(FakeApiServer { services, slices }), "proxy-test");
    let informers = Informers::new(client, shutdown.clone());
    let proxy =
        tokio::spawn(run(config.clone(), informers, HostPorts::default(), shutdown.clone()));
    scenario.await;
    shutdown.trigger();
    proxy.await.unwrap().unwrap();
}

fn nft(command: &str) {
    assert!(std::process::Command::new("nft").arg(command).status().unwrap().success());
}

#[test]
fn removed_rules_come_back_also_after_a_restart_without_an_api_server() {
    in_namespace(|| {
        node_addresses();
        let dir = tempfile::tempdir().unwrap();
        let config =
            Config { state_file: Some(dir.path().join("rules")), ..crate::tests::config() };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(with_proxy(&config, Some("10.244.0.1"), wait_for_backend(Some("one"))));
        nft("flush ruleset");
        runtime.block_on(with_proxy(&config, None, async {
            wait_for_backend(Some("one")).await;
            // The table itself stays, so only a notification shows this.
            nft("flush table ip trireme-proxy");
            wait_for_backend(Some("one")).await;
        }));
        runtime.block_on(with_proxy(&config, Some("10.244.0.2"), wait_for_backend(Some("two"))));
    });
}

#[test]
fn the_proxys_own_commits_are_no_foreign_changes() {
    in_namespace(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            use crate::tests::{BOTH, apply, node, rules, web_service};
            let mut dataplane = node();
            let mut monitor = dataplane.monitor().unwrap();
            apply(&mut dataplane, "default/web", rules(web_service(), &BOTH));
            apply(&mut dataplane, "default/web", Rules::default());
            nft("add table ip other");
            assert_eq!(monitor.next().await, ForeignChange::Elsewhere);
        });
    });
}
