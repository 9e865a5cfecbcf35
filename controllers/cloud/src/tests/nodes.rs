//! The node, node lifecycle and route controllers.

use super::rig::{Rig, pass};
use crate::provider::{Error, Instance, InstanceState, Route, RouteTarget};
use client::cloud_provider::{PROVIDED_NODE_IP, UNINITIALIZED_TAINT};
use controllers::framework::OUT_OF_SERVICE;
use serde_json::{Value, json};
use std::time::Duration;

fn node(rig: &Rig, name: &str, ready: &str) {
    let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
    rig.api.merge("nodes", name, json!({"spec": {"providerID": "fake://1"}, "status": status}));
}

fn machine(rig: &Rig, name: &str, state: InstanceState) {
    rig.cloud.lock().instances.insert(name.into(), Instance { state, ..Instance::default() });
}

fn taints(rig: &Rig, name: &str) -> Value {
    rig.api.get("nodes", name)["spec"]["taints"].clone()
}

fn uninitialized() -> Value {
    json!([{"key": UNINITIALIZED_TAINT, "value": "true", "effect": "NoSchedule"}])
}

#[tokio::test(start_paused = true)]
async fn a_node_is_initialized_once_the_cloud_knows_its_address() {
    let rig = Rig::start();
    let [other, own, public, host] = [
        ("InternalIP", "10.0.0.1"),
        ("InternalIP", "10.0.0.2"),
        ("ExternalIP", "192.0.2.1"),
        ("Hostname", "a"),
    ]
    .map(|(kind, address)| json!({"type": kind, "address": address}));
    let instance = Instance {
        provider_id: "fake://a".into(),
        zone: Some("z".into()),
        addresses: serde_json::from_value(json!([public, other, own])).unwrap(),
        ..Instance::default()
    };
    rig.cloud.lock().instances.insert("a".into(), instance);
    let provided = |ip| json!({"metadata": {"annotations": {PROVIDED_NODE_IP: ip}}});
    rig.api.merge("nodes", "a", provided("10.9.9.9"));
    rig.api.merge(
        "nodes",
        "a",
        json!({"spec": {"taints": uninitialized()}, "status": {"addresses": [host]}}),
    );
    pass(10).await;
    assert_eq!((taints(&rig, "a"), rig.has_event("SyncFailed")), (uninitialized(), true));
    rig.api.merge("nodes", "a", provided("10.0.0.2"));
    pass(1).await;
    let node = rig.api.get("nodes", "a");
    assert_eq!(node["spec"], json!({"providerID": "fake://a", "taints": []}));
    assert_eq!(node["metadata"]["labels"]["topology.kubernetes.io/zone"], "z");
    assert_eq!(node["status"]["addresses"], json!([own, public, host]));
    rig.cloud.lock().instances.get_mut("a").unwrap().addresses.remove(0);
    pass(301).await;
    assert_eq!(rig.api.get("nodes", "a")["status"]["addresses"], json!([own, host]));
}

#[tokio::test(start_paused = true)]
async fn no_error_of_the_cloud_deletes_or_taints_a_node() {
    let rig = Rig::start();
    node(&rig, "a", "Unknown");
    let before = rig.api.get("nodes", "a");
    let retry = Error::Retry { reason: "throttled".into(), after: Duration::from_secs(9) };
    for error in [Error::Failed("not found".into()), Error::Invalid("other region".into()), retry] {
        rig.cloud.lock().error = Some(error);
        pass(120).await;
        assert_eq!(rig.api.get("nodes", "a"), before);
    }
    rig.cloud.lock().error = None;
    pass(120).await;
    assert!(rig.api.get("nodes", "a").is_null() && rig.has_event("DeletingNode"));
}

#[tokio::test(start_paused = true)]
async fn ready_starting_and_unidentified_nodes_stay_without_a_machine() {
    let rig = Rig::start();
    node(&rig, "ready", "True");
    node(&rig, "starting", "False");
    rig.api.merge("nodes", "starting", json!({"spec": {"taints": uninitialized()}}));
    node(&rig, "elsewhere", "Unknown");
    rig.api.merge("nodes", "elsewhere", json!({"spec": {"providerID": null}}));
    pass(60).await;
    assert_eq!(rig.api.list("nodes").len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_late_response_does_not_affect_a_node_that_is_ready_again() {
    for is_stopped in [false, true] {
        let rig = Rig::start();
        rig.cloud.lock().delay = Duration::from_secs(10);
        if is_stopped {
            machine(&rig, "a", InstanceState::Stopped);
        }
        node(&rig, "a", "Unknown");
        pass(5).await;
        node(&rig, "a", "True");
        let ready = rig.api.get("nodes", "a");
        pass(60).await;
        assert_eq!(rig.api.get("nodes", "a"), ready);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopped_machine_is_out_of_service_until_it_is_back() {
    let mut rig = Rig::start();
    let manual = json!([{"key": OUT_OF_SERVICE, "value": "nodeshutdown", "effect": "NoExecute"}]);
    rig.api.merge("nodes", "manual", json!({"spec": {"taints": manual}}));
    for name in ["started", "ready", "manual"] {
        node(&rig, name, "Unknown");
        machine(&rig, name, InstanceState::Stopped);
        pass(1).await;
        let taints = taints(&rig, name);
        let mut keys: Vec<_> =
            taints.as_array().unwrap().iter().filter_map(|one| one["key"].as_str()).collect();
        keys.sort_unstable();
        assert_eq!(keys, ["node.cloudprovider.kubernetes.io/shutdown", OUT_OF_SERVICE]);
    }
    rig.replace_leader();
    machine(&rig, "started", InstanceState::Running);
    pass(6).await;
    assert_eq!(taints(&rig, "started"), json!([]));
    rig.cloud.lock().error = Some(Error::Failed("down".into()));
    node(&rig, "ready", "True");
    node(&rig, "manual", "True");
    pass(1).await;
    assert_eq!((taints(&rig, "ready"), taints(&rig, "manual")), (json!([]), manual));
}

fn route(destination: &str, target: RouteTarget) -> Route {
    Route { id: String::new(), destination: destination.parse().unwrap(), target }
}

fn routed_node(rig: &Rig, name: &str) -> Route {
    node(rig, name, "True");
    rig.api.merge("nodes", name, json!({"spec": {"podCIDRs": ["10.244.1.0/24"]}}));
    route("10.244.1.0/24", RouteTarget::Node(name.into()))
}

#[tokio::test(start_paused = true)]
async fn routes_follow_the_nodes_within_the_range_of_the_cluster() {
    let rig = Rig::start();
    let foreign = route("0.0.0.0/0", RouteTarget::Blackhole);
    rig.cloud.lock().routes = vec![foreign.clone(), route("10.244.9.0/24", RouteTarget::Other)];
    rig.cloud.lock().error = Some(Error::Failed("quota".into()));
    let (first, second) = (routed_node(&rig, "a"), routed_node(&rig, "b"));
    let reason = |name| rig.api.get("nodes", name)["status"]["conditions"][1]["reason"].clone();
    pass(1).await;
    assert!(reason("a") == "NoRouteCreated" && rig.has_event("FailedToCreateRoute"));
    rig.cloud.lock().error = None;
    pass(11).await;
    assert_eq!([reason("a"), reason("b")], ["RouteCreated", "NoRouteCreated"]);
    assert_eq!(rig.cloud.lock().routes, [foreign.clone(), first]);
    rig.api.delete("nodes", "a");
    pass(1).await;
    assert_eq!(rig.cloud.lock().routes, [foreign, second]);
    assert_eq!(reason("b"), "RouteCreated");
}

#[tokio::test(start_paused = true)]
async fn a_stale_cache_deletes_no_route() {
    let rig = Rig::start();
    pass(1).await;
    rig.api.stall_watches();
    let routes = vec![Route { id: "original".into(), ..routed_node(&rig, "a") }];
    rig.cloud.lock().routes.clone_from(&routes);
    pass(11).await;
    assert_eq!(rig.cloud.lock().routes, routes);
}

#[tokio::test(start_paused = true)]
async fn turning_routes_off_frees_the_nodes_without_one_and_changes_no_route() {
    let mut rig = Rig::start();
    let routes = vec![route("10.244.9.0/24", RouteTarget::Other)];
    rig.cloud.lock().routes.clone_from(&routes);
    rig.cloud.lock().error = Some(Error::Failed("quota".into()));
    routed_node(&rig, "a");
    pass(1).await;
    assert_eq!(rig.api.get("nodes", "a")["status"]["conditions"][1]["reason"], "NoRouteCreated");
    rig.configure_cloud_routes = false;
    rig.replace_leader();
    pass(1).await;
    rig.cloud.lock().error = None;
    pass(11).await;
    let ready = json!([{"type": "Ready", "status": "True"}]);
    assert_eq!(rig.api.get("nodes", "a")["status"]["conditions"], ready);
    assert_eq!(rig.cloud.lock().routes, routes);
}
