//! Rules of all kinds of Services.

use super::*;
use serde_json::json;

fn service(spec: serde_json::Value) -> Service {
    let object = json!({"metadata": {"name": "web", "namespace": "default"}, "spec": spec});
    serde_json::from_value(object).unwrap()
}

/// A slice with one port. Endpoints are given as (address, node, ready, serving, terminating).
fn slice(port: u16, ends: &[(&str, &str, bool, bool, bool)]) -> Arc<EndpointSlice> {
    let ends: Vec<_> = ends
        .iter()
        .map(|(ip, node, ready, serving, terminating)| {
            json!({"addresses": [ip], "nodeName": node, "conditions":
                {"ready": ready, "serving": serving, "terminating": terminating}})
        })
        .collect();
    let slice = json!({"metadata": {}, "addressType": "IPv4", "endpoints": ends,
        "ports": [{"name": "http", "port": port, "protocol": "TCP"}]});
    Arc::new(serde_json::from_value(slice).unwrap())
}

/// A node without a zone.
fn on(node: &str) -> Place<'_> {
    Place { node, zone: "" }
}

fn frontend(address: &str, port: u16) -> Frontend {
    Frontend { address: address.parse().unwrap(), protocol: Protocol::Tcp, port }
}

fn backend(address: &str, port: u16) -> Backend {
    Backend { address: address.parse().unwrap(), port }
}

fn group(local: bool) -> Group {
    Group { port: "http".into(), protocol: Protocol::Tcp, local }
}

const ALL_CLIENTS: Clients = Clients::All;
const READY: (bool, bool, bool) = (true, true, false);

fn endpoint<'a>(
    ip: &'a str,
    node: &'a str,
    state: (bool, bool, bool),
) -> (&'a str, &'a str, bool, bool, bool) {
    (ip, node, state.0, state.1, state.2)
}

#[test]
fn a_cluster_ip_uses_all_ready_endpoints() {
    let service = service(json!({"clusterIP": "10.96.0.10", "clusterIPs": ["10.96.0.10"],
        "ports": [{"name": "http", "port": 80}]}));
    let slices = [
        slice(
            8080,
            &[
                endpoint("10.244.0.1", "a", READY),
                endpoint("10.244.0.2", "b", (false, false, false)),
            ],
        ),
        slice(8081, &[endpoint("10.244.0.3", "b", READY)]),
    ];
    let rules = service_rules(&service, &slices, on("a"));
    let pick = Action::Balance(group(false), Masquerade::External);
    assert_eq!(
        rules.frontends,
        BTreeMap::from([((ALL_CLIENTS, frontend("10.96.0.10", 80)), pick)])
    );
    let backends = BTreeSet::from([backend("10.244.0.1", 8080), backend("10.244.0.3", 8081)]);
    assert_eq!(rules.groups, BTreeMap::from([(group(false), backends)]));
    assert_eq!(rules.local_endpoints, BTreeSet::from([IpAddr::from([10, 244, 0, 1])]));
    assert_eq!(rules.cluster_ips.len(), 1);
}

#[test]
fn connections_to_a_service_without_endpoints_are_rejected() {
    let service = service(json!({"type": "NodePort", "clusterIP": "10.96.0.10",
        "ports": [{"name": "http", "port": 80, "nodePort": 30080}]}));
    let rules = service_rules(&service, &[], on("a"));
    let frontends = [frontend("0.0.0.0", 30080), frontend("10.96.0.10", 80)];
    let all = frontends.map(|frontend| ((ALL_CLIENTS, frontend), Action::Reject));
    assert_eq!(rules.frontends, BTreeMap::from(all));
}

#[test]
fn terminating_endpoints_are_used_only_if_no_endpoint_is_ready() {
    let service =
        service(json!({"clusterIP": "10.96.0.10", "ports": [{"name": "http", "port": 80}]}));
    let terminating = endpoint("10.244.0.1", "a", (false, true, true));
    let only = service_rules(&service, &[slice(80, &[terminating])], on("a"));
    assert_eq!(only.groups[&group(false)], BTreeSet::from([backend("10.244.0.1", 80)]));
    let both = [slice(80, &[terminating, endpoint("10.244.0.2", "a", READY)])];
    let both = service_rules(&service, &both, on("a"));
    assert_eq!(both.groups[&group(false)], BTreeSet::from([backend("10.244.0.2", 80)]));
}

#[test]
fn internal_traffic_policy_local_uses_local_endpoints_or_drops() {
    let service = service(json!({"clusterIP": "10.96.0.10", "internalTrafficPolicy": "Local",
        "ports": [{"name": "http", "port": 80}]}));
    let slices =
        [slice(80, &[endpoint("10.244.0.1", "a", READY), endpoint("10.244.1.1", "b", READY)])];
    let key = (ALL_CLIENTS, frontend("10.96.0.10", 80));
    let here = service_rules(&service, &slices, on("a"));
    assert_eq!(here.frontends[&key], Action::Balance(group(true), Masquerade::External));
    assert_eq!(here.groups[&group(true)], BTreeSet::from([backend("10.244.0.1", 80)]));
    assert_eq!(service_rules(&service, &slices, on("c")).frontends[&key], Action::Drop);
}

#[test]
fn external_traffic_policy_local_applies_to_external_clients_only() {
    let service = service(json!({"type": "NodePort", "clusterIP": "10.96.0.10",
        "externalTrafficPolicy": "Local", "externalIPs": ["192.0.2.7"],
        "ports": [{"name": "http", "port": 80, "nodePort": 30080}]}));
    let slices =
        [slice(80, &[endpoint("10.244.0.1", "a", READY), endpoint("10.244.1.1", "b", READY)])];
    let rules = service_rules(&service, &slices, on("a"));
    for frontend in [frontend("0.0.0.0", 30080), frontend("192.0.2.7", 80)] {
        let external = Action::Balance(group(true), Masquerade::Never);
        assert_eq!(rules.frontends[&(ALL_CLIENTS, frontend)], external);
        let internal = Action::Balance(group(false), Masquerade::External);
        assert_eq!(rules.frontends[&(Clients::Internal, frontend)], internal);
    }
    let elsewhere = service_rules(&service, &slices, on("c"));
    assert_eq!(elsewhere.frontends[&(ALL_CLIENTS, frontend("0.0.0.0", 30080))], Action::Drop);
}

#[test]
fn load_balancer_addresses_are_frontends_unless_their_ip_mode_is_proxy() {
    let mut service = service(json!({"type": "LoadBalancer", "clusterIP": "10.96.0.10",
        "ports": [{"name": "http", "port": 80}]}));
    service.status = serde_json::from_value(json!({"loadBalancer": {"ingress": [
        {"ip": "192.0.2.1", "ipMode": "VIP"}, {"ip": "192.0.2.2", "ipMode": "Proxy"}]}}))
    .unwrap();
    let rules =
        service_rules(&service, &[slice(80, &[endpoint("10.244.0.1", "a", READY)])], on("a"));
    let always = Action::Balance(group(false), Masquerade::Always);
    assert_eq!(rules.frontends[&(ALL_CLIENTS, frontend("192.0.2.1", 80))], always);
    assert!(!rules.frontends.contains_key(&(ALL_CLIENTS, frontend("192.0.2.2", 80))));
}

#[test]
fn headless_external_name_and_other_proxies_services_have_no_rules() {
    let ports = json!([{"name": "http", "port": 80}]);
    let headless = service(json!({"clusterIP": "None", "clusterIPs": ["None"], "ports": ports}));
    assert_eq!(service_rules(&headless, &[], on("a")), Rules::default());
    let name = service(json!({"type": "ExternalName", "externalName": "x", "ports": ports}));
    assert_eq!(service_rules(&name, &[], on("a")), Rules::default());
    let mut foreign = service(json!({"clusterIP": "10.96.0.1", "ports": ports}));
    let label = (SERVICE_PROXY_NAME_LABEL.to_owned(), "other".to_owned());
    foreign.metadata.labels = Some(BTreeMap::from([label]));
    assert_eq!(service_rules(&foreign, &[], on("a")), Rules::default());
}

#[test]
fn session_affinity_has_a_timeout() {
    let spec = json!({"clusterIP": "10.96.0.1", "sessionAffinity": "ClientIP"});
    assert_eq!(service_rules(&service(spec), &[], on("a")).affinity, Some(10_800));
    let spec = json!({"clusterIP": "10.96.0.1", "sessionAffinity": "ClientIP",
        "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 60}}});
    assert_eq!(service_rules(&service(spec), &[], on("a")).affinity, Some(60));
}

#[test]
fn hints_select_the_endpoints_of_the_node_or_its_zone() {
    let service =
        service(json!({"clusterIP": "10.96.0.10", "ports": [{"name": "http", "port": 80}]}));
    let end = |ip: &str, node: &str, zone: &str, ready: bool| {
        json!({"addresses": [ip], "nodeName": node, "conditions": {"ready": ready},
            "hints": {"forNodes": [{"name": node}], "forZones": [{"name": zone}]}})
    };
    let used = |ends: &[serde_json::Value], node: &str, zone: &str| -> Vec<String> {
        let slice = json!({"metadata": {}, "addressType": "IPv4", "endpoints": ends,
            "ports": [{"name": "http", "port": 80, "protocol": "TCP"}]});
        let slices = [Arc::new(serde_json::from_value(slice).unwrap())];
        let rules = service_rules(&service, &slices, Place { node, zone });
        rules.groups[&group(false)].iter().map(|backend| backend.address.to_string()).collect()
    };
    let [first, second, third] = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
    let ends =
        [end(first, "a", "x", true), end(second, "b", "x", true), end(third, "c", "y", true)];
    assert_eq!(used(&ends, "a", "x"), [first]);
    assert_eq!(used(&ends, "d", "x"), [first, second]);
    assert_eq!(used(&ends, "d", "z"), [first, second, third], "no endpoint in its zone");
    let [_, others @ ..] = &ends;
    let failing = [&[end(first, "a", "x", false)][..], others].concat();
    assert_eq!(used(&failing, "a", "x"), [second], "the local endpoint is not ready");
    let without = json!({"addresses": ["10.0.0.4"], "nodeName": "d"});
    assert_eq!(used(&[&ends[..], &[without]].concat(), "a", "x").len(), 4, "one has no hints");
}

#[test]
fn a_load_balancer_that_lists_its_ports_has_no_others() {
    let mut service = service(json!({"type": "LoadBalancer", "clusterIP": "10.96.0.10",
        "ports": [{"port": 80}, {"port": 22}, {"port": 443}]}));
    service.status = serde_json::from_value(json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1",
        "ports": [{"port": 80, "protocol": "TCP"}, {"port": 443, "protocol": "TCP", "error": "InUse"}]}]}}))
    .unwrap();
    let rules = service_rules(&service, &[], on("a"));
    let has = |port| rules.frontends.contains_key(&(ALL_CLIENTS, frontend("192.0.2.1", port)));
    assert_eq!([80, 22, 443].map(has), [true, false, false]);
}

#[test]
fn the_health_check_counts_ready_endpoints_of_the_node() {
    let service = service(json!({"clusterIP": "10.96.0.10", "healthCheckNodePort": 30000}));
    let ends = [
        endpoint("10.244.0.1", "a", READY),
        endpoint("10.244.0.2", "a", (false, true, true)),
        endpoint("10.244.1.1", "b", READY),
    ];
    let rules = service_rules(&service, &[slice(80, &ends), slice(81, &ends)], on("a"));
    assert_eq!(rules.health_check, Some(HealthCheck { port: 30000, local_endpoints: 1 }));
}
