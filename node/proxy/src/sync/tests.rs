//! The main loop with a simulated API server and real connections.

use super::*;
use crate::tests::{backend, in_namespace, ip, network::nft, node_addresses, request};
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

/// An API server with watches by resource, whose events are written by the test.
struct FakeApiServer(BTreeMap<&'static str, Events>);

#[async_trait]
impl Transport for FakeApiServer {
    async fn send(
        &self,
        request: http::Request<Bytes>,
    ) -> Result<http::Response<Body>, client::Error> {
        let resource = request.uri().path().rsplit('/').next().unwrap();
        let lines = self.0.get(resource).ok_or(client::Error::Unreachable(None))?;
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
            let server = FakeApiServer(
                [("services", services.clone()), ("endpointslices", slices.clone())].into(),
            );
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
    with_watches(config, &[("services", &services), ("endpointslices", &slices)], scenario).await;
}

async fn with_watches(
    config: &Config,
    watches: &[(&'static str, &Events)],
    scenario: impl Future<Output = ()>,
) {
    let server = FakeApiServer(watches.iter().map(|one| (one.0, one.1.clone())).collect());
    let shutdown = Shutdown::new();
    let client = Client::local(Arc::new(server), "proxy-test");
    let informers = Informers::new(client, shutdown.clone());
    let proxy =
        tokio::spawn(run(config.clone(), informers, HostPorts::default(), shutdown.clone()));
    scenario.await;
    shutdown.trigger();
    proxy.await.unwrap().unwrap();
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

/// Runs a scenario on a node with both families and a file for its rules.
fn on_dual_stack_node(scenario: impl AsyncFnOnce(Config) + Send) {
    in_namespace(|| {
        node_addresses();
        ip("addr add fd00:244::1/128 dev lo nodad");
        ip("route add fd00:96::/64 dev lo");
        backend("[fd00:244::1]:8080", "six");
        let dir = tempfile::tempdir().unwrap();
        let config = Config {
            cluster_cidr: "10.244.0.0/16,fd00:244::/56".parse().unwrap(),
            state_file: Some(dir.path().join("rules")),
            healthz_address: "0.0.0.0:10256".parse().ok(),
            metrics_address: "127.0.0.1:10249".parse().ok(),
            ..crate::tests::config()
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(scenario(config));
    });
}

/// A watch with these initial objects.
fn listed(objects: &[Value]) -> Events {
    let events = Events::new(Vec::new());
    objects.iter().for_each(|object| send_event(&events, "ADDED", object.clone()));
    send_event(&events, "BOOKMARK", initial_end());
    events
}

/// Waits until the response to a GET, or its error, contains all these texts.
async fn wait_for_http(address: &str, path: &str, texts: &[&str]) {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let get = || async {
        let (mut stream, mut text) =
            (tokio::net::TcpStream::connect(address).await?, String::new());
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await?;
        stream.read_to_string(&mut text).await.map(|_| text)
    };
    stdx::wait::until(&format!("{address}{path} has {texts:?}"), || async {
        let response = get().await.unwrap_or_else(|error| error.to_string());
        texts.iter().all(|text| response.contains(text))
    })
    .await;
}

#[test]
fn a_dual_stack_service_and_its_health_check_work_also_from_saved_rules() {
    on_dual_stack_node(async |config| {
        let (mut web, mut six) = (service(1), slice(3, "fd00:244::1"));
        web["spec"]["clusterIPs"] = json!(["10.96.0.10", "fd00:96::a"]);
        web["spec"]["healthCheckNodePort"] = json!(30000);
        (six["addressType"], six["metadata"]["name"]) = (json!("IPv6"), json!("web-6"));
        let (services, slices) = (listed(&[web]), listed(&[]));
        let works = || async {
            wait_for_backend(Some("one")).await;
            for address in ["10.0.0.1:30000", "[::1]:30000"] {
                wait_for_http(address, "/healthz", &["200 OK", "weight: 1", r#""name": "web""#])
                    .await;
            }
            assert_eq!(request("[fd00:96::a]:80").unwrap().0, "six");
        };
        let watches = [("services", &services), ("endpointslices", &slices)];
        with_watches(&config, &watches, async {
            wait_for_http("10.0.0.1:30000", "/", &["503 Service", r#""localEndpoints": 0"#]).await;
            send_event(&slices, "ADDED", six);
            send_event(&slices, "ADDED", slice(4, "10.244.0.1"));
            works().await;
        })
        .await;
        nft("flush ruleset");
        with_watches(&config, &[], works()).await;
        with_watches(&config, &watches, async {
            works().await;
            send_event(&services, "MODIFIED", service(5));
            wait_for_http("10.0.0.1:30000", "/", &["refused"]).await;
        })
        .await;
    });
}

#[test]
fn the_proxy_is_healthy_from_its_first_rules_until_its_node_is_to_be_deleted() {
    on_dual_stack_node(async |config| {
        let (services, slices, nodes) = (Events::new(Vec::new()), listed(&[]), listed(&[]));
        let watches = [("services", &services), ("endpointslices", &slices), ("nodes", &nodes)];
        with_watches(&config, &watches, async {
            wait_for_http("10.0.0.1:10256", "/healthz", &["503 Service"]).await;
            send_event(&services, "BOOKMARK", initial_end());
            wait_for_http("[::1]:10256", "/healthz", &["200 OK", "lastUpdated"]).await;
            wait_for_http("127.0.0.1:10249", "/metrics", &["rules_duration_seconds_count"]).await;
            let node = json!({"metadata": {"name": "n1", "resourceVersion": "3"}, "spec":
                {"taints": [{"key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule"}]}});
            send_event(&nodes, "ADDED", node);
            wait_for_http("10.0.0.1:10256", "/healthz", &["503 Service"]).await;
            wait_for_http("10.0.0.1:10256", "/livez", &["200 OK"]).await;
        })
        .await;
    });
}

#[test]
fn the_rules_follow_service_cidr_objects() {
    on_dual_stack_node(async |config| {
        let (none, ranges) = (listed(&[]), listed(&[]));
        let watches = [("services", &none), ("endpointslices", &none), ("servicecidrs", &ranges)];
        let is_dropped = || {
            std::net::UdpSocket::bind("10.0.0.1:0").unwrap().send_to(b"?", "192.0.2.1:9").is_err()
        };
        with_watches(&config, &watches, async {
            for (event, version) in [("ADDED", "3"), ("DELETED", "4")] {
                let range = json!({"metadata": {"name": "more", "resourceVersion": version},
                    "spec": {"cidrs": ["192.0.2.0/24"]}});
                send_event(&ranges, event, range);
                stdx::wait::wait_until(event, || is_dropped() == (event == "ADDED")).await;
            }
        })
        .await;
    });
}

#[test]
fn rules_that_an_older_version_has_saved_are_loaded() {
    on_dual_stack_node(async |config| {
        let group = json!({"port": "", "protocol": "Tcp", "local": false});
        let frontend = json!({"address": "10.96.0.10", "protocol": "Tcp", "port": 80});
        let saved = json!([[{"Service": "default/web"}, {
            "frontends": [[["All", frontend], {"Balance": [group, "External"]}]],
            "groups": [[group, [{"address": "10.244.0.2", "port": 8080}]]],
            "affinity": null, "local_endpoints": [], "cluster_ips": ["10.96.0.10"]}]]);
        std::fs::write(config.state_file.as_ref().unwrap(), saved.to_string()).unwrap();
        with_watches(&config, &[], wait_for_backend(Some("two"))).await;
    });
}

#[test]
fn a_proxy_without_services_removes_their_rules_and_keeps_masquerading() {
    on_dual_stack_node(async |config| {
        with_proxy(&config, Some("10.244.0.1"), wait_for_backend(Some("one"))).await;
        let removed = stdx::wait::wait_until("no rules", || {
            std::net::UdpSocket::bind("10.0.0.1:0").unwrap().send_to(b"?", "10.96.0.10:9").is_ok()
        });
        with_proxy(&Config { services: false, ..config }, Some("10.244.0.1"), removed).await;
        assert!(nft("list ruleset").contains("ip daddr != 10.244.0.0/16 masquerade"));
    });
}

#[test]
fn flows_of_released_addresses_are_deleted_although_the_commit_fails() {
    in_namespace(|| {
        use crate::tests::{BOTH, apply, node, rules, web_service};
        let mut dataplane = node();
        apply(&mut dataplane, "default/web", rules(web_service(), &BOTH));
        std::net::UdpSocket::bind("10.244.0.1:0").unwrap().send_to(b"?", "10.244.0.2:9").unwrap();
        nft("flush ruleset");
        let mut netfilter = nftables::Netfilter::open().unwrap();
        let mut flows = || netfilter.flows(stdx::IpFamily::V4, nftables::Flows::All).unwrap().len();
        assert_eq!(flows(), 1);
        let work = Work {
            rules: Arc::new([(Owner::Service("default/web".into()), Rules::default())].into()),
            is_changed: true,
            released: [IpAddr::from([10, 244, 0, 1])].into(),
            is_audit_due: false,
        };
        work.run(&mut dataplane).unwrap_err();
        assert_eq!(flows(), 0);
    });
}
