//! Lifecycle of Pods, from their creation to their deletion.

use super::*;
use runtime::Containers;

fn waiting(status: &Value) -> &Value {
    &status["containerStatuses"][0]["state"]["waiting"]
}

#[tokio::test(start_paused = true)]
async fn a_pod_becomes_ready_with_an_address_and_events() {
    let node = Node::start("ready");
    node.create_pod("web", long_running());
    let status = node.until_ready("web").await;
    assert_eq!(status["phase"], "Running");
    assert_eq!(status["podIP"], "10.244.1.2");
    assert_eq!(status["hostIP"], "10.0.0.1");
    assert!(is_true(&status, "PodReadyToStartContainers") && is_true(&status, "Initialized"));
    let container = &status["containerStatuses"][0];
    assert_eq!((&container["ready"], &container["started"]), (&json!(true), &json!(true)));
    for reason in ["Pulling", "Pulled", "Created", "Started"] {
        node.until_event("web", reason).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_pod_is_stopped_and_its_object_and_sandbox_are_removed() {
    let mut node = Node::start("deleted");
    node.create_pod("web", long_running());
    node.until_phase("web", "Running").await;
    node.api.delete_gracefully("default", "web");
    node.until_deleted("web").await;
    node.until_event("web", "Killing").await;
    node.stop_agent().await;
    assert!(node.runtime.list_pod_sandboxes().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_pod_whose_object_is_gone_is_stopped() {
    let node = Node::start("gone");
    node.create_pod("web", long_running());
    node.until_phase("web", "Running").await;
    let mut events = node.runtime.events();
    node.api.delete_now("pods", "default", "web");
    let event = events.recv().await.unwrap();
    assert!(matches!(event, runtime::Event::Exited { .. }), "{event:?}");
}

#[tokio::test(start_paused = true)]
async fn a_pod_succeeds_when_its_containers_have_exited_with_0() {
    let node = Node::start("succeeded");
    node.create_pod("job", exiting("OnFailure", 0));
    let status = node.until_phase("job", "Succeeded").await;
    let state = &status["containerStatuses"][0]["state"];
    assert_eq!(state["terminated"]["reason"], "Completed");
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_never_restarts_fails_with_its_container() {
    let node = Node::start("failed");
    node.create_pod("job", exiting("Never", 3));
    let status = node.until_phase("job", "Failed").await;
    assert_eq!(status["containerStatuses"][0]["state"]["terminated"]["exitCode"], 3);
    assert!(!is_true(&status, "PodReadyToStartContainers"));
}

#[tokio::test(start_paused = true)]
async fn a_crashing_container_restarts_at_once_and_then_with_a_growing_delay() {
    let node = Node::start("crash-loop");
    node.create_pod("crash", exiting("Always", 1));
    let mut messages = Vec::new();
    for restarts in 1..=3 {
        let container = node
            .until("crash", |status| {
                let is_waiting = waiting(status)["reason"] == "CrashLoopBackOff";
                let container = &status["containerStatuses"][0];
                (is_waiting && container["restartCount"] == restarts).then(|| container.clone())
            })
            .await;
        assert_eq!(container["lastState"]["terminated"]["exitCode"], 1);
        let message = container["state"]["waiting"]["message"].as_str().unwrap();
        messages.push(message.split(" pod=").next().unwrap().to_owned());
    }
    let expected = ["10s", "20s", "40s"]
        .map(|delay| format!("back-off {delay} restarting failed container=a"));
    assert_eq!(messages, expected);
}

#[tokio::test(start_paused = true)]
async fn init_containers_run_before_the_others() {
    let node = Node::start("init");
    let mut spec = long_running();
    let mut init = exiting("Always", 0)["containers"][0].clone();
    init["name"] = "init".into();
    let sidecar = json!({"name": "side", "image": "web", "restartPolicy": "Always"});
    spec["initContainers"] = json!([init, sidecar]);
    node.create_pod("pod", spec);
    let status = node.until_ready("pod").await;
    let inits = &status["initContainerStatuses"];
    assert_eq!(inits[0]["state"]["terminated"]["reason"], "Completed");
    assert_eq!(inits[1]["ready"], true);
}

#[tokio::test(start_paused = true)]
async fn a_missing_image_with_pull_policy_never_is_reported() {
    let node = Node::start("missing-image");
    let container = json!({"name": "a", "image": "missing", "imagePullPolicy": "Never"});
    node.create_pod("pod", json!({"containers": [container]}));
    let is_reported =
        |status: &Value| (waiting(status)["reason"] == "ErrImageNeverPull").then_some(());
    node.until("pod", is_reported).await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_with_a_user_namespace_does_not_start() {
    let node = Node::start("user-namespace");
    let mut spec = long_running();
    spec["hostUsers"] = false.into();
    node.create_pod("pod", spec);
    let message = node.until_event("pod", "FailedCreatePodSandBox").await;
    assert!(message.contains("user namespaces are not supported"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn a_pod_whose_runtime_class_is_not_configured_does_not_start() {
    let node = Node::start("runtime-class");
    let class = json!({"metadata": {"name": "vm"}, "handler": "missing-vm"});
    node.api.put("runtimeclasses", class);
    let mut spec = long_running();
    spec["runtimeClassName"] = "vm".into();
    node.create_pod("pod", spec);
    let message = node.until_event("pod", "FailedCreatePodSandBox").await;
    assert!(message.starts_with("Failed to create pod sandbox: "), "{message}");
    assert!(message.ends_with("no runtime for \"missing-vm\" is configured"), "{message}");
    let is_creating =
        |status: &Value| (waiting(status)["reason"] == "ContainerCreating").then(|| status.clone());
    assert_eq!(node.until("pod", is_creating).await["phase"], "Pending");
}

#[tokio::test(start_paused = true)]
async fn a_pod_starts_when_its_missing_config_map_is_created() {
    let node = Node::start("config-map");
    let from = json!([{"configMapRef": {"name": "settings"}}]);
    node.create_pod("pod", json!({"containers": [{"name": "a", "image": "web", "envFrom": from}]}));
    let is_waiting = |status: &Value| {
        let waiting = waiting(status);
        (waiting["reason"] == "CreateContainerConfigError"
            && waiting["message"] == "configmap \"settings\" not found")
            .then_some(())
    };
    node.until("pod", is_waiting).await;
    let meta = json!({"name": "settings", "namespace": "default"});
    node.api.put("configmaps", json!({"metadata": meta, "data": {"A": "1"}}));
    node.until_phase("pod", "Running").await;
    let containers = node.runtime.list_containers().await.unwrap();
    assert!(containers[0].config.env.contains(&("A".into(), "1".into())));
}

#[tokio::test(start_paused = true)]
async fn readiness_follows_the_readiness_probe() {
    let node = Node::start("readiness");
    let spec = |command: &str| {
        let probe = json!({"exec": {"command": [command]}, "periodSeconds": 1,
            "failureThreshold": 1});
        json!({"containers": [{"name": "a", "image": "web", "readinessProbe": probe}]})
    };
    node.create_pod("ready", spec("true"));
    node.create_pod("unready", spec("false"));
    node.until_ready("ready").await;
    node.until_event("unready", "Unhealthy").await;
    assert!(!is_true(&node.until_phase("unready", "Running").await, "Ready"));
}

#[tokio::test(start_paused = true)]
async fn a_full_node_rejects_pods() {
    let node = Node::start_with("full", |config| config.max_pods = 1);
    node.create_pod("first", long_running());
    node.until_phase("first", "Running").await;
    node.create_pod("second", long_running());
    let status = node.until_phase("second", "Failed").await;
    assert_eq!(status["reason"], "OutOfpods");
}

#[tokio::test(start_paused = true)]
async fn a_static_pod_has_a_mirror_pod_until_its_manifest_is_removed() {
    let manifests = Dir::new("manifests");
    let manifest = manifests.path().join("web.yaml");
    let text = "metadata: {name: web}\nspec: {containers: [{name: a, image: web}]}\n";
    std::fs::write(&manifest, text).unwrap();
    let node =
        Node::start_with("static", |config| config.manifests = Some(manifests.path().to_owned()));
    node.until_phase("web-n1", "Running").await;
    let first = node.api.get("pods", "default", "web-n1").unwrap();
    node.api.delete_now("pods", "default", "web-n1");
    node.until_phase("web-n1", "Running").await;
    let second = node.api.get("pods", "default", "web-n1").unwrap();
    assert_ne!(first["metadata"]["uid"], second["metadata"]["uid"]);
    assert_eq!(first["status"]["containerStatuses"], second["status"]["containerStatuses"]);
    std::fs::remove_file(&manifest).unwrap();
    node.until_deleted("web-n1").await;
    assert!(node.runtime.list_containers().await.unwrap().is_empty());
}
