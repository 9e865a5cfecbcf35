//! Registration, heartbeat and restarts of the agent.

use super::*;
use runtime::{ContainerState, Containers};

fn ready_node(api: &Api) -> Option<Value> {
    api.get("nodes", "", "n1").filter(|node| is_true(&node["status"], "Ready"))
}

#[tokio::test(start_paused = true)]
async fn the_node_becomes_ready_with_its_address() {
    let node = Node::start("ready");
    let object = node.api.until(ready_node).await;
    let addresses = object["status"]["addresses"].as_array().unwrap();
    assert!(addresses.iter().any(|one| one["address"] == "10.0.0.1"), "{addresses:?}");
}

#[tokio::test(start_paused = true)]
async fn the_node_renews_its_lease() {
    let node = Node::start("lease");
    let lease = node.api.until(|api| api.get("leases", "kube-node-lease", "n1")).await;
    assert_eq!(lease["spec"]["holderIdentity"], "n1");
    let is_renewed = |api: &Api| {
        let renewed = api.get("leases", "kube-node-lease", "n1")?;
        (renewed["spec"]["renewTime"] != lease["spec"]["renewTime"]).then_some(())
    };
    node.api.until(is_renewed).await;
}

#[tokio::test(start_paused = true)]
async fn a_deleted_node_is_registered_again_with_its_pod_cidr() {
    let node = Node::start("registered-again");
    let before = node.api.until(ready_node).await;
    node.api.delete_now("nodes", "", "n1");
    let after = node.api.until(ready_node).await;
    assert_ne!(after["metadata"]["uid"], before["metadata"]["uid"]);
    assert_eq!(after["spec"]["podCIDR"], before["spec"]["podCIDR"]);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_agent_takes_over_running_pods() {
    let mut node = Node::start("restart");
    node.create_pod("web", long_running());
    let before = node.until_ready("web").await;
    node.stop_agent().await;
    node.create_pod("late", long_running());
    node.start_agent();
    let late = node.until_phase("late", "Running").await;
    let after = node.api.get("pods", "default", "web").unwrap()["status"].clone();
    assert_eq!(before["containerStatuses"], after["containerStatuses"]);
    assert_eq!(before["podIP"], after["podIP"]);
    assert_ne!(late["podIP"], after["podIP"]);
}

#[tokio::test(start_paused = true)]
async fn containers_of_a_pod_that_was_deleted_meanwhile_are_removed() {
    let mut node = Node::start("orphans");
    node.create_pod("web", long_running());
    node.until_phase("web", "Running").await;
    node.stop_agent().await;
    node.api.delete_now("pods", "default", "web");
    let mut events = node.runtime.events();
    node.start_agent();
    events.recv().await.unwrap();
    node.create_pod("next", long_running());
    node.until_phase("next", "Running").await;
    let containers = node.runtime.list_containers().await.unwrap();
    let running = containers.iter().filter(|one| one.state == ContainerState::Running);
    assert_eq!(running.count(), 1);
}
