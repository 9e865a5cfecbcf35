//! A runtime that behaves like an engine: it may be absent, and has no self-fencing.

use super::*;
use client::self_fencing::{POD_ANNOTATION, Promise};
use runtime::Runtime;

async fn until_node(node: &Node, status: &str) -> String {
    // Waits have a shorter timeout than the node's checks.
    tokio::time::sleep(3 * node.config.profile.observe_interval()).await;
    let message = |api: &Api| {
        let all = api.get("nodes", "", "n1")?["status"]["conditions"].as_array()?.clone();
        let ready = all.iter().find(|one| one["type"] == "Ready" && one["status"] == status)?;
        Some(ready["message"].to_string())
    };
    node.api.until(message).await
}

#[tokio::test(start_paused = true)]
async fn an_absent_engine_makes_the_node_not_ready_and_leaves_its_pods() {
    let mut node = Node::start("absent-engine");
    node.runtime.act_as_engine(false);
    node.create_pod("web", long_running());
    assert!(until_node(&node, "False").await.contains("unix:///simulated.sock"));
    assert!(node.api.get("leases", "kube-node-lease", "n1").is_some());
    node.runtime.act_as_engine(true);
    let before = node.until_ready("web").await;
    for restarts_agent in [false, true] {
        node.runtime.act_as_engine(false);
        if restarts_agent {
            node.stop_agent().await;
            node.start_agent();
        }
        assert!(until_node(&node, "False").await.contains("unix:///simulated.sock"));
        node.runtime.act_as_engine(true);
        until_node(&node, "True").await;
        assert_eq!(node.until_ready("web").await["containerStatuses"], before["containerStatuses"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_runtime_without_self_fencing_makes_no_promise() {
    let mut node = Node::start("engine-fencing");
    node.runtime.act_as_engine(true);
    let metadata =
        json!({"name": "db", "namespace": "default", "annotations": {POD_ANNOTATION: "true"}});
    let mut spec = long_running();
    spec["nodeName"] = "n1".into();
    node.api.put("pods", json!({"metadata": metadata, "spec": spec}));
    assert!(node.until_event("db", "SelfFencingIgnored").await.contains("container runtime"));
    assert!(node.until_running(|all| all.len() == 1).await[0].config.lease.is_none());
    let lease = node.api.get("leases", "kube-node-lease", "n1").unwrap();
    assert!(Promise::of(&serde_json::from_value(lease).unwrap()).is_none());
    assert!(node.runtime.lease().is_none());
    node.stop_agent().await;
    node.config.self_fencing = Some(client::self_fencing::MAX_TIMEOUT);
    node.start_agent();
    let error = node.agent.take().unwrap().await.unwrap().unwrap_err();
    assert!(error.text().contains("--self-fencing-seconds"));
}

#[tokio::test(start_paused = true)]
async fn a_sandbox_that_has_died_is_replaced() {
    let node = Node::start("dead-sandbox");
    node.create_pod("web", long_running());
    let first = node.until_running(|all| all.len() == 1).await.remove(0).sandbox;
    runtime::Containers::stop_pod_sandbox(&node.runtime, &first).await.unwrap();
    node.until_running(|all| all.len() == 1 && all[0].sandbox != first).await;
    node.until_event("web", "SandboxChanged").await;
}
