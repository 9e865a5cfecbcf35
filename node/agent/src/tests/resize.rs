//! In-place resize of running Pods.

use super::*;
use runtime::Containers;

fn spec(cpu: &str, memory: &str) -> Value {
    let list = json!({"cpu": cpu, "memory": memory});
    let resources = json!({"requests": list, "limits": list});
    json!({"containers": [{"name": "a", "image": "web", "resources": resources}]})
}

/// Starts a Pod `web` with 100m CPU and 32Mi memory, and changes its desired resources.
async fn resize(node: &Node, cpu: &str, memory: &str) {
    node.create_pod("web", spec("100m", "32Mi"));
    node.until_phase("web", "Running").await;
    let mut pod = node.api.get("pods", "default", "web").unwrap();
    pod["spec"]["containers"] = spec(cpu, memory)["containers"].clone();
    node.api.put("pods", pod);
}

fn condition(status: &Value, type_: &str) -> Option<Value> {
    status["conditions"].as_array()?.iter().find(|one| one["type"] == type_).cloned()
}

fn limits(status: &Value) -> &Value {
    &status["containerStatuses"][0]["resources"]["limits"]
}

#[tokio::test(start_paused = true)]
async fn the_cgroups_get_the_new_resources_without_a_restart() {
    let node = Node::start("resize");
    resize(&node, "100m", "48Mi").await;
    let is_done = |status: &Value| (limits(status)["memory"] == "48Mi").then(|| status.clone());
    let status = node.until("web", is_done).await;
    assert_eq!(status["containerStatuses"][0]["restartCount"], 0);
    let container = &node.runtime.list_containers().await.unwrap()[0];
    assert_eq!(container.config.resources.memory_bytes, 48 << 20);
    let sandbox = &node.runtime.list_pod_sandboxes().await.unwrap()[0];
    assert_eq!(sandbox.config.resources.memory_bytes, 48 << 20);
    node.until_event("web", "ResizeCompleted").await;
}

#[tokio::test(start_paused = true)]
async fn resources_beyond_the_nodes_capacity_are_infeasible_and_not_allocated() {
    let node = Node::start("infeasible");
    resize(&node, "900000", "32Mi").await;
    let is_pending =
        |status: &Value| Some((condition(status, "PodResizePending")?, status.clone()));
    let (pending, status) = node.until("web", is_pending).await;
    assert_eq!((&pending["status"], &pending["reason"]), (&json!("True"), &json!("Infeasible")));
    let message = pending["message"].as_str().unwrap();
    assert!(message.starts_with("Node didn't have enough capacity: cpu, requested: 900000000"));
    assert_eq!(limits(&status)["cpu"], "100m");
    assert_eq!(status["containerStatuses"][0]["allocatedResources"]["cpu"], "100m");
    // The resources are still free for other Pods.
    node.create_pod("next", spec("100m", "32Mi"));
    node.until_phase("next", "Running").await;
}

#[tokio::test(start_paused = true)]
async fn a_memory_limit_below_the_current_usage_is_an_error() {
    let node = Node::start("below-usage");
    resize(&node, "100m", "1Ki").await;
    let has_failed = |status: &Value| {
        let progress = condition(status, "PodResizeInProgress")?;
        (progress["reason"] == "Error").then(|| (progress, status.clone()))
    };
    let (progress, status) = node.until("web", has_failed).await;
    let message = progress["message"].as_str().unwrap();
    assert!(message.contains("memory limit (1024) below current usage"), "{message}");
    assert_eq!(limits(&status)["memory"], "32Mi");
    assert_eq!(condition(&status, "PodResizePending"), None);
}

#[tokio::test(start_paused = true)]
async fn a_pod_level_resize_restarts_containers_that_inherit_the_limit_and_ask_for_it() {
    let node = Node::start("pod-level");
    let policy = json!([{"resourceName": "memory", "restartPolicy": "RestartContainer"}]);
    let resources = |memory: &str| json!({"limits": {"memory": memory}});
    let container = json!({"name": "a", "image": "web", "resizePolicy": policy});
    node.create_pod("web", json!({"containers": [container], "resources": resources("32Mi")}));
    node.until_phase("web", "Running").await;
    let mut pod = node.api.get("pods", "default", "web").unwrap();
    pod["spec"]["resources"] = resources("48Mi");
    node.api.put("pods", pod);
    node.until("web", |status| (status["resources"] == resources("48Mi")).then_some(())).await;
    let running = node.until_running(|all| all.len() == 1).await;
    assert_eq!(
        (running[0].config.attempt, running[0].config.resources.memory_bytes),
        (1, 48 << 20)
    );
    let sandbox = &node.runtime.list_pod_sandboxes().await.unwrap()[0];
    assert_eq!(sandbox.config.resources.memory_bytes, 48 << 20);
}
