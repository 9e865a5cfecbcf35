//! Graphs of known flows and Pods.

use super::end::{Key, Level};
use super::filter::Filter;
use super::graph::{self, Graph, MAX_DETAILS, MAX_LINKED_VERTICES, MAX_LINKS, MAX_QUIET_VERTICES};
use super::pod::{Health, Pod};
use flows_api::{Denial, Direction, Edge, Flow, Peer, PeerKind, Traffic, Verdict, Workload};
use serde_json::{Value, json};
use std::sync::Arc;

/// Replica of a Deployment in the namespace `shop`, on the node with the same number.
fn peer(app: &str, replica: usize) -> Peer {
    Peer {
        kind: PeerKind::Pod,
        namespace: Some("shop".into()),
        pod: Some(format!("{app}-{replica}")),
        workload: Some(Workload { kind: "Deployment".into(), name: app.into() }),
        container: Some("main".into()),
        process: Some(format!("{app}d")),
        node: Some(format!("n{replica}")),
        ..Peer::default()
    }
}

fn pod_with(app: &str, replica: usize, status: &Value) -> Arc<Pod> {
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": format!("{app}-abc"),
        "controller": true});
    let pod = json!({
        "metadata": {"namespace": "shop", "name": format!("{app}-{replica}"),
            "labels": {"pod-template-hash": "abc"}, "ownerReferences": [owner]},
        "spec": {"nodeName": format!("n{replica}"), "containers": [{"name": "main"}],
            "initContainers": [{"name": "setup"}, {"name": "proxy", "restartPolicy": "Always"}]},
        "status": status});
    Arc::new(serde_json::from_slice(pod.to_string().as_bytes()).unwrap())
}

fn pod(app: &str, replica: usize) -> Arc<Pod> {
    pod_with(app, replica, &json!({"conditions": [{"type": "Ready", "status": "True"}]}))
}

fn crashing(app: &str, replica: usize) -> Arc<Pod> {
    let main = json!({"name": "main", "state": {"waiting": {"reason": "CrashLoopBackOff"}}});
    let proxy = json!({"name": "proxy", "ready": true, "state": {"running": {}}});
    pod_with(app, replica, &json!({"containerStatuses": [main], "initContainerStatuses": [proxy]}))
}

fn flow(source: Peer, destination: Peer, port: u16) -> Flow {
    Flow {
        edge: Edge { source, destination, port: Some(port), ..Edge::default() },
        traffic: Traffic { connections_per_second: 1.0, ..Traffic::default() },
    }
}

fn denied(mut flow: Flow, direction: Direction) -> Flow {
    flow.edge.verdict = Verdict::Denied;
    flow.edge.denial = Some(Denial { direction, policies: vec!["closed".into()] });
    flow
}

fn filtered(flows: &[Flow], pods: &[Arc<Pod>], level: Level, filter: &Filter) -> Graph {
    graph::build(&Vec::from_iter(flows), pods, level, filter, &Graph::default())
}

fn build(flows: &[Flow], pods: &[Arc<Pod>], level: Level) -> Graph {
    filtered(flows, pods, level, &Filter::default())
}

fn vertices(graph: &Graph) -> Vec<&str> {
    graph.vertices.iter().map(|vertex| vertex.id.as_str()).collect()
}

fn links(graph: &Graph) -> Vec<&str> {
    graph.links.iter().map(|link| link.id.trim_end_matches(">Allowed")).collect()
}

#[test]
fn each_level_groups_the_ends() {
    let flows = [flow(peer("web", 1), peer("db", 2), 80)];
    for (level, expected) in [
        (Level::Namespace, "namespace/shop>namespace/shop"),
        (Level::Workload, "workload/shop/Deployment/web>workload/shop/Deployment/db"),
        (Level::Pod, "pod/shop/web-1>pod/shop/db-2"),
        (Level::Container, "container/shop/web-1/main>container/shop/db-2/main"),
        (Level::Process, "process/shop/web-1/main/webd>process/shop/db-2/main/dbd"),
        (Level::Host, "host/n1>host/n2"),
    ] {
        assert_eq!(links(&build(&flows, &[], level)), [expected]);
    }
}

#[test]
fn rates_are_summed_by_link_and_by_port() {
    let flows =
        [(1, 443), (1, 80), (2, 80)].map(|(n, port)| flow(peer("web", n), peer("db", 1), port));
    let link = &build(&flows, &[], Level::Workload).links[0];
    assert_eq!(link.traffic.connections_per_second, 3.0);
    let ports = link.ports.iter().map(|it| (it.port, it.traffic.connections_per_second));
    assert_eq!(Vec::from_iter(ports), [(Some(80), 2.0), (Some(443), 1.0)]);
}

#[test]
fn ports_beyond_the_limit_count_in_the_total() {
    let flows = Vec::from_iter((100..200).map(|port| flow(peer("web", 1), peer("db", 1), port)));
    let link = &build(&flows, &[], Level::Pod).links[0];
    assert_eq!((link.ports.len(), link.omitted_ports), (MAX_DETAILS, 100 - MAX_DETAILS));
    assert_eq!(link.traffic.connections_per_second, 100.0);
}

#[test]
fn denied_flows_have_their_own_link_with_the_policy_of_the_isolated_pod() {
    let allowed =
        flow(peer("web", 1), Peer { namespace: Some("data".into()), ..peer("db", 1) }, 80);
    for (direction, namespace) in [(Direction::Ingress, "data"), (Direction::Egress, "shop")] {
        let graph = build(&[allowed.clone(), denied(allowed.clone(), direction)], &[], Level::Pod);
        assert!(graph.links[0].policies.is_empty());
        let policy = &graph.links[1].policies[0];
        assert_eq!([&policy.namespace, &policy.name], [namespace, "closed"]);
    }
}

#[test]
fn a_workload_has_the_worst_health_of_its_running_pods() {
    let ended = |app| pod_with(app, 3, &json!({"phase": "Failed"}));
    let pods = [pod("web", 1), crashing("web", 2), ended("web"), ended("old")];
    let graph = build(&[], &pods, Level::Workload);
    assert_eq!(vertices(&graph), ["workload/shop/Deployment/web"]);
    let web = &graph.vertices[0];
    assert_eq!((web.health, web.ready, web.members), (Some(Health::Failing), 1, 2));
}

#[test]
fn containers_and_sidecars_have_their_own_health() {
    let graph = build(&[], &[crashing("web", 1)], Level::Container);
    assert_eq!(vertices(&graph), ["container/shop/web-1/main", "container/shop/web-1/proxy"]);
    let health = graph.vertices.iter().filter_map(|vertex| vertex.health);
    assert_eq!(Vec::from_iter(health), [Health::Failing, Health::Ready]);
}

#[test]
fn outside_addresses_are_one_vertex_among_workloads() {
    let outside =
        |kind, address: &str| Peer { kind, address: address.parse().ok(), ..Peer::default() };
    let peers = [
        (PeerKind::External, "192.0.2.1"),
        (PeerKind::External, "192.0.2.2"),
        (PeerKind::Hidden, ""),
    ];
    let flows = peers.map(|(kind, address)| flow(outside(kind, address), peer("web", 1), 80));
    assert_eq!(vertices(&build(&flows, &[], Level::Workload))[1..], ["external", "hidden"]);
    let expected = ["external/192.0.2.1", "external/192.0.2.2", "hidden"];
    assert_eq!(vertices(&build(&flows, &[], Level::Pod))[1..], expected);
}

#[test]
fn masters_are_not_part_of_the_outside() {
    let flows = [("192.0.2.1", true), ("192.0.2.2", false)].map(|(address, master)| {
        let (kind, address) = (PeerKind::External, address.parse().ok());
        flow(peer("web", 1), Peer { kind, address, master, ..Peer::default() }, 6443)
    });
    assert_eq!(vertices(&build(&flows, &[], Level::Workload))[1..], ["master", "external"]);
    let focused = Filter { focus: Key::parse_group("master"), ..Filter::default() };
    assert_eq!(vertices(&filtered(&flows, &[], Level::Pod, &focused))[1..], ["master/192.0.2.1"]);
}

#[test]
fn system_traffic_is_hidden_unless_denied_or_asked_for() {
    let system = |app| Peer { namespace: Some("kube-system".into()), ..peer(app, 1) };
    let host = Peer { kind: PeerKind::Host, node: Some("n1".into()), ..Peer::default() };
    let flows = [
        flow(peer("web", 1), system("dns"), 53),
        flow(host.clone(), peer("web", 1), 80),
        flow(system("metrics"), host, 10250),
        flow(system("ingress"), peer("web", 1), 80),
        denied(flow(peer("db", 1), system("dns"), 53), Direction::Egress),
    ];
    let expected =
        ["pod/kube-system/ingress-1>pod/shop/web-1", "pod/shop/db-1>pod/kube-system/dns-1>Denied"];
    assert_eq!(links(&build(&flows, &[], Level::Pod)), expected);
    let all = Filter { shows_system: true, ..Filter::default() };
    assert_eq!(filtered(&flows, &[], Level::Pod, &all).links.len(), flows.len());
}

#[test]
fn a_focus_shows_its_parts_and_their_peers() {
    let flows = [flow(peer("web", 1), peer("api", 1), 80), flow(peer("api", 1), peer("db", 1), 80)];
    let pods = [pod("web", 1), pod("web", 2), pod("api", 1), pod("db", 1)];
    let focus = Key::parse_group("workload/shop/Deployment/web");
    let graph = filtered(&flows, &pods, Level::Pod, &Filter { focus, ..Filter::default() });
    assert_eq!(vertices(&graph), ["pod/shop/api-1", "pod/shop/web-1", "pod/shop/web-2"]);
    assert_eq!(Vec::from_iter(graph.vertices.iter().map(|it| it.is_match)), [false, true, true]);
}

#[test]
fn the_limit_keeps_unhealthy_pods_and_a_search_finds_the_others() {
    let pods = Vec::from_iter((0..999).map(|n| pod("web", n)).chain([crashing("zoo", 1)]));
    let graph = build(&[], &pods, Level::Pod);
    assert_eq!(graph.omitted_vertices, 1000 - MAX_QUIET_VERTICES);
    assert!(vertices(&graph).contains(&"pod/shop/zoo-1"));
    assert!(!vertices(&graph).contains(&"pod/shop/web-998"));
    let search = Filter { search: "shop web-998", ..Filter::default() };
    assert_eq!(vertices(&filtered(&[], &pods, Level::Pod, &search)), ["pod/shop/web-998"]);
}

#[test]
fn the_limit_keeps_denied_and_busy_links() {
    let mut flows = Vec::from_iter((0..1000).map(|n| flow(peer("a", n), peer("b", n), 80)));
    flows[998].traffic.open = 5;
    flows[999] = denied(flows[999].clone(), Direction::Ingress);
    let graph = build(&flows, &[], Level::Pod);
    assert_eq!(graph.omitted_vertices, 2000 - MAX_LINKED_VERTICES);
    let last = ["pod/shop/a-998>pod/shop/b-998", "pod/shop/a-999>pod/shop/b-999>Denied"];
    assert!(links(&graph).ends_with(&last));
}

#[test]
fn links_at_the_limit_stay_when_rates_change() {
    let mut flows =
        Vec::from_iter((0..900).map(|n| flow(peer("a", n / 30), peer("b", n % 30), 80)));
    let first = build(&flows, &[], Level::Pod);
    assert_eq!(first.omitted_links, 900 - MAX_LINKS);
    flows[899].traffic.open = 5;
    assert_ne!(links(&build(&flows, &[], Level::Pod)), links(&first));
    let next = graph::build(&Vec::from_iter(&flows), &[], Level::Pod, &Filter::default(), &first);
    assert_eq!(links(&next), links(&first));
}
