//! Tests with real connections through the table. The node, its endpoints and external clients are
//! network namespaces.
//!
//! Needs root; skipped without it.

mod families;
pub(crate) mod network;

use crate::dataplane::Dataplane;
use crate::plan::{self, Owner, Rules};
use crate::{Config, HostPort, HostPorts, cleanup, probe};
use k8s_openapi::api::{core::v1::Service, discovery::v1::EndpointSlice};
use serde_json::json;
use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

/// Runs the `ip` program.
pub(crate) fn ip(words: &str) {
    let done = Command::new("ip").args(words.split(' ')).output().unwrap();
    assert!(done.status.success(), "ip {words}: {}", String::from_utf8_lossy(&done.stderr));
}

/// Runs work on a thread in a new network namespace.
pub(crate) fn in_namespace(work: impl FnOnce() + Send) {
    requirements::require!(Root, Program("ip"), Program("nft"));
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
            ip("link set lo up");
            work();
        });
        thread.join().unwrap();
    });
}

/// Starts a TCP server that sends its name and the client's address.
pub(crate) fn backend(address: &str, name: &'static str) {
    let listener = TcpListener::bind(address).unwrap();
    std::thread::spawn(move || {
        while let Ok((mut stream, peer)) = listener.accept() {
            let _ = write!(stream, "{name} {}", peer.ip());
        }
    });
}

/// Connects and returns the server's name and the client's address.
pub(crate) fn request(address: &str) -> std::io::Result<(String, String)> {
    request_within(address, Duration::from_secs(2))
}

fn request_within(address: &str, timeout: Duration) -> std::io::Result<(String, String)> {
    let address: SocketAddr = address.parse().unwrap();
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let (name, peer) = text.split_once(' ').unwrap();
    Ok((name.to_owned(), peer.to_owned()))
}

/// Connects 40 times and counts the responses of each server.
fn count(address: &str) -> HashMap<String, u32> {
    let mut counts = HashMap::new();
    for _ in 0..40 {
        *counts.entry(request(address).unwrap().0).or_default() += 1;
    }
    counts
}

pub(crate) fn config() -> Config {
    let pods: ipnet::Ipv4Net = "10.244.0.0/16".parse().unwrap();
    let config = Config::new("n1", std::net::Ipv4Addr::new(10, 0, 0, 1), pods);
    Config { service_cidr: Some("10.96.0.0/16".parse().unwrap()), ..config }
}

/// Rules of a Service with these endpoints (address and node).
pub(crate) fn rules(spec: serde_json::Value, endpoints: &[(&str, &str)]) -> Rules {
    let service: Service = serde_json::from_value(json!({"metadata": {}, "spec": spec})).unwrap();
    let endpoints: Vec<_> =
        endpoints.iter().map(|(ip, node)| json!({"addresses": [ip], "nodeName": node})).collect();
    let slice: EndpointSlice = serde_json::from_value(json!({"metadata": {},
        "addressType": "IPv4", "endpoints": endpoints, "ports": [{"name": "", "port": 8080}]}))
    .unwrap();
    plan::service_rules(&service, &[Arc::new(slice)], plan::Place { node: "n1", zone: "" })
}

pub(crate) fn apply(dataplane: &mut Dataplane, service: &str, rules: Rules) {
    dataplane.apply(&BTreeMap::from([(Owner::Service(service.into()), rules)])).unwrap();
}

/// Creates a node with two endpoints.
pub(crate) fn node() -> Dataplane {
    node_addresses();
    Dataplane::open(config()).unwrap()
}

/// Addresses of the node, two endpoints, and a route for Services.
pub(crate) fn node_addresses() {
    ip("addr add 10.0.0.1/24 dev lo");
    for address in ["10.244.0.1", "10.244.0.2"] {
        ip(&format!("addr add {address}/32 dev lo"));
    }
    // An uplink, so that packets which are not redirected have a route.
    ip("link add wire type veth peer name client");
    ip("addr add 192.168.9.1/24 dev wire");
    ip("link set wire up");
    ip("link set client up");
    ip("route add 10.96.0.0/16 dev wire src 10.0.0.1");
    ip("route add 192.0.2.0/24 dev wire");
    backend("10.244.0.1:8080", "one");
    backend("10.244.0.2:8080", "two");
}

pub(crate) const BOTH: [(&str, &str); 2] = [("10.244.0.1", "n1"), ("10.244.0.2", "n2")];

pub(crate) fn web_service() -> serde_json::Value {
    json!({"clusterIP": "10.96.0.10", "ports": [{"port": 80}]})
}

fn error(address: &str) -> ErrorKind {
    request(address).unwrap_err().kind()
}

#[test]
fn connections_to_a_cluster_ip_are_balanced_over_its_endpoints() {
    in_namespace(|| {
        apply(&mut node(), "default/web", rules(web_service(), &BOTH));
        let counts = count("10.96.0.10:80");
        assert!(counts["one"] > 4 && counts["two"] > 4, "{counts:?}");
    });
}

#[test]
fn connections_follow_changes_of_the_endpoints() {
    in_namespace(|| {
        let mut dataplane = node();
        apply(&mut dataplane, "default/web", rules(web_service(), &BOTH));
        apply(&mut dataplane, "default/web", rules(web_service(), &BOTH[1..]));
        assert_eq!(count("10.96.0.10:80"), HashMap::from([("two".to_owned(), 40)]));
        apply(&mut dataplane, "default/web", rules(web_service(), &[]));
        assert_eq!(error("10.96.0.10:80"), ErrorKind::ConnectionRefused);
        apply(&mut dataplane, "default/web", rules(web_service(), &BOTH));
        assert_eq!(count("10.96.0.10:80").len(), 2);
    });
}

#[test]
fn other_ports_of_a_cluster_ip_are_rejected() {
    in_namespace(|| {
        apply(&mut node(), "default/web", rules(web_service(), &BOTH));
        assert_eq!(error("10.96.0.10:81"), ErrorKind::ConnectionRefused);
    });
}

#[test]
fn a_restarted_proxy_replaces_the_table() {
    in_namespace(|| {
        apply(&mut node(), "default/old", rules(web_service(), &BOTH));
        let mut restarted = Dataplane::open(config()).unwrap();
        let other = json!({"clusterIP": "10.96.0.11", "ports": [{"port": 80}]});
        apply(&mut restarted, "default/new", rules(other, &BOTH[..1]));
        assert_eq!(count("10.96.0.11:80"), HashMap::from([("one".to_owned(), 40)]));
        assert!(request("10.96.0.10:80").is_err());
    });
}

#[test]
fn a_deleted_service_has_no_rules() {
    in_namespace(|| {
        let mut dataplane = node();
        apply(&mut dataplane, "default/web", rules(web_service(), &BOTH));
        apply(&mut dataplane, "default/web", Rules::default());
        assert!(request("10.96.0.10:80").is_err());
    });
}

#[test]
fn the_audit_restores_a_deleted_table() {
    in_namespace(|| {
        let mut dataplane = node();
        apply(&mut dataplane, "default/web", rules(web_service(), &BOTH));
        cleanup(&config().table).unwrap();
        assert!(request("10.96.0.10:80").is_err());
        dataplane.audit().unwrap();
        assert_eq!(count("10.96.0.10:80").len(), 2);
    });
}

#[test]
fn a_change_of_a_deleted_table_fails_and_the_next_one_restores_it() {
    in_namespace(|| {
        let mut dataplane = node();
        apply(&mut dataplane, "default/web", rules(web_service(), &BOTH));
        cleanup(&config().table).unwrap();
        let other = json!({"clusterIP": "10.96.0.11", "ports": [{"port": 80}]});
        let owner = Owner::Service("default/other".into());
        let change = BTreeMap::from([(owner, rules(other, &BOTH))]);
        assert!(dataplane.apply(&change).is_err());
        dataplane.apply(&change).unwrap();
        assert_eq!((count("10.96.0.10:80").len(), count("10.96.0.11:80").len()), (2, 2));
    });
}

#[test]
fn session_affinity_keeps_the_endpoint_until_it_is_removed() {
    in_namespace(|| {
        let mut dataplane = node();
        let spec = json!({"clusterIP": "10.96.0.10", "sessionAffinity": "ClientIP",
            "ports": [{"port": 80}]});
        apply(&mut dataplane, "default/web", rules(spec.clone(), &BOTH));
        let first = count("10.96.0.10:80");
        assert_eq!(first.len(), 1, "{first:?}");
        let (removed, remaining) =
            if first.contains_key("one") { ("one", &BOTH[1..]) } else { ("two", &BOTH[..1]) };
        apply(&mut dataplane, "default/web", rules(spec.clone(), remaining));
        assert!(!count("10.96.0.10:80").contains_key(removed));
        // When both endpoints exist again, the client keeps the new one.
        apply(&mut dataplane, "default/web", rules(spec, &BOTH));
        let last = count("10.96.0.10:80");
        assert!(last.len() == 1 && !last.contains_key(removed), "{last:?}");
    });
}

/// Moves the other end of the uplink to a new namespace, with the address 192.168.9.2.
fn external_client() -> File {
    std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").unwrap();
    let namespace = new_namespace();
    ip(&format!("link set client netns {}", path_of(&namespace)));
    within(&namespace, || {
        ip("addr add 192.168.9.2/24 dev client");
        ip("link set client up");
        ip("route add default via 192.168.9.1");
    });
    namespace
}

fn node_port_service(external_traffic_policy: &str) -> serde_json::Value {
    json!({"type": "NodePort", "clusterIP": "10.96.0.10", "externalIPs": ["192.0.2.7"],
        "externalTrafficPolicy": external_traffic_policy,
        "ports": [{"port": 80, "nodePort": 30080}]})
}

#[test]
fn external_clients_reach_a_service_at_all_its_frontends() {
    in_namespace(|| {
        let mut dataplane = node();
        let client = external_client();
        apply(&mut dataplane, "default/web", rules(node_port_service("Cluster"), &BOTH));
        assert_eq!(count("10.0.0.1:30080").len(), 2, "from the node");
        for address in ["192.168.9.1:30080", "192.0.2.7:80", "10.96.0.10:80"] {
            assert_eq!(within(&client, || count(address)).len(), 2, "{address}");
        }
    });
}

#[test]
fn with_external_traffic_policy_local_the_endpoint_sees_the_clients_address() {
    in_namespace(|| {
        let mut dataplane = node();
        let client = external_client();
        apply(&mut dataplane, "default/web", rules(node_port_service("Local"), &BOTH));
        let counts = within(&client, || count("192.168.9.1:30080"));
        assert_eq!(counts, HashMap::from([("one".to_owned(), 40)]), "only the local endpoint");
        let (_, source) = within(&client, || request("192.168.9.1:30080")).unwrap();
        assert_eq!(source, "192.168.9.2");
        assert_eq!(count("10.0.0.1:30080").len(), 2, "internal clients use all endpoints");
    });
}

#[test]
fn frontends_of_a_service_without_endpoints_reject_connections() {
    in_namespace(|| {
        let mut dataplane = node();
        let client = external_client();
        apply(&mut dataplane, "default/web", rules(node_port_service("Cluster"), &[]));
        assert_eq!(error("10.0.0.1:30080"), ErrorKind::ConnectionRefused);
        for address in ["192.168.9.1:30080", "192.0.2.7:80"] {
            let error = within(&client, || error(address));
            assert_eq!(error, ErrorKind::ConnectionRefused, "{address}");
        }
    });
}

#[test]
fn host_ports_forward_to_their_pod() {
    in_namespace(|| {
        let mut dataplane = node();
        let ports = HostPorts::default();
        let port = |host_ip: &str, host_port: u16| HostPort {
            host_ip: host_ip.parse().unwrap(),
            protocol: "TCP".into(),
            host_port,
            pod_ip: "10.244.0.1".parse().unwrap(),
            container_port: 8080,
        };
        ports.set("uid-1", vec![port("0.0.0.0", 18080), port("10.0.0.1", 18081)]);
        let owner = Owner::Pod("uid-1".into());
        let update = |dataplane: &mut Dataplane| {
            let rules = ports.rules("uid-1");
            dataplane.apply(&BTreeMap::from([(owner.clone(), rules)])).unwrap();
        };
        update(&mut dataplane);
        let spec = json!({"clusterIP": "10.96.0.10", "ports": [{"port": 80}]});
        apply(&mut dataplane, "default/web", rules(spec, &BOTH[1..]));
        assert_eq!(request("10.0.0.1:18080").unwrap().0, "one");
        assert_eq!(request("192.168.9.1:18080").unwrap().0, "one");
        assert_eq!(request("10.0.0.1:18081").unwrap().0, "one");
        assert!(request("192.168.9.1:18081").is_err(), "open at one address only");
        assert_eq!(request("10.96.0.10:80").unwrap().0, "two");
        ports.set("uid-1", Vec::new());
        update(&mut dataplane);
        assert!(request("10.0.0.1:18080").is_err());
    });
}

#[test]
fn the_probe_succeeds_and_leaves_no_table() {
    in_namespace(|| {
        probe().unwrap();
        assert_eq!(network::nft("list tables"), "");
    });
}

#[test]
fn thousands_of_services_fit_into_one_transaction() {
    in_namespace(|| {
        let mut dataplane = Dataplane::open(config()).unwrap();
        let services = 3_000_u32;
        let all: BTreeMap<Owner, Rules> = (0..services)
            .map(|number| {
                let ip = std::net::Ipv4Addr::from(u32::from_be_bytes([10, 96, 0, 0]) + number);
                let spec = json!({"clusterIP": ip.to_string(), "ports": [{"port": 80}]});
                let endpoints: Vec<String> =
                    (0..5).map(|end| format!("10.244.{}.{end}", number % 250)).collect();
                let endpoints: Vec<_> = endpoints.iter().map(|ip| (ip.as_str(), "n2")).collect();
                (Owner::Service(format!("default/s{number}").into()), rules(spec, &endpoints))
            })
            .collect();
        dataplane.apply(&all).unwrap();
        let spec = json!({"clusterIP": "10.97.0.1", "ports": [{"port": 80}]});
        apply(&mut dataplane, "default/more", rules(spec, &BOTH));
        cleanup(&config().table).unwrap();
    });
}

/// Creates a network namespace that exists as long as the file is open.
fn new_namespace() -> File {
    let thread = std::thread::spawn(|| {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        File::open("/proc/thread-self/ns/net").unwrap()
    });
    thread.join().unwrap()
}

/// Path of a namespace for the `ip` program.
fn path_of(namespace: &File) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), namespace.as_raw_fd())
}

/// Creates a neighbour of the node, in a network namespace that exists as long as the returned file
/// is open.
fn neighbour(name: &str, address: &str) -> File {
    let namespace = new_namespace();
    let path = path_of(&namespace);
    ip(&format!("link add {name} type veth peer name eth0 netns {path}"));
    ip(&format!("link set {name} up"));
    ip(&format!("route add {address}/32 dev {name} src 10.0.0.1"));
    within(&namespace, || {
        ip("link set eth0 up");
        ip(&format!("addr add {address}/32 dev eth0"));
        ip("route add 10.0.0.1/32 dev eth0");
        ip("route add default via 10.0.0.1");
    });
    namespace
}

/// Runs work in a namespace.
fn within<T: Send>(namespace: &File, work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
            work()
        });
        thread.join().unwrap()
    })
}

#[test]
fn packets_of_pods_pass_a_firewall_that_drops_forwarded_packets() {
    for family in ["ip", "inet"] {
        in_namespace(|| {
            ip("addr add 10.0.0.1/24 dev lo");
            std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").unwrap();
            let pod = neighbour("pod", "10.244.0.9");
            let outside = neighbour("outside", "192.0.2.9");
            within(&outside, || backend("192.0.2.9:80", "outside"));
            let chain = "type filter hook forward priority 0; policy drop;";
            let rules = format!("table {family} filter {{ chain FORWARD {{ {chain} }}; }}");
            let done = Command::new("nft").arg(&rules).status().unwrap();
            assert!(done.success());
            let is_reachable = || within(&pod, || request("192.0.2.9:80").is_ok());
            assert!(!is_reachable(), "the firewall drops packets");

            let mut dataplane = Dataplane::open(config()).unwrap();
            dataplane.apply(&BTreeMap::new()).unwrap();
            assert!(is_reachable());
            // The rules are added only once, and removed with the table.
            dataplane.audit().unwrap();
            let rule_count = || network::nft("list ruleset").matches("trireme pods").count();
            assert_eq!(rule_count(), 2);
            cleanup(&config().table).unwrap();
            assert_eq!(rule_count(), 0);
        });
    }
}

#[test]
fn host_ports_on_loopback_are_open_to_the_node_alone() {
    in_namespace(|| {
        ip("addr add 10.0.0.1/24 dev lo");
        std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").unwrap();
        let (pod, outside) = (neighbour("pod", "10.244.0.9"), neighbour("outside", "192.0.2.9"));
        within(&pod, || backend("10.244.0.9:8080", "pod"));
        backend("127.0.0.1:2379", "node");
        let port = |(host_ip, protocol, host_port): (&str, &str, u16)| HostPort {
            host_ip: host_ip.parse().unwrap(),
            protocol: protocol.into(),
            host_port,
            pod_ip: "10.244.0.9".parse().unwrap(),
            container_port: 8080,
        };
        let ports = HostPorts::default();
        let all = [("0.0.0.0", "TCP", 80), ("127.0.0.1", "TCP", 81), ("0.0.0.0", "UDP", 53)];
        ports.set("u", all.map(port).into());
        let rules = BTreeMap::from([(Owner::Pod("u".into()), ports.rules("u"))]);
        Dataplane::open(config()).unwrap().apply(&rules).unwrap();
        for address in ["127.0.0.1:80", "127.0.0.1:81"] {
            assert_eq!(request(address).unwrap(), ("pod".into(), "10.0.0.1".into()));
        }
        assert_eq!(request("127.0.0.1:2379").unwrap(), ("node".into(), "127.0.0.1".into()));

        let bind = |address: &str| {
            let socket = std::net::UdpSocket::bind(address).unwrap();
            socket.set_read_timeout(Some(Duration::from_secs(30))).map(|()| socket).unwrap()
        };
        let (server, client) = (within(&pod, || bind("10.244.0.9:8080")), bind("127.0.0.1:0"));
        // The kernel verifies the checksums of datagrams that come in fragments.
        let mut data = [7; 4000];
        client.connect("127.0.0.1:53").and_then(|()| client.send(&data)).unwrap();
        let (_, peer) = server.recv_from(&mut data).unwrap();
        server.send_to(&data, peer).unwrap();
        assert_eq!(client.recv(&mut data).unwrap(), data.len());

        for (neighbour, address) in [(&outside, "127.0.0.1:81"), (&pod, "127.0.0.1:2379")] {
            within(neighbour, || {
                // Its own loopback interface is down, so it sends these packets to the node.
                std::fs::write("/proc/sys/net/ipv4/conf/eth0/route_localnet", "1").unwrap();
                assert_eq!(error(address), ErrorKind::TimedOut);
            });
        }
    });
}
