//! Cluster IPs of two families, and from ServiceCIDRs.

use super::*;
use api::fields::{text, texts};

const SERVICES: &str = "/api/v1/namespaces/default/services";
const CIDRS: &str = "/apis/networking.k8s.io/v1/servicecidrs";

fn dual_stack(config: &mut Config) {
    config.secondary_service_cidr = Some("fd00::/48".parse().expect("a range"));
}

/// Creates or replaces a Service.
async fn put(rig: &Rig, name: &str, mut spec: Value) -> Value {
    spec["ports"] = json!([{"port": 80}]);
    let service = json!({"metadata": {"name": name}, "spec": spec});
    rig.admin(&format!("PUT {SERVICES}/{name}"), Some(service)).await.1
}

fn ips(service: &Value) -> Vec<&str> {
    assert_eq!(service["kind"], "Service", "{service}");
    texts(service, "/spec/clusterIPs")
}

fn assert_rejected(response: &Value, why: &str) {
    assert!(text(response, "/message").contains(why), "{why}: {response}");
}

#[tokio::test]
async fn policy_families_and_addresses_of_a_service_complete_each_other() {
    let rig = Rig::with(dual_stack).await;
    for (name, spec, expected) in [
        ("a", json!({}), &["IPv4"][..]),
        ("b", json!({"ipFamilies": ["IPv6"]}), &["IPv6"]),
        ("c", json!({"ipFamilyPolicy": "PreferDualStack"}), &["IPv4", "IPv6"]),
        (
            "d",
            json!({"ipFamilyPolicy": "RequireDualStack", "clusterIP": "fd00::b"}),
            &["IPv6", "IPv4"],
        ),
    ] {
        let service = put(&rig, name, spec).await;
        let family = |ip: &str| if ip.contains(':') { "IPv6" } else { "IPv4" };
        assert_eq!(ips(&service).into_iter().map(family).collect::<Vec<_>>(), expected);
        assert_eq!(texts(&service, "/spec/ipFamilies"), expected);
    }
    assert_rejected(&put(&rig, "e", json!({"clusterIP": "FD00:0::B"})).await, "already allocated");
    assert_rejected(
        &put(&rig, "e", json!({"ipFamilies": ["IPv4", "IPv6"]})).await,
        "multiple IP families",
    );
}

#[tokio::test]
async fn the_secondary_address_is_added_and_released_but_never_changed() {
    let rig = Rig::with(dual_stack).await;
    let primary = "10.96.0.7";
    put(&rig, "a", json!({"clusterIP": primary})).await;
    let dual = put(&rig, "a", json!({"ipFamilyPolicy": "RequireDualStack"})).await;
    assert_eq!(ips(&put(&rig, "a", json!({"clusterIP": primary})).await), ips(&dual));
    for (spec, why) in [
        (json!({"clusterIPs": [primary, "fd00::7"]}), "spec.clusterIPs[1]"),
        (json!({"clusterIPs": [primary]}), "to release the secondary cluster IP"),
        (json!({"ipFamilies": ["IPv4"]}), "to release the secondary IP family"),
    ] {
        assert_rejected(&put(&rig, "a", spec).await, why);
    }
    let secondary = json!({"clusterIP": ips(&dual)[1]});
    assert_rejected(&put(&rig, "b", secondary.clone()).await, "already allocated");
    assert_eq!(ips(&put(&rig, "a", json!({"ipFamilyPolicy": "SingleStack"})).await), [primary]);
    assert_eq!(ips(&put(&rig, "b", secondary).await), ips(&dual)[1..]);
}

#[tokio::test]
async fn an_added_family_extends_the_default_range_and_changes_no_service() {
    let single = Rig::start().await;
    let preferring = json!({"ipFamilyPolicy": "PreferDualStack"});
    let before = put(&single, "a", preferring.clone()).await;
    let rig = Rig::configured(single.storage.clone(), single.storage.clone(), dual_stack).await;
    let (_, default) = rig.admin(&format!("GET {CIDRS}/kubernetes"), None).await;
    assert_eq!(texts(&default, "/spec/cidrs"), ["10.96.0.0/16", "fd00::/48"]);
    assert_eq!(ips(&put(&rig, "a", before["spec"].clone()).await), ips(&before));
    assert_eq!(ips(&put(&rig, "b", preferring).await).len(), 2);
}

#[tokio::test]
async fn a_service_cidr_gives_addresses_until_its_deletion_begins() {
    let rig =
        Rig::with(|config| config.service_cidr = "10.96.0.0/30".parse().expect("a range")).await;
    assert_eq!(ips(&put(&rig, "a", json!({})).await), ["10.96.0.2"]);
    rig.create(CIDRS, json!({"metadata": {"name": "empty"}, "spec": {"cidrs": ["10.98.0.0/32"]}}))
        .await;
    assert_rejected(&put(&rig, "b", json!({})).await, "range is full");
    let metadata = json!({"name": "more", "finalizers": ["example.com/keep"]});
    rig.create(CIDRS, json!({"metadata": metadata, "spec": {"cidrs": ["10.97.0.0/24"]}})).await;
    let added = put(&rig, "b", json!({})).await;
    assert!(ips(&added)[0].starts_with("10.97.0."), "{added}");
    assert_eq!(ips(&put(&rig, "c", json!({"clusterIP": "10.97.0.1"})).await), ["10.97.0.1"]);
    rig.admin(&format!("DELETE {CIDRS}/more"), None).await;
    assert_rejected(&put(&rig, "d", json!({})).await, "range is full");
    assert_rejected(&put(&rig, "d", json!({"clusterIP": "10.97.0.2"})).await, "does not match");
    assert_eq!(ips(&put(&rig, "b", json!({"type": "NodePort"})).await), ips(&added));
}
