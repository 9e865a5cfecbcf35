//! Local ephemeral storage and volumes, with files on disk.

use super::*;
use runtime::Containers;
use std::path::PathBuf;

/// Starts a Pod, writes 1 MiB to a file of it, and waits until the Pod is evicted and its resources
/// are released; returns the status. `file` returns the path for the Pod's uid.
async fn evict(node: &mut Node, spec: Value, file: impl Fn(&Config, &str) -> PathBuf) -> Value {
    node.create_pod("pod", spec);
    node.until_phase("pod", "Running").await;
    let pod = node.api.get("pods", "default", "pod").unwrap();
    let file = file(&node.config, pod["metadata"]["uid"].as_str().unwrap());
    std::fs::create_dir_all(file.parent().unwrap()).unwrap();
    std::fs::write(&file, vec![1; 1 << 20]).unwrap();
    let is_released = |status: &Value| {
        let is_released = !is_true(status, "PodReadyToStartContainers");
        (status["phase"] == "Failed" && is_released).then(|| status.clone())
    };
    let status = node.until("pod", is_released).await;
    assert_eq!(status["reason"], "Evicted");
    assert_eq!(status["message"], node.until_event("pod", "Evicted").await);
    assert!(!file.exists(), "the disk space of an evicted Pod is freed");
    status
}

#[tokio::test(start_paused = true)]
async fn a_pod_is_evicted_when_an_empty_dir_exceeds_its_size_limit() {
    let mut node = Node::start_with("size-limit", |config| config.create_files = true);
    let mut spec = long_running();
    spec["volumes"] = json!([{"name": "scratch", "emptyDir": {"sizeLimit": "64Ki"}}]);
    let status = evict(&mut node, spec, |config, uid| {
        config.pod_dir(uid).join("volumes/kubernetes.io~empty-dir/scratch/file")
    })
    .await;
    let expected = "Usage of EmptyDir volume \"scratch\" exceeds the limit \"64Ki\". ";
    assert_eq!(status["message"], expected);
}

#[tokio::test(start_paused = true)]
async fn a_pod_is_evicted_when_the_logs_of_a_container_exceed_its_limit() {
    let mut node = Node::start_with("log-limit", |config| config.create_files = true);
    let container = |name: &str, limit: &str| {
        let limits = json!({"ephemeral-storage": limit});
        json!({"name": name, "image": "web", "resources": {"limits": limits}})
    };
    let spec = json!({"containers": [container("a", "64Ki"), container("b", "64Mi")]});
    let status = evict(&mut node, spec, |config, uid| {
        config.pod_logs("default", "pod", uid).join("a/0.log")
    })
    .await;
    let expected = "Container a exceeded its local ephemeral storage limit \"64Ki\". ";
    assert_eq!(status["message"], expected);
    let ended = &status["containerStatuses"][0]["state"]["terminated"];
    assert!(ended["exitCode"].is_i64(), "{status}");
    assert!(node.runtime.list_containers().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_event_for_an_unsupported_volume_names_its_kind_and_claim() {
    let node = Node::start_with("unsupported", |config| config.create_files = true);
    let claim = json!({"name": "orders-0", "namespace": "default", "uid": "c"});
    node.api.put(
        "persistentvolumeclaims",
        json!({"metadata": claim, "spec": {"volumeName": "pv"}, "status": {"phase": "Bound"}}),
    );
    let disk = json!({"iqn": "x", "lun": 0, "targetPortal": "files"});
    node.api.put(
        "persistentvolumes",
        json!({"metadata": {"name": "pv"}, "spec": {"claimRef": claim, "iscsi": disk}}),
    );
    let mut spec = long_running();
    let claim = json!({"claimName": "orders-0"});
    spec["volumes"] = json!([{"name": "data", "persistentVolumeClaim": claim}]);
    spec["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
    node.create_pod("pod", spec);
    let expected = "MountVolume.SetUp failed for volume \"pv\" : this node does not support volumes \
                    of kind iscsi (claim \"orders-0\")";
    assert_eq!(node.until_event("pod", "FailedMount").await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_starts_while_an_orphan_stops_keeps_its_volumes() {
    let mut node = Node::start_with("slow-orphan", |config| config.create_files = true);
    let start = async |node: &Node, name: &str| {
        let mut spec = long_running();
        spec["containers"][0]["env"] = json!([{"name": "TRIREME_STOP_DELAY", "value": "20s"}]);
        node.create_pod(name, spec);
        node.until_phase(name, "Running").await;
        let pod = node.api.get("pods", "default", name).unwrap();
        node.config.pod_dir(pod["metadata"]["uid"].as_str().unwrap())
    };
    let orphan = start(&node, "orphan").await;
    node.stop_agent().await;
    node.api.delete_now("pods", "default", "orphan");
    node.start_agent();
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    let new = start(&node, "new").await;
    assert!(orphan.exists(), "the orphan is still running");
    tokio::time::sleep(std::time::Duration::from_secs(30)).await;
    assert!(new.exists() && !orphan.exists());
}
