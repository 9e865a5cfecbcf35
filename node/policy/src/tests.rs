//! The meaning of policies, the wait of a new Pod, and the table's life.

use crate::connections::denies;
use crate::local_pods::Waiter;
use crate::table::Table;
use crate::view::{Changes, View};
use crate::{Connection, Endpoint, Policy, Protocol, Start, TABLE};
use nftables::{Batch, Family, Netfilter};
use requirements::require;
use serde_json::{Value, from_value, json};
use std::sync::Arc;

/// A Pod with the label `app=NAME` and the address 10.0.0.`host`, as the API server's view shows it.
fn pod_with(namespace: &str, name: &str, host: u8, mut status: Value) -> Arc<Endpoint> {
    status["podIPs"] = json!([{"ip": format!("10.0.0.{host}")}]);
    let pod = json!({"kind": "Pod", "status": status,
        "metadata": {"namespace": namespace, "name": name, "uid": name, "labels": {"app": name}},
        "spec": {"containers": [{"name": "c", "ports": [{"name": "http", "containerPort": 79 + u16::from(host)}]}]}});
    Arc::new(Endpoint::of(&from_value(api::policy_views::reduce(&pod)).unwrap()))
}

fn pod(namespace: &str, name: &str, host: u8) -> Arc<Endpoint> {
    pod_with(namespace, name, host, json!({}))
}

/// The local Pod x/a under a policy of revision 5, and the Pods x/b, y/b and z/b, whose namespace is unknown.
fn view(spec: Value) -> View {
    let (mut view, changes) =
        (View { revision: Some(5), ..View::default() }, &mut Changes::default());
    let policy =
        json!({"metadata": {"namespace": "x", "name": "p", "resourceVersion": "5"}, "spec": spec});
    view.set_policies(vec![Arc::new(from_value::<Policy>(policy).unwrap())], changes);
    view.set_namespaces(from_value(json!({"x": {}, "y": {"team": "y"}})).unwrap(), changes);
    view.set_local(&pod("x", "a", 1), changes);
    for pod in [pod("x", "a", 1), pod("x", "b", 2), pod("y", "b", 3), pod("z", "b", 4)] {
        view.set_reported(pod.addresses[0], &[pod], changes);
    }
    view
}

fn ingress(rule: Value) -> View {
    view(json!({"policyTypes": ["Ingress"], "ingress": [rule]}))
}

fn allows(view: &View, from: u8, to: u8, port: u16) -> bool {
    let [from, to] = [from, to].map(|host| view.party([10, 0, 0, host].into()));
    !denies(view, &Connection { from, to, protocol: Protocol(6), port })
}

#[test]
fn peers_are_selected_by_labels_namespaces_and_ranges() {
    let (b, y) = (json!({"matchLabels": {"app": "b"}}), json!({"matchLabels": {"team": "y"}}));
    let not_y =
        json!({"matchExpressions": [{"key": "team", "operator": "NotIn", "values": ["y"]}]});
    for (from, expected) in [
        (json!([]), &[2, 3, 4, 5][..]),
        (json!([{"podSelector": b}]), &[2]),
        (json!([{"namespaceSelector": {}}]), &[2, 3, 4]),
        (json!([{"namespaceSelector": y, "podSelector": b}]), &[3]),
        (json!([{"namespaceSelector": y}, {"podSelector": b}]), &[2, 3]),
        (json!([{"namespaceSelector": not_y}]), &[2]),
        (json!([{"ipBlock": {"cidr": "10.0.0.0/24", "except": ["10.0.0.2/31"]}}]), &[4, 5]),
        (json!([{"ipBlock": {"cidr": "::/0"}}]), &[]),
        (json!([{"ipBlock": {"cidr": "10.0.0.0/24", "except": ["invalid"]}}]), &[]),
    ] {
        let saved: View =
            serde_json::from_slice(&serde_json::to_vec(&ingress(json!({"from": from}))).unwrap())
                .unwrap();
        assert_eq!(
            Vec::from_iter((2..=5).filter(|host| allows(&saved, *host, 1, 80))),
            expected,
            "{from}"
        );
        assert!(allows(&saved, 1, 1, 80) && allows(&saved, 1, 5, 80));
    }
}

#[test]
fn ports_are_numbers_ranges_or_names_of_the_destination() {
    for (port, expected) in [
        (json!({}), &[80, 81, 82, 83][..]),
        (json!({"protocol": "SCTP"}), &[]),
        (json!({"port": 81, "endPort": 82}), &[81, 82]),
        (json!({"port": "http"}), &[81]),
    ] {
        let view = view(json!({"policyTypes": ["Egress"], "egress": [{"ports": [port]}]}));
        assert_eq!(
            Vec::from_iter((80..=83).filter(|port| allows(&view, 1, 2, *port))),
            expected,
            "{port}"
        );
    }
}

#[test]
fn a_reused_address_does_not_inherit_permissions() {
    let lost = json!({"conditions": [{"type": "PodReadyToStartContainers", "status": "False"}]});
    for status in [lost, json!({"phase": "Succeeded"})] {
        assert!(pod_with("x", "b", 2, status).addresses.is_empty());
    }
    let trusting = ingress(json!({"from": [{"podSelector": {"matchLabels": {"app": "b"}}}]}));
    let (mut remote, mut local, new) = (trusting.clone(), trusting, pod("x", "new", 2));
    remote.set_reported(
        new.addresses[0],
        &[pod("x", "b", 2), new.clone()],
        &mut Changes::default(),
    );
    local.set_local(&new, &mut Changes::default());
    assert!(!allows(&remote, 2, 1, 80) && !allows(&local, 2, 1, 80));
}

#[test]
fn a_new_pod_waits_for_earlier_policies_and_for_its_address() {
    let waits = |view: &View, pod: Arc<Endpoint>, listed: &[(&str, &str)]| {
        let items = listed
            .iter()
            .map(|(name, version)| json!({"metadata": {"name": name, "resourceVersion": version}}));
        let listed = from_value(
            json!({"metadata": {"resourceVersion": "9"}, "items": Vec::from_iter(items)}),
        )
        .unwrap();
        let pending = tokio::sync::watch::Sender::new(None);
        Waiter { pod, start: Start::First, listed, pending }.obstacle(view, true).is_some()
    };
    let (view, a) = (ingress(json!({})), || pod("x", "a", 1));
    assert!(!waits(&View::default(), a(), &[]) && !waits(&view, a(), &[("p", "5")]));
    assert!(waits(&View::default(), a(), &[("p", "5")]), "the first policy");
    assert!(waits(&view, a(), &[("p", "5"), ("q", "8")]), "created");
    assert!(waits(&view, a(), &[("p", "8")]), "changed");
    assert!(waits(&view, a(), &[]), "deleted");
    assert!(waits(&view, pod("x", "new", 2), &[("p", "5")]), "the address of another Pod");
    assert!(!waits(&View { revision: Some(10), ..view }, a(), &[]), "newer than the list");
}

#[test]
fn an_updated_table_keeps_nothing_of_deleted_policies_and_can_be_removed() {
    require!(Root, Program("nft"));
    let in_namespace = || {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        let list = || {
            let output =
                std::process::Command::new("nft").args(["list", "ruleset"]).output().unwrap();
            assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
            let listing = String::from_utf8(output.stdout).unwrap();
            let load = format!("flush ruleset\n{listing}");
            let loaded =
                std::process::Command::new("nft").args(["--check", &load]).output().unwrap();
            assert!(loaded.status.success(), "{loaded:?}");
            listing
        };
        let (mut netfilter, mut table) = (Netfilter::open().unwrap(), Table::new(true));
        netfilter.check_packet_log().unwrap();
        let mut batch = Batch::new(Family::Inet, TABLE);
        crate::layout::create_table(&mut batch, None);
        netfilter.commit(batch).unwrap();
        let empty = list();
        let from = json!([{"namespaceSelector": {}}, {"ipBlock": {"cidr": "::/0", "except": ["fd00::/8"]}}]);
        let full =
            ingress(json!({"from": from, "ports": [{"port": "http"}, {"protocol": "SCTP"}]}));
        for (view, is_changed) in [(&full, true), (&full, false), (&View::default(), true)] {
            let mut batch = Batch::new(Family::Inet, TABLE);
            table.update(
                view,
                &Changes { chains: true, addresses: view.addresses().collect() },
                &mut batch,
            );
            assert_eq!(batch.is_empty(), !is_changed);
            netfilter.commit(batch).unwrap();
            assert_eq!(list() == empty, view.policies.is_empty(), "{}", list());
        }
        crate::cleanup().and_then(|()| crate::cleanup()).unwrap();
        assert_eq!(list(), "");
    };
    std::thread::spawn(in_namespace).join().unwrap();
}
