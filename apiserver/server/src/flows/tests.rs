//! Joins and views of made-up reports. Node `nN` has the address 192.0.2.N and Pods in 10.0.N.0/24.

use flows_api::report::{Key, Outcome, Owner, PodName, Record, Report, Route};
use flows_api::{Denial, Direction, Flow, Peer, PeerKind, Protocol, Traffic};
use futures::FutureExt;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::{
    directory::Directory, join, objects::Object, reports::Reports, visibility::Visibility,
};

const DIRECT: &str = "10.0.1.5 10.0.2.5:8080";
const TO_SERVICE: &str = "10.0.1.5 10.96.0.5:80";

fn directory(real_nodes: usize, simulated_nodes: usize) -> Directory {
    let node = |n: usize| {
        let runtime = if n <= real_nodes { "runc://1" } else { "simulated://1" };
        json!({"kind": "Node", "metadata": {"name": format!("n{n}")}, "spec": {"podCIDRs": [format!("10.0.{n}.0/24")]},
            "status": {"addresses": [{"address": format!("192.0.2.{n}")}], "nodeInfo": {"containerRuntimeVersion": runtime},
                "conditions": [{"type": "Ready", "status": "True"}], "daemonEndpoints": {"kubeletEndpoint": {"Port": 1}}}})
    };
    let pod = |name: &str, n: u8, phase: &str| {
        json!({"kind": "Pod", "metadata": {"namespace": name, "name": name}, "spec": {"nodeName": format!("n{n}")},
            "status": {"phase": phase, "podIPs": [{"ip": format!("10.0.{n}.5")}]}})
    };
    let service = json!({"kind": "Service", "metadata": {"namespace": "db", "name": "svc"},
        "spec": {"clusterIPs": ["10.96.0.5"], "ports": [{"protocol": "TCP", "port": 80, "nodePort": 30080}]}});
    let others =
        [service, pod("web", 1, "Running"), pod("db", 2, "Running"), pod("job", 2, "Succeeded")];
    let all = (1..=real_nodes + simulated_nodes).map(node).chain(others);
    let objects: Vec<_> = all.filter_map(|one| Object::of(&one)).collect();
    Directory::new(objects.iter(), &[])
}

/// Owners are the name of a Pod, `host` or empty.
fn key(original: &str, translated: &str, owners: [&str; 2]) -> Key {
    let [original, translated] = [original, translated].map(|text| {
        let (source, destination) = text.split_once(' ').unwrap();
        Route {
            protocol: Protocol::Tcp,
            source: source.parse().unwrap(),
            destination: destination.parse().unwrap(),
        }
    });
    let [client, server] = owners.map(|name| {
        let pod = (name != "host").then(|| PodName { namespace: name.into(), name: name.into() });
        (!name.is_empty())
            .then(|| Owner { pod, container: None, process: Some(format!("{name}d")) }.into())
    });
    Key { original, translated, client, server, outcome: Outcome::Answered }
}

fn denied(key: Key) -> Key {
    Key {
        outcome: Outcome::Denied(Denial {
            direction: Direction::Ingress,
            policies: vec!["wall".into()],
        }),
        ..key
    }
}

/// Flows of the records of `n1`, `n2` and so on, for a user of one namespace or an administrator.
fn flows(nodes: &[&[Key]], namespace: Option<&str>) -> Vec<Flow> {
    let traffic = Traffic { connections: 1, ..Traffic::default() };
    let reports = nodes.iter().zip(1..).map(|(keys, n)| {
        let records = keys.iter().map(|key| Record { key: key.clone(), traffic }).collect();
        (format!("n{n}"), Arc::new(Report { records, warnings: Vec::new() }))
    });
    let visibility = Visibility {
        namespaces: namespace.map(|name| [name.into()].into()),
        host_processes: namespace.is_none(),
    };
    visibility.apply(join::flows(&directory(3, 0), &Vec::from_iter(reports), namespace))
}

fn lines(nodes: &[&[Key]], namespace: Option<&str>) -> Vec<String> {
    let name =
        |peer: Peer| peer.process.or(peer.pod).or(peer.node).unwrap_or(format!("{:?}", peer.kind));
    let line = |Flow { edge, traffic }| {
        let service = edge.service.unwrap_or_default().name;
        format!(
            "{} -{service}-> {} {:?} {}",
            name(edge.source),
            name(edge.destination),
            edge.verdict,
            traffic.connections
        )
    };
    flows(nodes, namespace).into_iter().map(line).collect()
}

#[test]
fn a_connection_across_nodes_counts_once_whichever_of_them_report() {
    let (departure, arrival) =
        ([key(TO_SERVICE, DIRECT, ["web", ""])], [key(DIRECT, DIRECT, ["", "db"])]);
    assert_eq!(lines(&[&departure, &arrival], None), ["webd -svc-> dbd Allowed 1"]);
    assert_eq!(lines(&[&departure], None), ["webd -svc-> db Allowed 1"]);
    assert_eq!(lines(&[&[], &arrival], None), ["web --> dbd Allowed 1"]);
    assert_eq!(lines(&[&departure, &arrival], Some("job")), [""; 0]);
}

#[test]
fn a_node_port_on_a_third_node_keeps_its_client_and_counts_once() {
    let (first, second) = ("192.0.2.1 192.0.2.3:30080", "10.0.3.0 10.0.2.5:8080");
    let arrival = [key(second, second, ["", "db"])];
    let external = [key("203.0.113.1 192.0.2.3:30080", second, ["", ""])];
    assert_eq!(lines(&[&[], &arrival, &external], None), ["External -svc-> dbd Allowed 1"]);
    let (departure, transit) =
        ([key("10.0.1.5 192.0.2.3:30080", first, ["web", ""])], [key(first, second, ["", ""])]);
    assert_eq!(lines(&[&departure, &arrival, &transit], None), ["webd -svc-> dbd Allowed 1"]);
}

#[test]
fn a_denial_replaces_the_unanswered_attempt_of_its_source() {
    let attempt = [Key { outcome: Outcome::Unanswered, ..key(TO_SERVICE, DIRECT, ["web", ""]) }];
    assert_eq!(lines(&[&attempt], None), ["webd -svc-> db Failed 1"]);
    assert_eq!(
        lines(&[&attempt, &[denied(key(DIRECT, DIRECT, ["", "db"]))]], None),
        ["webd -svc-> dbd Denied 1"]
    );
}

#[test]
fn a_node_is_not_believed_about_the_pods_of_others() {
    let forged = [["web", ""], ["", "db"], ["", ""]].map(|owners| key(DIRECT, DIRECT, owners));
    assert_eq!(lines(&[&[denied(key(DIRECT, DIRECT, ["web", ""]))], &[], &forged], None), [""; 0]);
    assert_eq!(
        lines(&[&[], &[key(DIRECT, DIRECT, ["", "db"])], &forged], None),
        ["web --> dbd Allowed 1"]
    );
}

#[test]
fn other_namespaces_leave_no_name_address_port_or_policy() {
    let targets = [DIRECT, "10.0.1.5 203.0.113.1:5432", "10.0.1.5 192.0.2.2:5432"];
    let mut departures = targets.map(|target| key(TO_SERVICE, target, ["web", ""])).to_vec();
    departures.push(key("10.0.1.5 0.0.0.0:0", targets[1], ["web", ""]));
    departures.push(key("10.0.1.5 10.0.2.77:1", "10.0.1.5 10.0.2.77:1", ["web", ""]));
    let all = flows(&[&departures, &[denied(key(DIRECT, DIRECT, ["", "db"]))]], Some("web"));
    let mut edges: Vec<Value> = all.iter().map(|flow| json!(flow.edge)).collect();
    edges.iter_mut().for_each(|edge| drop(api::fields::remove(edge, "/source")));
    let expected = json!([
        {"destination": {"kind": "Hidden"}, "protocol": "TCP", "verdict": "Denied", "denial": {"direction": "Ingress", "policies": []}},
        {"destination": {"kind": "Hidden"}, "protocol": "TCP", "verdict": "Allowed"}]);
    assert_eq!((json!(edges), all[1].traffic.connections), (expected, 5));
}

#[test]
fn a_pod_that_has_ended_long_ago_does_not_get_the_flows_of_its_address() {
    let job = |namespace: &str, exit: &str| {
        let pod = json!({"kind": "Pod", "metadata": {"namespace": namespace, "name": "job"}, "spec": {"nodeName": "n1"},
            "status": {"phase": "Succeeded", "podIPs": [{"ip": "10.0.1.5"}],
                "containerStatuses": [{"state": {"terminated": {"finishedAt": exit}}}]}});
        Object::of(&pod).unwrap()
    };
    let jobs =
        [job("old", "2020-01-01T00:00:00Z"), job("new", &jiff::Timestamp::now().to_string())];
    let peer = |pods: &[Object]| Directory::new(pods.iter(), &[]).peer([10, 0, 1, 5].into());
    assert_eq!(peer(&jobs[..1]).kind, PeerKind::Unknown);
    assert_eq!(peer(&jobs).namespace.as_deref(), Some("new"));
}

#[test]
fn processes_of_hosts_need_their_own_permission() {
    let probe = [key("192.0.2.1 10.0.1.5:80", "192.0.2.1 10.0.1.5:80", ["host", "web"])];
    assert_eq!(lines(&[&probe], None), ["hostd --> webd Allowed 1"]);
    assert_eq!(lines(&[&probe], Some("web")), ["n1 --> webd Allowed 1"]);
}

/// The agents are mocks, since thousands are needed.
#[tokio::test(start_paused = true)]
async fn viewers_share_fetches_and_silent_or_simulated_nodes_are_named() {
    static FETCHES: AtomicUsize = AtomicUsize::new(0);
    let reports = Reports::new(Arc::new(|node| {
        FETCHES.fetch_add(1, Ordering::Relaxed);
        if node == "n1" {
            async { Ok(Report::default()) }.boxed()
        } else {
            std::future::pending().boxed()
        }
    }));
    let directory = directory(600, 4400);
    let nodes = directory.nodes_of(None);
    let ((got, problems), (shared, _)) =
        tokio::join!(reports.get(&directory, &nodes), reports.get(&directory, &nodes));
    assert!(Arc::ptr_eq(&got[0].1, &shared[0].1));
    assert_eq!(FETCHES.load(Ordering::Relaxed), 65);
    let counts =
        Vec::from_iter(problems.iter().map(|one| (&*one.reason, one.count, one.nodes.len())));
    assert_eq!(counts, [("Pending", 499, 20), ("Skipped", 100, 20), ("Unsupported", 4400, 20)]);
}
