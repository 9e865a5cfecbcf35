//! Scenarios with routed packets, each in IPv4 and in IPv6.

use super::network::{
    BALANCER, CLUSTER_IP, EXTERNAL_IP, Host, NODE, ONE, OUTSIDE, TWO, in_each_family, nft,
};
use super::{apply, ip, request_within};
use crate::plan::{Owner, Rules};
use nftables::{Flows, Netfilter};
use serde_json::json;
use std::io::ErrorKind::{ConnectionRefused, PermissionDenied, TimedOut};
use std::net::UdpSocket;
use std::time::Duration;

const FRONTENDS: [(Host, u16); 4] =
    [(CLUSTER_IP, 80), (EXTERNAL_IP, 80), (BALANCER, 80), (NODE, 30080)];

/// Name of the server at the other end of a flow.
fn server_of(flow: &UdpSocket) -> String {
    let mut name = [0; 16];
    let mut exchange = || flow.send(b"?").and_then(|_| flow.recv(&mut name));
    // The socket may report the ICMP error of an earlier datagram.
    let length = exchange().or_else(|_| exchange()).unwrap();
    String::from_utf8_lossy(&name[..length]).into_owned()
}

#[test]
fn clients_are_masqueraded_only_where_responses_need_it() {
    in_each_family(|net| {
        let mut proxy = net.proxy();
        apply(&mut proxy, "d/web", net.service(json!({}), &[ONE]));
        proxy.apply(&[net.host_port(ONE)].into()).unwrap();
        let source = |from, to, port| net.request(from, to, port).unwrap().1;
        for (to, port) in FRONTENDS {
            assert_eq!([OUTSIDE, NODE, ONE].map(|from| source(from, to, port)), [net.ip(NODE); 3]);
        }
        assert_eq!(source(TWO, CLUSTER_IP, 80), net.ip(TWO));
        assert_eq!(source(OUTSIDE, NODE, 81), net.ip(OUTSIDE));
        assert_eq!(source(TWO, OUTSIDE, 8080), net.ip(NODE));
        apply(&mut proxy, "d/web", net.service(json!({"externalTrafficPolicy": "Local"}), &[ONE]));
        assert_eq!(source(OUTSIDE, BALANCER, 80), net.ip(OUTSIDE));
        apply(&mut proxy, "d/web", net.service(json!({}), &[]));
        for (to, port) in FRONTENDS {
            assert_eq!(net.request(OUTSIDE, to, port).unwrap_err().kind(), ConnectionRefused);
        }
    });
}

#[test]
fn udp_flows_find_the_first_pod_and_follow_its_replacement_on_every_path() {
    in_each_family(|net| {
        let mut proxy = net.proxy();
        let paths = FRONTENDS.into_iter().chain([(NODE, 81)]);
        let flows = paths
            .flat_map(|(to, port)| [OUTSIDE, NODE, TWO].map(|from| net.udp_flow(from, to, port)));
        let flows: Vec<_> = flows.collect();
        flows.iter().for_each(|flow| _ = flow.send(b"early").unwrap());
        // These follow the datagrams, which are tracked by then.
        for from in [OUTSIDE, TWO] {
            assert_eq!(server_of(&net.udp_flow(from, ONE, 8080)), "one");
        }
        for (policy, old, new, name) in
            [("Cluster", TWO, ONE, "one"), ("Local", ONE, TWO, "two"), ("Local", TWO, ONE, "one")]
        {
            apply(
                &mut proxy,
                "d/web",
                net.service(json!({"externalTrafficPolicy": policy}), &[new]),
            );
            proxy.apply(&[net.host_port(new)].into()).unwrap();
            proxy.apply(&[(net.host_port(old).0, Rules::default())].into()).unwrap();
            flows.iter().for_each(|flow| assert_eq!(server_of(flow), name, "{flow:?}"));
        }
    });
}

#[test]
fn the_next_pod_with_an_address_inherits_no_flows_and_still_gets_those_of_its_service() {
    in_each_family(|net| {
        let mut proxy = net.proxy();
        apply(&mut proxy, "d/web", net.service(json!({}), &[ONE]));
        let flows = [(OUTSIDE, BALANCER, 80), (ONE, OUTSIDE, 8080), (TWO, OUTSIDE, 8080)];
        let flows = flows.map(|(from, to, port)| net.udp_flow(from, to, port));
        assert_eq!(flows.each_ref().map(server_of), ["one", "outside", "outside"]);
        let pods = crate::HostPorts::default();
        pods.set_addresses("one", &[net.ip(ONE)]);
        pods.set_addresses("two", &[net.ip(TWO)]);
        pods.set_addresses("one", &[]);
        proxy.delete_stale_flows(&pods.changes.released.lock());
        let left = Netfilter::open().unwrap().flows(net.family, Flows::All).unwrap();
        assert_eq!(Vec::from_iter(left.iter().map(|flow| flow.source.0)), [net.ip(TWO)]);
        assert_eq!(server_of(&flows[0]), "one");
    });
}

#[test]
fn source_ranges_restrict_the_load_balancers_address_alone() {
    in_each_family(|net| {
        let mut proxy = net.proxy();
        for (allowed, denied) in [(OUTSIDE, TWO), (TWO, NODE), (NODE, OUTSIDE)] {
            let spec = json!({"loadBalancerSourceRanges": [format!(" {}", net.range(allowed))]});
            apply(&mut proxy, "d/web", net.service(spec, &[ONE]));
            net.request(allowed, BALANCER, 80).unwrap();
            net.request(denied, EXTERNAL_IP, 80).unwrap();
            let attempt = || request_within(&net.at(BALANCER, 80), Duration::from_millis(200));
            assert_eq!(net.on(denied, attempt).unwrap_err().kind(), TimedOut);
        }
        apply(&mut proxy, "d/web", net.service(json!({}), &[ONE]));
        net.request(OUTSIDE, BALANCER, 80).unwrap();
    });
}

#[test]
fn session_affinity_spans_the_frontends_of_a_service() {
    in_each_family(|net| {
        apply(
            &mut net.proxy(),
            "d/web",
            net.service(json!({"sessionAffinity": "ClientIP"}), &[ONE, TWO]),
        );
        let first = net.request(OUTSIDE, BALANCER, 80).unwrap();
        for (to, port) in FRONTENDS.repeat(5) {
            assert_eq!(net.request(OUTSIDE, to, port).unwrap(), first);
        }
    });
}

#[test]
fn node_port_addresses_limit_node_ports_but_not_host_ports() {
    in_each_family(|mut net| {
        let other = (1, 1);
        net.add_address(other, "lo");
        net.config.node_port_addresses = vec![net.range(NODE)];
        let mut proxy = net.proxy();
        apply(&mut proxy, "d/web", net.service(json!({}), &[ONE]));
        proxy.apply(&[net.host_port(ONE)].into()).unwrap();
        net.request(OUTSIDE, NODE, 30080).unwrap();
        net.request(OUTSIDE, other, 81).unwrap();
        assert_eq!(net.request(OUTSIDE, other, 30080).unwrap_err().kind(), ConnectionRefused);
    });
}

#[test]
fn unassigned_addresses_of_service_cidrs_are_dropped_unless_the_node_or_pods_use_the_range() {
    in_each_family(|net| {
        let mut proxy = net.proxy();
        let send = |to| net.udp_flow(NODE, to, 9).send(b"?").map_err(|error| error.kind());
        let hosts = [CLUSTER_IP, NODE, ONE];
        let service_ranges = hosts.map(|host| net.range(host)).into();
        proxy
            .apply(&[(Owner::ServiceCidrs, Rules { service_ranges, ..Rules::default() })].into())
            .unwrap();
        assert_eq!(hosts.map(send), [Err(PermissionDenied), Ok(1), Ok(1)]);
        proxy.apply(&[(Owner::ServiceCidrs, Rules::default())].into()).unwrap();
        assert_eq!(send(CLUSTER_IP), Ok(1));
    });
}

#[test]
fn pods_on_a_foreign_bridge_with_an_unknown_range_reach_services_with_their_own_address() {
    in_each_family(|mut net| {
        let (client, server) = ((88, 1), (88, 2));
        ip("link add cni0 up type bridge mcast_snooping 0");
        for (name, host) in [("client", client), ("server", server)] {
            net.add_host(name, host);
            ip(&format!("link set {name} master cni0"));
            net.on(host, || ip(&format!("route add {} dev eth0", net.range(host))));
        }
        net.route("cni0", &[client, server]);
        for tables in ["iptables", "ip6tables"] {
            std::fs::write(format!("/proc/sys/net/bridge/bridge-nf-call-{tables}"), "1").unwrap();
        }
        net.config.pod_network = false;
        let mut proxy = net.proxy();
        apply(&mut proxy, "d/web", net.service(json!({}), &[server]));
        let pod = Rules { foreign_pods: [net.ip(client)].into(), ..Rules::default() };
        proxy.apply(&[(Owner::Pod("client".into()), pod)].into()).unwrap();
        assert_eq!(net.request(client, CLUSTER_IP, 80).unwrap(), ("server".into(), net.ip(client)));
        assert_eq!(net.request(OUTSIDE, NODE, 30080).unwrap().0, "server");
        assert_eq!(net.request(ONE, OUTSIDE, 8080).unwrap().1, net.ip(ONE), "left to the network");
    });
}

#[test]
fn pods_pass_a_firewall_that_ends_in_a_reject_but_not_its_earlier_rules() {
    in_each_family(|net| {
        // The second has the form of firewalld's.
        for end in ["counter reject", "jump zones; reject"] {
            nft(&format!(
                "flush ruleset; table inet wall {{ chain public {{ log reject; }}; \
                 chain allowed {{ iifname != two return; reject; }}; \
                 chain zones {{ iifname one goto public; goto public; }}; chain forward {{ \
                 type filter hook forward priority 10; jump allowed; {end}; }}; }}"
            ));
            let before = nft("list ruleset");
            assert_eq!(net.request(ONE, OUTSIDE, 8080).unwrap_err().kind(), ConnectionRefused);
            net.proxy().audit().unwrap();
            net.request(ONE, OUTSIDE, 8080).unwrap();
            assert_eq!(net.request(TWO, OUTSIDE, 8080).unwrap_err().kind(), ConnectionRefused);
            assert_eq!(nft("list table inet wall").matches("trireme pods").count(), 2);
            crate::cleanup(crate::TABLE).unwrap();
            assert_eq!(nft("list ruleset").lines().count(), before.lines().count());
        }
    });
}

#[test]
fn nft_lists_the_table_and_loads_its_listing() {
    in_each_family(|mut net| {
        net.config.service_cidr = Some(net.range(CLUSTER_IP).into());
        net.config.node_port_addresses = vec![net.range(NODE)];
        let mut proxy = net.proxy();
        let spec = json!({"sessionAffinity": "ClientIP", "externalTrafficPolicy": "Local",
            "loadBalancerSourceRanges": [net.range(OUTSIDE).to_string()]});
        apply(&mut proxy, "d/web", net.service(spec, &[ONE, TWO]));
        proxy.apply(&[net.host_port(ONE)].into()).unwrap();
        let first = net.request(OUTSIDE, BALANCER, 80).unwrap();
        let listing = nft("list ruleset");
        let endpoint = format!("{} . tcp . 80 . 1 : {} . 8080", net.ip(CLUSTER_IP), net.ip(TWO));
        assert!(listing.contains(&endpoint), "{listing}");
        nft(&format!("flush ruleset\n{listing}"));
        assert_eq!(net.request(OUTSIDE, BALANCER, 80).unwrap(), first);
        assert_eq!(net.request(OUTSIDE, NODE, 81).unwrap().0, "one");
        apply(&mut proxy, "d/web", Rules::default());
        assert!(!nft("list ruleset").contains("/tcp/"), "no chain of the Service is left");
    });
}
