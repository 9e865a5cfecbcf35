//! The service controller.

use super::rig::{Rig, pass};
use crate::provider::{Error, Owner};
use serde_json::{Value, json};
use std::time::Duration;

const FINALIZERS: [&str; 1] = ["service.kubernetes.io/load-balancer-cleanup"];

fn service(rig: &Rig, name: &str, patch: Value) {
    let base = json!({"metadata": {"namespace": "ns"}, "spec": {"type": "LoadBalancer"}});
    rig.api.merge("services", name, api::patch::merge::apply(&base, &patch));
}

fn balancers(rig: &Rig) -> Vec<String> {
    rig.cloud.lock().balancers.keys().map(|owner| owner.name.clone()).collect()
}

fn address(rig: &Rig, name: &str) -> Value {
    rig.api.get("services", name)["status"]["loadBalancer"]["ingress"][0]["ip"].clone()
}

#[tokio::test(start_paused = true)]
async fn a_load_balancer_follows_the_nodes_and_the_type_of_its_service() {
    let rig = Rig::start();
    service(&rig, "web", json!({}));
    pass(1).await;
    assert_eq!(address(&rig, "web"), "192.0.2.1");
    let served = rig.api.get("services", "web");
    for (name, excluded) in [("a", Value::Null), ("b", json!("")), ("c", json!("false"))] {
        let labels = json!({"node.kubernetes.io/exclude-from-external-load-balancers": excluded});
        rig.api.merge("nodes", name, json!({"metadata": {"labels": labels}}));
    }
    pass(300).await;
    assert_eq!(rig.cloud.lock().balancers.values().next().unwrap(), &["a", "c"]);
    assert_eq!(rig.api.get("services", "web"), served, "no further write");
    service(&rig, "web", json!({"spec": {"type": "ClusterIP"}}));
    pass(1).await;
    let web = rig.api.get("services", "web");
    assert!(balancers(&rig).is_empty() && web["metadata"]["finalizers"][0].is_null());
    assert_eq!(web["status"], json!({"conditions": [], "loadBalancer": {}}));
    for step in ["Ensuring", "UnAvailable", "Ensured", "Updated", "Deleting", "Deleted"] {
        assert!(rig.has_event(&format!("{step}LoadBalancer")), "{step}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_stays_until_its_half_made_load_balancer_is_deleted() {
    let mut rig = Rig::start();
    rig.cloud.lock().error = Some(Error::Failed("timeout".into()));
    service(&rig, "web", json!({}));
    pass(1).await;
    rig.api.delete("services", "web");
    rig.replace_leader();
    pass(60).await;
    assert_eq!(rig.api.get("services", "web")["metadata"]["finalizers"], json!(FINALIZERS));
    assert!(balancers(&rig) == ["web"] && rig.has_event("SyncLoadBalancerFailed"));
    rig.cloud.lock().error = None;
    pass(300).await;
    assert!(balancers(&rig).is_empty() && rig.api.list("services").is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_late_request_of_a_replaced_leader_leaks_no_load_balancer() {
    let mut rig = Rig::start();
    rig.cloud.lock().delay = Duration::from_secs(30);
    service(&rig, "web", json!({}));
    pass(1).await;
    rig.replace_leader();
    rig.api.delete("services", "web");
    pass(1).await;
    assert!(balancers(&rig).is_empty() && rig.api.list("services").is_empty());
    service(&rig, "web", json!({}));
    pass(40).await;
    assert_eq!(balancers(&rig), ["web", "web"]);
    pass(120).await;
    let left: Vec<_> = rig.cloud.lock().balancers.keys().map(|owner| json!(owner.uid)).collect();
    assert_eq!(left, [rig.api.get("services", "web")["metadata"]["uid"].clone()]);
}

#[tokio::test(start_paused = true)]
async fn a_removed_finalizer_leaks_no_load_balancer() {
    let rig = Rig::start();
    service(&rig, "web", json!({}));
    pass(1).await;
    assert_eq!(balancers(&rig), ["web"]);
    service(&rig, "web", json!({"metadata": {"finalizers": null}}));
    rig.api.delete("services", "web");
    pass(1).await;
    assert!(balancers(&rig).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_stale_cache_deletes_no_load_balancer() {
    let rig = Rig::start();
    pass(110).await;
    rig.api.stall_watches();
    // With a status, so that a deleted load balancer would not be created again.
    service(&rig, "web", foreign_status());
    let owner = Owner::of(&serde_json::from_value(rig.api.get("services", "web")).unwrap());
    rig.cloud.lock().balancers.insert(owner, Vec::new());
    pass(20).await;
    assert!(rig.has_event("LoadBalancerImplementedElsewhere"), "the sweep has queued the Service");
    assert_eq!(balancers(&rig), ["web"]);
}

fn foreign_status() -> Value {
    json!({"metadata": {"finalizers": FINALIZERS}, "status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.99"}]}}})
}

#[tokio::test(start_paused = true)]
async fn services_of_other_controllers_are_left_alone_until_they_are_handed_over() {
    let mut rig = Rig::start();
    service(&rig, "overwritten", json!({}));
    pass(1).await;
    service(&rig, "class", json!({"spec": {"loadBalancerClass": "other"}}));
    for name in ["overwritten", "served", "deleted"] {
        service(&rig, name, foreign_status());
    }
    rig.api.delete("services", "deleted");
    let before = rig.api.list("services");
    rig.replace_leader();
    pass(200).await;
    assert_eq!(rig.api.list("services"), before);
    rig.api.merge("services", "served", json!({"status": null}));
    rig.api.delete("services", "overwritten");
    pass(1).await;
    assert_eq!(balancers(&rig), ["served"]);
}

#[tokio::test(start_paused = true)]
async fn an_external_manager_keeps_nodes_and_services_until_its_lease_is_deleted() {
    let rig = Rig::start();
    service(&rig, "earlier", json!({}));
    pass(1).await;
    rig.api.merge(
        "leases",
        "cloud-controller-manager",
        json!({"metadata": {"namespace": "kube-system"}}),
    );
    pass(1).await;
    rig.api.delete("services", "earlier");
    service(&rig, "plain", json!({}));
    service(&rig, "class", json!({"spec": {"loadBalancerClass": "fake"}}));
    rig.api.merge("nodes", "a", json!({"spec": {"providerID": "other://a"}}));
    pass(200).await;
    assert_eq!(balancers(&rig), ["class"]);
    assert_eq!((rig.api.list("services").len(), rig.api.list("nodes").len()), (3, 1));
    rig.api.delete("leases", "cloud-controller-manager");
    pass(1).await;
    assert_eq!(balancers(&rig), ["class", "plain"]);
    assert!(rig.api.get("services", "earlier").is_null());
}
