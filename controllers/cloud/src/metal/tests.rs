//! Decisions about addresses and ports.

use super::allocation::Cluster;
use super::assignment::{self, Assignment};
use super::{Pool, settings::Settings};
use k8s_openapi::api::core::v1::Service;
use serde_json::{Value, from_value, json};
use std::sync::Arc;

fn settings(data: Value) -> Result<Settings, String> {
    Settings::parse(&from_value(json!({"data": data})).unwrap())
}

/// Nodes 10.0.0.1 to 10.0.0.3, the last not ready, with an endpoint on the second; a master at 10.0.0.4:8443.
fn cluster(data: Value) -> Cluster {
    let node = |(number, ready): (u8, &str)| {
        let status = json!({"conditions": [{"type": "Ready", "status": ready}],
            "addresses": [{"type": "InternalIP", "address": format!("10.0.0.{number}")}]});
        Arc::new(
            from_value(json!({"metadata": {"name": format!("n{number}")}, "status": status}))
                .unwrap(),
        )
    };
    let nodes = [(1, "True"), (2, "True"), (3, "False")].map(node).to_vec();
    let slice = json!({"addressType": "IPv4", "ports": [{"port": 8443}],
        "endpoints": [{"addresses": ["10.0.0.4"], "nodeName": "n2"}]});
    let slices = vec![Arc::new(from_value(slice).unwrap())];
    Cluster {
        settings: settings(data),
        others: Vec::new(),
        eligible: nodes.clone(),
        nodes,
        own_slices: slices.clone(),
        masters: slices,
    }
}

fn service(fields: Value) -> Service {
    let mut spec = json!({"type": "LoadBalancer", "ipFamilies": ["IPv4"], "ports": [{"port": 80}]});
    spec.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    from_value(json!({"metadata": {"namespace": "a", "name": "web"}, "spec": spec})).unwrap()
}

/// Decides and records; checks the addresses and a part of the refusal.
#[track_caller]
fn check(cluster: &Cluster, mut service: Service, addresses: &str, refusal: &str) -> Service {
    let (assignment, reason) = cluster.decide(&service);
    if let Some(assignment) = &assignment {
        service = assignment.applied_to(&service);
    }
    assert_eq!(Assignment::of(&service), assignment);
    let found: Vec<_> = assignment::published(&service).map(|one| one.to_string()).collect();
    let reason = reason.unwrap_or_default();
    assert_eq!(found.join(" "), addresses, "{reason}");
    assert!(reason.contains(refusal) && reason.is_empty() == refusal.is_empty(), "{reason}");
    service
}

fn edited(old: &Service, fields: Value) -> Service {
    Service { status: old.status.clone(), ..service(fields) }
}

#[test]
fn invalid_pools_are_rejected_with_the_cause() {
    for (text, cause) in [
        ("10.0.0.5-9", "is not an address"),
        ("10.0.0.9-10.0.0.5", "ends before"),
        ("10.0.0.1-fd00::1", "mixes"),
        ("10.0.0.5/24", "write 10.0.0.5 or 10.0.0.0/24"),
        ("126.0.0.1-128.0.0.1", "127.0.0.0/8"),
        ("::ffff:10.0.0.1", "reserved"),
        (" , ", "not 0"),
    ] {
        assert!(text.parse::<Pool>().unwrap_err().contains(cause), "{text}");
    }
    let pool: Pool = "10.0.0.8/30, 10.0.1.1\nfd00::1 - fd00::9\n".parse().unwrap();
    assert_eq!(pool.to_string().parse(), Ok(pool));
}

#[test]
fn used_and_requested_addresses_are_skipped_until_the_pool_is_exhausted() {
    let mut cluster = cluster(json!({"pool": "10.0.0.0/29,10.0.0.254/31"}));
    let other = service(json!({"externalIPs": ["10.0.0.5"], "loadBalancerIP": "10.0.0.6"}));
    cluster.others.push(other.into());
    for address in ["10.0.0.7", "10.0.0.254"] {
        let assigned = check(&cluster, service(json!({})), address, "");
        cluster.others.push(assigned.into());
    }
    check(&cluster, service(json!({})), "", "no free IPv4 address");
}

#[test]
fn no_setting_takes_an_address_away() {
    let from_pool =
        check(&cluster(json!({"pool": "10.0.0.9"})), service(json!({})), "10.0.0.9", "");
    let on_nodes = check(&cluster(json!({})), service(json!({})), "10.0.0.1 10.0.0.2", "");
    for data in [json!({}), json!({"pool": ""}), json!({"pool": "x"}), json!({"pool": "10.9.9.9"})]
    {
        let cluster = cluster(data);
        check(&cluster, from_pool.clone(), "10.0.0.9", "");
        check(&cluster, on_nodes.clone(), "10.0.0.1 10.0.0.2", "");
    }
    check(&cluster(json!({"pools": "10.0.0.9"})), service(json!({})), "", "key pools: unknown key");
}

#[test]
fn a_request_replaces_the_address_only_if_it_is_granted() {
    let cluster = cluster(json!({"pool": "10.0.0.0/24"}));
    let old = check(&cluster, service(json!({})), "10.0.0.5", "");
    for (request, address, refusal) in [
        ("10.0.0.9", "10.0.0.9", ""),
        ("10.0.0.1", "10.0.0.5", "used by node n1"),
        ("10.0.1.1", "10.0.0.5", "not in the pool"),
        ("fd00::1", "10.0.0.5", "ipFamilies"),
        ("x", "10.0.0.5", "spec.loadBalancerIP"),
    ] {
        check(&cluster, edited(&old, json!({"loadBalancerIP": request})), address, refusal);
    }
}

#[test]
fn dual_stack_follows_the_family_policy() {
    let dual =
        |policy: &str| service(json!({"ipFamilies": ["IPv6", "IPv4"], "ipFamilyPolicy": policy}));
    let (one, both) =
        (cluster(json!({"pool": "10.0.1.1"})), cluster(json!({"pool": "10.0.1.0/24,fd00::/48"})));
    check(&one, dual("RequireDualStack"), "", "no free IPv6");
    let partial = check(&one, dual("PreferDualStack"), "10.0.1.1", "");
    let mut complete = check(&both, partial, "fd00::1 10.0.1.1", "");
    complete.metadata.annotations =
        from_value(json!({"trireme.dev/load-balancer-ips": "10.0.1.7,fd00::7"})).unwrap();
    check(&both, complete, "fd00::7 10.0.1.7", "");
}

#[test]
fn an_address_of_another_provider_is_not_announced() {
    let cluster = cluster(json!({"pool": "10.0.1.0/24"}));
    let mut web = check(&cluster, service(json!({})), "10.0.1.1", "");
    assert_eq!(Assignment::of(&edited(&web, json!({"loadBalancerClass": "example.com/x"}))), None);
    web.status.as_mut().unwrap().load_balancer =
        from_value(json!({"ingress": [{"ip": "10.0.1.8"}]})).unwrap();
    assert_eq!(Assignment::of(&web), None);
}

#[test]
fn ports_of_the_machines_and_of_other_services_are_refused_on_the_nodes() {
    let mut cluster = cluster(json!({"reserved-ports": "2222, 9100-9200"}));
    let first = check(&cluster, service(json!({"externalTrafficPolicy": "Local"})), "10.0.0.2", "");
    for port in [22, 2222, 2379, 6443, 8443, 9150, 10250, 31000] {
        check(&cluster, service(json!({"ports": [{"port": port}]})), "", "is reserved");
    }
    let more = edited(&first, json!({"ports": [{"port": 80}, {"port": 22}]}));
    let more = check(&cluster, more, "10.0.0.1 10.0.0.2", "port 22/TCP");
    let ports = assignment::ingress(&more)[0].ports.iter().flatten();
    assert_eq!(Vec::from_iter(ports.map(|port| port.error.is_some())), [false, true]);
    cluster.others.push(more.into());
    check(&cluster, service(json!({})), "", "used by Service a/web");
    check(
        &cluster,
        service(json!({"ports": [{"port": 80, "protocol": "UDP"}]})),
        "10.0.0.1 10.0.0.2",
        "",
    );
}

#[test]
fn the_address_of_a_node_is_never_announced() {
    let [of_node, free] = [3, 9].map(|last| std::net::IpAddr::from([10u8, 0, 0, last]));
    let left = super::announce::without_nodes([of_node, free].into(), &cluster(json!({})).nodes);
    assert_eq!(Vec::from_iter(left), [free]);
}
