//! Storage drivers by the Container Storage Interface, with the driver in `tests/clients/csi`.

use anyhow::{Context, Result};
use harness::{Cluster, Load, Options, Slot, repository_file};
use http::Method;
use requirements::{Requirement, require};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use suite::KUBECTL;
use suite::namespace::{Namespace, shell, with};
use suite::shared::{ClusterRef, SharedCluster};
use suite::wait::{until, until_some};
use tokio::sync::Mutex;

const IMAGE: Requirement = Requirement::Condition("the image of `make clients ONLY=csi`", || {
    std::env::var_os("CSI_DRIVER").is_some()
});
const DRIVER: &str = "directories.csi.example.com";
const NODES: [&str; 2] = ["node-1", "node-2"];
/// Sleeps until it is killed.
const STAY: &str = "exec sleep 1000";
const ATTACHMENTS: &str = "/apis/storage.k8s.io/v1/volumeattachments";

/// The cluster of the tests that disturb no other.
static CLUSTER: SharedCluster = SharedCluster::new(options);

fn image() -> String {
    std::env::var("CSI_DRIVER").expect("CSI_DRIVER is the driver's image archive")
}

fn options() -> Options {
    let flags = vec![format!("--import={}", image())];
    Options { masters: 1, nodes: NODES.len(), flags, ..Options::default() }
}

/// Acquires the shared cluster, with the driver.
async fn shared_cluster() -> Result<ClusterRef> {
    static INSTALLING: Mutex<()> = Mutex::const_new(());
    let cluster = CLUSTER.acquire().await?;
    let _installing = INSTALLING.lock().await;
    install_driver(&cluster).await?;
    Ok(cluster)
}

async fn install_driver(cluster: &Cluster) -> Result<()> {
    install_controller(cluster).await?;
    install_on_nodes(cluster).await
}

async fn install_controller(cluster: &Cluster) -> Result<()> {
    // Definitions and roles of the sidecars.
    let upstream = Path::new(&image()).with_extension("yaml").display().to_string();
    cluster.kubectl().stdout(&["apply", "-f", &upstream]).await?;
    cluster.kubectl().stdout(&["wait", "crd", "--all", "--for=condition=Established"]).await?;
    install(cluster, "controller.yaml", "").await
}

async fn install_on_nodes(cluster: &Cluster) -> Result<()> {
    for node in NODES {
        install(cluster, "node.yaml", node).await?;
    }
    Ok(())
}

/// Applies a manifest of the driver.
async fn install(cluster: &Cluster, manifest: &str, node: &str) -> Result<()> {
    let manifest = repository_file(&format!("tests/clients/csi/{manifest}"));
    let dir = cluster.dir().to_str().context("a path in UTF-8")?;
    let manifest = std::fs::read_to_string(manifest)?.replace("DIR", dir).replace("NODE", node);
    let applied = cluster.kubectl().pipe(&["apply", "-f", "-"], manifest.as_bytes()).await?;
    anyhow::ensure!(applied.ok, "{}", applied.stderr);
    Ok(())
}

/// Spec of a Pod on a node with a volume at `/data`.
fn mounting(node: &str, script: &str, source: Value) -> Value {
    let mounts = json!({"volumeMounts": [{"name": "data", "mountPath": "/data"}]});
    json!({"containers": [with(shell(script), mounts)],
        "nodeSelector": {"kubernetes.io/hostname": node},
        "volumes": [with(json!({"name": "data"}), source)]})
}

fn inline() -> Value {
    json!({"csi": {"driver": DRIVER}})
}

fn claimed() -> Value {
    json!({"persistentVolumeClaim": {"claimName": "data"}})
}

/// Creates a claim to a volume of the driver.
async fn claim(ns: &Namespace) -> Result<Value> {
    claim_with(ns, "data", json!({})).await
}

async fn claim_with(ns: &Namespace, name: &str, fields: Value) -> Result<Value> {
    let spec = json!({"accessModes": ["ReadWriteOnce"], "storageClassName": "directories",
        "resources": {"requests": {"storage": "16Mi"}}});
    let spec = with(spec, fields);
    ns.post("v1/persistentvolumeclaims", json!({"metadata": {"name": name}, "spec": spec})).await
}

/// Volumes that the driver has, by their directories.
fn volumes(cluster: &Cluster) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(cluster.dir().join("csi-volumes/volumes"));
    let paths = entries.into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.is_dir()).collect()
}

/// Mount points of the driver for a Pod.
fn mounts(cluster: &Cluster, node: &str, pod: &Value) -> Result<usize> {
    let uid = pod["metadata"]["uid"].as_str().context("a uid")?;
    let dir = cluster.dir().join(node).join("kubelet/pods").join(uid);
    let table = std::fs::read_to_string("/proc/self/mounts")?;
    let points = table.lines().filter_map(|line| line.split(' ').nth(1));
    Ok(points.filter(|point| Path::new(point).starts_with(&dir)).count())
}

#[tokio::test]
async fn a_pod_waits_for_its_driver() -> Result<()> {
    require!(Containers, KUBECTL, IMAGE);
    let _slot = Slot::isolated(Load::Heavy).await?;
    let mut cluster = Cluster::start(options()).await?;
    install_controller(&cluster).await?;
    let ns = Namespace::create(&cluster, "early").await?;
    ns.pod("web", mounting("node-1", STAY, inline())).await?;
    ns.until_event("web", "FailedMount", "not found in the list of registered CSI drivers").await;
    install_on_nodes(&cluster).await?;
    ns.until_ready("web").await;
    for node in NODES {
        let path = format!("/apis/storage.k8s.io/v1/csinodes/{node}");
        let found = until_some(&format!("{node} has the driver"), || async {
            let found = ns.client.request(Method::GET, &path, None).await.ok()?;
            Some(found["spec"]["drivers"][0].clone()).filter(|driver| driver["name"] == DRIVER)
        })
        .await;
        assert_eq!((&found["nodeID"], &found["allocatable"]["count"]), (&json!(node), &json!(20)));
        let path = format!("/api/v1/nodes/{node}");
        let found = ns.client.request(Method::GET, &path, None).await?;
        let labels = &found["metadata"]["labels"];
        assert_eq!(labels[format!("{DRIVER}/node")], node, "topology of the driver");
    }
    cluster.stop().await
}

#[tokio::test]
async fn data_follow_a_pod_to_another_node() -> Result<()> {
    require!(Containers, KUBECTL, IMAGE);
    let _slot = Slot::isolated(Load::Heavy).await?;
    let mut cluster = Cluster::start(options()).await?;
    install_driver(&cluster).await?;
    let ns = Namespace::create(&cluster, "moving").await?;
    claim(&ns).await?;
    let script = format!("echo row >>/data/rows && {STAY}");
    let group = json!({"securityContext": {"fsGroup": 2000}});
    for (node, rows) in [("node-1", "row\n"), ("node-2", "row\nrow\n")] {
        ns.pod("db", with(mounting(node, &script, claimed()), group.clone())).await?;
        let pod = ns.until_ready("db").await;
        assert_eq!(ns.exec("db", "cat /data/rows").await?, rows);
        assert_eq!(ns.exec("db", "stat -c %g /data/rows").await?, "2000\n", "fsGroup");
        assert_eq!(mounts(&cluster, node, &pod)?, 1);
        // The driver attaches a volume to one node only: this waits for the other one to detach.
        let path = format!("/api/v1/nodes/{node}");
        until(&format!("{node} lists the volume"), || async {
            let node = ns.client.request(Method::GET, &path, None).await.unwrap_or_default();
            let attached = &node["status"]["volumesAttached"][0]["name"];
            let name = attached.as_str().unwrap_or_default();
            name.starts_with(&format!("kubernetes.io/csi/{DRIVER}^pvc-"))
                && node["status"]["volumesInUse"] == json!([name])
        })
        .await;
        ns.kubectl.stdout(&["delete", "pod", "-n", "moving", "db", "--wait"]).await?;
        assert_eq!(mounts(&cluster, node, &pod)?, 0, "unmounted before the Pod is gone");
    }
    ns.delete("v1/persistentvolumeclaims", "data").await?;
    until("attachment and volume are gone", || async {
        let listed = ns.client.request(Method::GET, ATTACHMENTS, None).await.unwrap_or_default();
        let is_detached = listed["items"].as_array().is_some_and(Vec::is_empty);
        let is_left = |path: &PathBuf| path.join("rows").exists();
        is_detached && !volumes(&cluster).iter().any(is_left)
    })
    .await;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_ends_with_its_pod() -> Result<()> {
    require!(Containers, KUBECTL, IMAGE);
    let cluster = shared_cluster().await?;
    let ns = cluster.namespace("inline").await?;
    let spec = mounting("node-1", &format!("echo x >/data/inline && {STAY}"), inline());
    ns.pod("scratch", spec).await?;
    ns.until_ready("scratch").await;
    assert_eq!(ns.exec("scratch", "cat /data/pod").await?, "scratch", "podInfoOnMount");
    let is_inline = |path: &PathBuf| path.join("inline").exists();
    assert!(volumes(&cluster).iter().any(is_inline));
    ns.delete("v1/pods", "scratch").await?;
    until("the volume is gone", || async { !volumes(&cluster).iter().any(is_inline) }).await;
    cluster.release().await
}

#[tokio::test]
async fn a_restarted_agent_unmounts_volumes_of_deleted_pods() -> Result<()> {
    require!(Containers, KUBECTL, IMAGE);
    let _slot = Slot::isolated(Load::Heavy).await?;
    let mut cluster = Cluster::start(options()).await?;
    install_driver(&cluster).await?;
    let ns = Namespace::create(&cluster, "restart").await?;
    claim(&ns).await?;
    let [stays, goes] = ["stays", "goes"];
    ns.pod(stays, mounting("node-2", STAY, claimed())).await?;
    ns.pod(goes, mounting("node-2", STAY, inline())).await?;
    let (staying, going) = (ns.until_ready(stays).await, ns.until_ready(goes).await);
    cluster.host("kill", "node-2").await?;
    let force = ["delete", "pod", "-n", "restart", goes, "--force", "--grace-period=0"];
    ns.kubectl.stdout(&force).await?;
    assert_eq!(mounts(&cluster, "node-2", &going)?, 1);
    cluster.host("start", "node-2").await?;
    until("the volume of the deleted Pod is unmounted", || async {
        mounts(&cluster, "node-2", &going).is_ok_and(|count| count == 0)
    })
    .await;
    assert_eq!(mounts(&cluster, "node-2", &staying)?, 1, "its Pod still runs");
    ns.kubectl.stdout(&["delete", "pod", "-n", "restart", stays, "--wait"]).await?;
    assert_eq!(mounts(&cluster, "node-2", &staying)?, 0, "found again after the restart");
    cluster.stop().await
}

/// Waits until the status of the claim `data` has a value; returns the status.
async fn until_status(ns: &Namespace, field: &str, value: &str) -> Value {
    let path = format!("{}/data", ns.path("v1/persistentvolumeclaims"));
    until_some(&format!("the claim has {field} {value}"), || async {
        let status = ns.client.request(Method::GET, &path, None).await.ok()?["status"].take();
        (status[field]["storage"] == value).then_some(status)
    })
    .await
}

async fn resize(ns: &Namespace, size: &str) -> Result<String> {
    let patch = json!({"spec": {"resources": {"requests": {"storage": size}}}});
    ns.kubectl.stdout(&["patch", "pvc", "data", "-p", &patch.to_string()]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_is_expanded_online_and_offline() -> Result<()> {
    require!(Containers, KUBECTL, IMAGE);
    const STATE: &str = "allocatedResourceStatuses";
    let cluster = shared_cluster().await?;
    let ns = cluster.namespace("growing").await?;
    claim(&ns).await?;
    ns.pod("online", mounting("node-1", STAY, claimed())).await?;
    ns.until_ready("online").await;
    resize(&ns, "32Mi").await?;
    let status = until_status(&ns, "capacity", "32Mi").await;
    assert!(status[STATE].is_null() && !status.to_string().contains("Resiz"), "{status}");
    assert_eq!(ns.exec("online", "cat /data/expanded").await?, "32Mi please", "size and Secret");
    ns.until_event("data", "FileSystemResizeSuccessful", "NodeExpandVolume succeeded").await;
    until("the node reports the volume's usage", || async {
        let metrics = ns.client.text("/api/v1/nodes/node-1/proxy/metrics").await;
        metrics.is_ok_and(|text| text.contains("volume_stats_used_bytes{namespace=\"growing\""))
    })
    .await;

    ns.kubectl.stdout(&["delete", "pod", "online", "--wait"]).await?;
    resize(&ns, "48Mi").await?;
    assert_eq!(until_status(&ns, STATE, "NodeResizePending").await["capacity"]["storage"], "32Mi");
    let script = format!("grep 48Mi /data/expanded && {STAY}");
    let never = json!({"restartPolicy": "Never"});
    ns.pod("offline", with(mounting("node-2", &script, claimed()), never)).await?;
    ns.until_ready("offline").await;
    until_status(&ns, "capacity", "48Mi").await;

    resize(&ns, "2Ti").await?;
    let status = until_status(&ns, STATE, "NodeResizeInfeasible").await;
    assert!(status["conditions"].to_string().contains("NodeResizeError"), "{status}");
    ns.until_event("offline", "VolumeResizeFailed", "code = OutOfRange desc = too large").await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_are_restored_and_claims_cloned() -> Result<()> {
    require!(Containers, KUBECTL, IMAGE);
    let cluster = shared_cluster().await?;
    let ns = cluster.namespace("copies").await?;
    claim(&ns).await?;
    ns.pod("db", mounting("node-1", STAY, claimed())).await?;
    ns.until_ready("db").await;
    ns.exec("db", "echo before >/data/text").await?;
    let snapshot = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot",
        "metadata": {"name": "daily"}, "spec": {"source": {"persistentVolumeClaimName": "data"}}});
    let snapshots = "snapshot.storage.k8s.io/v1/volumesnapshots";
    ns.post(snapshots, snapshot).await?;
    let path = format!("{}/daily", ns.path(snapshots));
    until("the snapshot is ready", || async {
        let found = ns.client.request(Method::GET, &path, None).await;
        found.is_ok_and(|found| found["status"]["readyToUse"] == true)
    })
    .await;
    ns.exec("db", "echo after >/data/text").await?;
    let restore = json!({"dataSourceRef": {
        "apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "daily"}});
    let clone = json!({"dataSource": {"kind": "PersistentVolumeClaim", "name": "data"}});
    for (name, source, text) in [("restored", restore, "before\n"), ("clone", clone, "after\n")] {
        claim_with(&ns, name, source).await?;
        let volume = json!({"persistentVolumeClaim": {"claimName": name}});
        ns.pod(name, mounting("node-2", STAY, volume)).await?;
        ns.until_ready(name).await;
        assert_eq!(ns.exec(name, "cat /data/text").await?, text);
    }
    ns.delete(snapshots, "daily").await?;
    until("the driver has deleted the snapshot", || async {
        let left = std::fs::read_dir(cluster.dir().join("csi-volumes/snapshots"));
        left.is_ok_and(|left| left.count() == 0)
    })
    .await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_waits_for_storage_capacity() -> Result<()> {
    require!(Containers, KUBECTL, IMAGE);
    let cluster = shared_cluster().await?;
    let ns = cluster.namespace("capacity").await?;
    claim_with(&ns, "data", json!({"resources": {"requests": {"storage": "5Gi"}}})).await?;
    ns.pod("large", with(mounting("", STAY, claimed()), json!({"nodeSelector": {}}))).await?;
    ns.until_event("large", "FailedScheduling", "2 node(s) did not have enough free storage").await;
    let pool = json!({"metadata": {"name": "new-disk"}, "storageClassName": "directories",
        "capacity": "9Gi", "nodeTopology": {"matchLabels": {format!("{DRIVER}/node"): "node-2"}}});
    ns.post("storage.k8s.io/v1/csistoragecapacities", pool).await?;
    assert_eq!(ns.until_ready("large").await["spec"]["nodeName"], "node-2");
    cluster.release().await
}

/// Named to start after the other tests of this module.
#[tokio::test]
async fn zz_cluster_with_a_driver_stops_cleanly() -> Result<()> {
    require!(Containers, KUBECTL, IMAGE);
    CLUSTER.stop().await.map(drop)
}
