//! Lookups according to the Kubernetes DNS specification 1.1.

use super::lookup::{Lookup, LookupResult, Options, Pods};
use super::records::Records;
use hickory_proto::rr::{Name, Record, RecordType};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use serde_json::{Value, json};

fn service(name: &str, spec: Value) -> Service {
    let value = json!({"metadata": {"namespace": "shop", "name": name}, "spec": spec});
    serde_json::from_value(value).expect("a Service")
}

fn slice(service: &str, name: &str, ports: Value, endpoints: Value) -> EndpointSlice {
    let labels = json!({"kubernetes.io/service-name": service});
    let metadata = json!({"namespace": "shop", "name": name, "labels": labels});
    let value = json!({"metadata": metadata, "addressType": "IPv4", "ports": ports, "endpoints": endpoints});
    serde_json::from_value(value).expect("an EndpointSlice")
}

pub(crate) fn records() -> Records {
    let mut records = Records::default();
    records.set_namespace("shop", true);
    let http =
        json!([{"name": "http", "port": 80}, {"name": "dns", "port": 53, "protocol": "UDP"}]);
    let db = json!([{"name": "pg", "port": 5432}]);
    for service in [
        service(
            "web",
            json!({"clusterIP": "10.96.0.7", "clusterIPs": ["10.96.0.7"], "ports": http}),
        ),
        service("dual", json!({"clusterIPs": ["10.96.0.8", "fd00::8"], "ports": [{"port": 1}]})),
        service("db", json!({"clusterIP": "None", "ports": db})),
        service("empty", json!({"clusterIP": "None", "ports": db})),
        service("out", json!({"type": "ExternalName", "externalName": "www.example.org"})),
    ] {
        records.set_service(&service, true);
    }
    let endpoints = json!([
        {"addresses": ["10.244.1.2"], "hostname": "db-0", "conditions": {"ready": true}},
        {"addresses": ["10.244.2.3"]},
        {"addresses": ["10.244.2.4"], "conditions": {"ready": false}},
    ]);
    records.set_slice(&slice("db", "db-a", db, endpoints), true);
    let pod = json!([{"addresses": ["10.244.1.9"]}]);
    records.set_slice(&slice("web", "web-a", json!([{"name": "http", "port": 8080}]), pod), true);
    records.set_pod(("shop", "client"), [127, 0, 0, 1].into(), true);
    let mut balanced = service(
        "lb",
        json!({"clusterIP": "10.96.0.9", "externalIPs": ["2001:db8::9"], "ports": http}),
    );
    balanced.status =
        serde_json::from_value(json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.9"}]}}))
            .unwrap();
    records.set_service(&balanced, true);
    records
}

fn resolve(records: &Records, name: &str, kind: RecordType) -> String {
    let options = Options { ttl: 30, pods: Pods::Insecure, ..Options::default() };
    let zone = Name::from_ascii("cluster.local.").expect("a name");
    let name = Name::from_ascii(name).expect("a name");
    let lookup = Lookup { records, options: &options, zone: &zone, name: &name, kind };
    let is_reverse = name.to_ascii().ends_with("arpa.");
    let text = |record: &Record| format!("{} {}", record.name, record.data);
    match if is_reverse { lookup.reverse() } else { lookup.forward() } {
        LookupResult::NxDomain => "NXDOMAIN".into(),
        LookupResult::NoData => "NODATA".into(),
        LookupResult::Records(answers, additionals) => {
            let mut all: Vec<String> =
                answers.iter().map(|record| record.data.to_string()).collect();
            assert!(answers.iter().all(|record| record.name == name && record.ttl == 30));
            all.extend(additionals.iter().map(text));
            all.join(" | ")
        }
    }
}

#[test]
fn names_are_resolved_according_to_the_specification() {
    let cases = [
        // A Service with a cluster IP.
        ("web.shop.svc.cluster.local.", RecordType::A, "10.96.0.7"),
        ("WEB.Shop.svc.CLUSTER.local.", RecordType::A, "10.96.0.7"),
        ("web.shop.svc.cluster.local.", RecordType::AAAA, "NODATA"),
        ("web.shop.svc.cluster.local.", RecordType::MX, "NODATA"),
        ("dual.shop.svc.cluster.local.", RecordType::AAAA, "fd00::8"),
        (
            "_http._tcp.web.shop.svc.cluster.local.",
            RecordType::SRV,
            "0 100 80 web.shop.svc.cluster.local. | web.shop.svc.cluster.local. 10.96.0.7",
        ),
        ("_http._udp.web.shop.svc.cluster.local.", RecordType::SRV, "NXDOMAIN"),
        ("_http._tcp.web.shop.svc.cluster.local.", RecordType::TXT, "NODATA"),
        ("_tcp.web.shop.svc.cluster.local.", RecordType::SRV, "NODATA"),
        ("10-244-1-9.web.shop.svc.cluster.local.", RecordType::A, "10.244.1.9"),
        // A headless Service.
        ("db.shop.svc.cluster.local.", RecordType::A, "10.244.1.2 | 10.244.2.3"),
        ("db.shop.svc.cluster.local.", RecordType::AAAA, "NODATA"),
        ("db-0.db.shop.svc.cluster.local.", RecordType::A, "10.244.1.2"),
        ("10-244-2-3.db.shop.svc.cluster.local.", RecordType::A, "10.244.2.3"),
        ("10-244-2-4.db.shop.svc.cluster.local.", RecordType::A, "NXDOMAIN"),
        (
            "_pg._tcp.db.shop.svc.cluster.local.",
            RecordType::SRV,
            "0 50 5432 db-0.db.shop.svc.cluster.local. | 0 50 5432 10-244-2-3.db.shop.svc.cluster.local. | \
             db-0.db.shop.svc.cluster.local. 10.244.1.2 | 10-244-2-3.db.shop.svc.cluster.local. 10.244.2.3",
        ),
        ("empty.shop.svc.cluster.local.", RecordType::A, "NXDOMAIN"),
        // Other names.
        ("out.shop.svc.cluster.local.", RecordType::A, "www.example.org."),
        ("10-1-2-3.shop.pod.cluster.local.", RecordType::A, "10.1.2.3"),
        ("fd00--1.shop.pod.cluster.local.", RecordType::AAAA, "fd00::1"),
        ("10-1-2-3.nowhere.pod.cluster.local.", RecordType::A, "NXDOMAIN"),
        ("x.shop.pod.cluster.local.", RecordType::A, "NXDOMAIN"),
        ("dns-version.cluster.local.", RecordType::TXT, "1.1.0"),
        // Names without records, and names that do not exist.
        ("cluster.local.", RecordType::A, "NODATA"),
        ("cluster.local.", RecordType::NS, "ns.dns.cluster.local."),
        ("svc.cluster.local.", RecordType::A, "NODATA"),
        ("shop.svc.cluster.local.", RecordType::A, "NODATA"),
        ("nowhere.svc.cluster.local.", RecordType::A, "NXDOMAIN"),
        ("gone.shop.svc.cluster.local.", RecordType::A, "NXDOMAIN"),
        ("web.shop.cluster.local.", RecordType::A, "NXDOMAIN"),
        ("a.b.c.web.shop.svc.cluster.local.", RecordType::A, "NXDOMAIN"),
        // Addresses.
        ("7.0.96.10.in-addr.arpa.", RecordType::PTR, "web.shop.svc.cluster.local."),
        ("2.1.244.10.in-addr.arpa.", RecordType::PTR, "db-0.db.shop.svc.cluster.local."),
        ("2.1.244.10.in-addr.arpa.", RecordType::A, "NODATA"),
        ("99.1.244.10.in-addr.arpa.", RecordType::PTR, "NXDOMAIN"),
        ("1.244.10.in-addr.arpa.", RecordType::PTR, "NXDOMAIN"),
    ];
    let records = records();
    for (name, kind, expected) in cases {
        assert_eq!(resolve(&records, name, kind), expected, "{name} {kind}");
    }
}

#[test]
fn deleted_objects_are_no_longer_resolved() {
    let mut records = records();
    let ports = json!([{"name": "pg", "port": 5432}]);
    records.set_slice(&slice("db", "db-a", ports, json!([{"addresses": ["10.244.2.3"]}])), true);
    assert_eq!(resolve(&records, "db.shop.svc.cluster.local.", RecordType::A), "10.244.2.3");
    assert_eq!(resolve(&records, "2.1.244.10.in-addr.arpa.", RecordType::PTR), "NXDOMAIN");
    records.set_service(&service("web", json!({})), false);
    assert_eq!(resolve(&records, "web.shop.svc.cluster.local.", RecordType::A), "NXDOMAIN");
    assert_eq!(resolve(&records, "7.0.96.10.in-addr.arpa.", RecordType::PTR), "NXDOMAIN");
    records.set_namespace("shop", false);
    assert_eq!(resolve(&records, "db.shop.svc.cluster.local.", RecordType::A), "NXDOMAIN");
}

#[test]
fn endpoints_have_names_in_both_families() {
    let mut records = records();
    let endpoints =
        json!([{"addresses": ["fd00:1::2"], "hostname": "db-0"}, {"addresses": ["fd00:2::"]}]);
    records.set_slice(&slice("db", "db-6", json!([{"name": "pg", "port": 5432}]), endpoints), true);
    for (address, host) in
        [("fd00::8", "dual"), ("fd00:1::2", "db-0.db"), ("fd00:2::", "fd00-2--0.db")]
    {
        let name = format!("{host}.shop.svc.cluster.local.");
        assert_eq!(resolve(&records, &name, RecordType::AAAA), address);
        let reverse = Name::from(address.parse::<std::net::IpAddr>().unwrap());
        assert_eq!(resolve(&records, &reverse.to_ascii(), RecordType::PTR), name);
    }
    assert_eq!(resolve(&records, "fd00-2--0.db.shop.svc.cluster.local.", RecordType::A), "NODATA");
    let srv = resolve(&records, "_pg._tcp.db.shop.svc.cluster.local.", RecordType::SRV);
    assert_eq!(srv.matches("5432 db-0.").count(), 1, "{srv}");
    assert!(srv.contains("fd00:1::2") && srv.contains("10.244.1.2"), "{srv}");
}
