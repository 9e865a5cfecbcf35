//! Order of starts, and reasons for restarts.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_rule_restarts_all_containers_once_also_across_restarts_of_the_agent() {
    let mut node = Node::start("restart-all");
    let rules = json!([{"action": "RestartAllContainers", "exitCodes": {"operator": "NotIn", "values": [0]}}]);
    let ruled = |name: &str| json!({"name": name, "image": "web", "restartPolicyRules": rules});
    let containers = [ruled("a"), ruled("b"), json!({"name": "c", "image": "web:exit-0"})];
    let inits = json!([{"name": "init", "image": "web:run-1s"}]);
    node.create_pod(
        "job",
        json!({"restartPolicy": "Never", "initContainers": inits, "containers": containers}),
    );
    node.until_phase("job", "Running").await;
    let first = node.until_running(|all| all.len() == 2).await;
    node.stop_agent().await;
    runtime::Containers::stop_container(
        &node.runtime,
        &first[0].id,
        None,
        std::time::Duration::ZERO,
    )
    .await
    .unwrap();
    node.start_agent();
    node.until_running(|all| all.len() == 1 && all[0].config.name == "init").await;
    node.stop_agent().await;
    node.start_agent();
    let has_restarted = |status: &Value| status["containerStatuses"][2]["restartCount"] == 1;
    let status = node.until("job", |status| has_restarted(status).then(|| status.clone())).await;
    assert_eq!(status["initContainerStatuses"][0]["restartCount"], 1);
    for container in node.until_running(|all| all.len() == 2).await {
        assert_eq!((container.config.attempt, &container.sandbox), (1, &first[0].sandbox));
    }
}

#[tokio::test(start_paused = true)]
async fn a_post_start_hook_holds_back_its_container_and_the_next() {
    let node = Node::start("post-start");
    let hooked = json!({"name": "a", "image": "web", "lifecycle": {"postStart": {"sleep": {"seconds": 20}}}});
    node.create_pod("web", json!({"containers": [hooked, {"name": "b", "image": "web"}]}));
    let all = node
        .until("web", |status| {
            Some(status["containerStatuses"].clone())
                .filter(|all| all[0]["containerID"].is_string())
        })
        .await;
    assert!(all[0]["ready"] == false && all[1]["containerID"].is_null(), "{all}");
    node.until_ready("web").await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_liveness_probe_restarts_a_container_that_then_exits_with_0() {
    let node = Node::start("liveness");
    let container = json!({"name": "a", "image": "web", "env": [{"name": "COMMAND", "value": "false"}],
        "livenessProbe": {"exec": {"command": ["$(COMMAND)"]}, "periodSeconds": 1}});
    node.create_pod("job", json!({"restartPolicy": "OnFailure", "containers": [container]}));
    let last = node
        .until("job", |status| {
            status["containerStatuses"][0]["lastState"].get("terminated").cloned()
        })
        .await;
    assert_eq!(last["exitCode"], 0);
}

#[tokio::test(start_paused = true)]
async fn a_new_image_ends_the_back_off() {
    let node = Node::start("new-image");
    node.create_pod("web", json!({"containers": [{"name": "a", "image": "web:exit-1"}]}));
    node.until("web", |status| status.to_string().contains("back-off 20s").then_some(())).await;
    let mut pod = node.api.get("pods", "default", "web").unwrap();
    pod["spec"]["containers"][0]["image"] = "web:exit-2".into();
    node.api.put("pods", pod);
    node.until("web", |status| status.to_string().contains("back-off 10s").then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn a_quick_change_of_the_image_leaves_the_pod_ready() {
    let node = Node::start("quick-change");
    node.create_pod("web", long_running());
    node.until("web", |status| is_true(status, "Ready").then_some(())).await;
    let mut pod = node.api.get("pods", "default", "web").unwrap();
    pod["spec"]["containers"][0]["image"] = "web:2".into();
    node.api.put("pods", pod);
    let version = || -> u64 {
        let pod = node.api.get("pods", "default", "web").unwrap();
        pod["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap()
    };
    let changed = version();
    tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    assert_eq!(version(), changed, "no status is written during the replacement");
    let is_replaced = |status: &Value| {
        assert!(is_true(status, "Ready"), "{status}");
        (status["containerStatuses"][0]["restartCount"] == 1).then_some(())
    };
    node.until("web", is_replaced).await;
}
