//! Nodes that run out of memory, process ids, disk space and inodes. Reservations and small file systems in memory
//! keep the machine itself from running out.

use anyhow::{Result, ensure};
use harness::registry::{Access, Image, Packing, Registry};
use harness::{Cluster, Options};
use http::Method;
use nix::mount::{MntFlags, umount2};
use requirements::require;
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use suite::namespace::{Namespace, container_status, is_ready, shell, with};
use suite::wait::until;
use suite::{KUBECTL, REGISTRY, SLEEP};

const NODE: &str = "node-1";

/// Starts a master and a node without Pods.
async fn start(node_flags: &[&str]) -> Result<(Cluster, Namespace)> {
    let own = ["eviction-pressure-transition-period=0s"].iter().chain(node_flags);
    let mut flags: Vec<String> = own.map(|flag| format!("--node-flag=--{flag}")).collect();
    flags.push("--server-flag=--disable=dns,metrics".into());
    let options = Options { masters: 1, nodes: 1, flags, ..Options::default() };
    let cluster = Cluster::isolated(options.with_upstream_profile()).await?;
    let ns = Namespace::create(&cluster, "pressure").await?;
    Ok((cluster, ns))
}

/// Flag that leaves 300 MiB for all Pods.
fn reserve_memory() -> Result<String> {
    let huge_pages: u64 = runtime::cgroup::huge_pages::pools().values().sum();
    let memory = nix::sys::sysinfo::sysinfo()?.ram_total() - huge_pages;
    Ok(format!("system-reserved=memory={}", memory - (300 << 20)))
}

/// Spec of a Pod that runs a script and stays, with emptyDirs at `/disk` and `/memory`.
fn spec(script: &str, requests: Value) -> Value {
    let mounts =
        ["disk", "memory"].map(|name| json!({"name": name, "mountPath": format!("/{name}")}));
    let fields = json!({"volumeMounts": mounts, "resources": {"requests": requests}});
    json!({"nodeName": NODE, "restartPolicy": "Never",
        "containers": [with(shell(&format!("{script}; {SLEEP}")), fields)],
        "volumes": [{"name": "disk", "emptyDir": {}},
            {"name": "memory", "emptyDir": {"medium": "Memory"}}]})
}

fn write(file: &str, mebibytes: u32) -> String {
    format!("dd if=/dev/zero of={file} bs=1M count={mebibytes}")
}

/// Starts the Pod `bystander` and runs a script in it.
async fn start_bystander(ns: &Namespace, script: &str, requests: Value) -> Result<()> {
    ns.pod("bystander", spec("true", requests)).await?;
    ns.until_ready("bystander").await;
    ns.exec("bystander", script).await.map(drop)
}

fn condition<'a>(object: &'a Value, type_: &str) -> &'a Value {
    let mut all = object["status"]["conditions"].as_array().into_iter().flatten();
    all.find(|one| one["type"] == type_).unwrap_or(&Value::Null)
}

async fn until_node(ns: &Namespace, type_: &str, status: &str) {
    until(&format!("{type_} is {status}"), || async {
        let node = ns.client.request(Method::GET, &format!("/api/v1/nodes/{NODE}"), None).await;
        node.is_ok_and(|node| condition(&node, type_)["status"] == status)
    })
    .await;
}

/// Waits for the eviction of a Pod and the end of the pressure, which `bystander` must survive. Returns the message.
async fn until_evicted(
    ns: &Namespace,
    name: &str,
    resource: &str,
    pressure: &str,
) -> Result<String> {
    let (phase, pod) = ns.until_finished(name).await;
    assert_eq!((phase.as_str(), &pod["status"]["reason"]), ("Failed", &json!("Evicted")), "{pod}");
    assert_eq!(condition(&pod, "DisruptionTarget")["reason"], "TerminationByKubelet");
    let text = format!("The node was low on resource: {resource}. Threshold quantity: ");
    let message = ns.until_event(name, "Evicted", &text).await;
    until_node(ns, pressure, "False").await;
    assert!(is_ready(&ns.get_pod("bystander").await?));
    Ok(message)
}

#[tokio::test]
async fn pod_that_takes_all_memory_is_killed_and_master_and_agent_go_on() -> Result<()> {
    require!(Containers, KUBECTL);
    let (mut cluster, ns) = start(&[&reserve_memory()?, "eviction-hard="]).await?;
    start_bystander(&ns, "true", json!({"memory": "50Mi"})).await?;
    let before = (cluster.pid("master-1").await?, cluster.pid(NODE).await?);
    // Succeeds with 600 MiB if the limit of all Pods is missing.
    ns.pod("hog", spec("exec dd if=/dev/zero of=/dev/null bs=600M count=1", json!({}))).await?;
    let (_, hog) = ns.until_finished("hog").await;
    assert_eq!(container_status(&hog, "c")["state"]["terminated"]["reason"], "OOMKilled");
    assert_eq!((cluster.pid("master-1").await?, cluster.pid(NODE).await?), before);
    assert_eq!(ns.exec("bystander", "echo -n alive").await?, "alive");
    cluster.stop().await
}

#[tokio::test]
async fn memory_pressure_evicts_the_pod_above_its_request_not_the_largest() -> Result<()> {
    require!(Containers, KUBECTL);
    let (mut cluster, ns) = start(&[&reserve_memory()?]).await?;
    start_bystander(&ns, &write("/memory/file", 140), json!({"memory": "170Mi"})).await?;
    ns.pod("hog", spec(&write("/memory/file", 90), json!({"memory": "10Mi"}))).await?;
    let message = until_evicted(&ns, "hog", "memory", "MemoryPressure").await?;
    assert!(message.contains("request is 10Mi, has larger consumption of memory"), "{message}");
    cluster.stop().await
}

#[tokio::test]
async fn soft_threshold_of_pids_rejects_new_pods_and_evicts_with_a_grace_period() -> Result<()> {
    require!(Containers, KUBECTL);
    let limit = |name: &str| -> Result<u64> {
        Ok(fs::read_to_string(format!("/proc/sys/kernel/{name}"))?.trim().parse()?)
    };
    let (mut cluster, ns) = start(&[
        &format!("kube-reserved=pid={}", limit("pid_max")?.min(limit("threads-max")?) - 200),
        "pod-max-pids=120",
        "eviction-soft=pid.available<50%",
        "eviction-soft-grace-period=pid.available=15s",
        "eviction-max-pod-grace-period=60",
    ])
    .await?;
    start_bystander(&ns, "true", json!({})).await?;
    // The subshell ends at the Pod's limit, and leaves its id to the handler's `sleep`.
    let script = "trap 'sleep 3; exit 7' TERM; sleep 999 & \
                  (for i in $(seq 150); do sleep 999 & done); wait";
    ns.pod("hog", with(spec(script, json!({})), json!({"terminationGracePeriodSeconds": 60})))
        .await?;
    until_node(&ns, "PIDPressure", "True").await;
    ns.pod("late", spec("true", json!({}))).await?;
    ns.until_event("late", "Evicted", "The node had condition: [PIDPressure].").await;
    let message = until_evicted(&ns, "hog", "pids", "PIDPressure").await?;
    assert!(message.contains("Threshold quantity: 100, available: 80."), "{message}");
    assert_eq!(
        container_status(&ns.get_pod("hog").await?, "c")["state"]["terminated"]["exitCode"],
        7
    );
    cluster.stop().await
}

/// A directory of the node on a file system with 64 MiB and 2000 inodes free.
struct SmallDisk(PathBuf);

impl SmallDisk {
    async fn mount(cluster: &Cluster, name: &str) -> Result<Self> {
        let script =
            "set -e; mv $0 $0.old; mkdir $0; mount -t tmpfs -o size=1g,nr_inodes=1m tmpfs $0
            cp -a $0.old/. $0; set -- $(df -k --output=used,iused $0 | tail -1)
            mount -o remount,size=$(($1 + 65536))k,nr_inodes=$(($2 + 2000)) $0";
        let data = cluster.dir().join(NODE).join("data");
        let disk = Self(data.join(name));
        cluster.host("stop", NODE).await?;
        let status = Command::new("sh").args(["-c", script, name]).current_dir(data).status()?;
        ensure!(status.success(), "mounting {name}");
        cluster.host("start", NODE).await?;
        Ok(disk)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = umount2(&self.0, MntFlags::MNT_DETACH);
    }
}

const DISK_THRESHOLDS: &str = "eviction-hard=nodefs.available<32Mi,nodefs.inodesFree<1000,\
                               imagefs.available<32Mi,imagefs.inodesFree<1000";

/// Fills the space and then the inodes of a directory of Pods, while `bystander` has more on the other file system.
async fn fill(ns: &Namespace, dir: &str, other: &str) -> Result<()> {
    start_bystander(ns, &write(&format!("{other}/file"), 50), json!({})).await?;
    ns.pod("space", spec(&write(&format!("{dir}/file"), 40), json!({}))).await?;
    until_evicted(ns, "space", "ephemeral-storage", "DiskPressure").await?;
    ns.pod("inodes", spec(&format!("cd {dir}/; touch $(seq 1300)"), json!({}))).await?;
    until_evicted(ns, "inodes", "inodes", "DiskPressure").await.map(drop)
}

#[tokio::test]
async fn pods_that_fill_the_nodes_file_system_are_evicted() -> Result<()> {
    require!(Containers, KUBECTL);
    let (mut cluster, ns) = start(&[DISK_THRESHOLDS]).await?;
    let _disk = SmallDisk::mount(&cluster, "agent").await?;
    fill(&ns, "/disk", "").await?;
    cluster.stop().await
}

#[tokio::test]
async fn pods_that_fill_the_image_file_system_are_evicted() -> Result<()> {
    require!(Containers, KUBECTL);
    let (mut cluster, ns) = start(&[DISK_THRESHOLDS]).await?;
    let _disk = SmallDisk::mount(&cluster, "runtime").await?;
    fill(&ns, "", "/disk").await?;
    cluster.stop().await
}

#[tokio::test]
async fn dead_containers_and_unused_images_go_before_any_pod() -> Result<()> {
    require!(Containers, KUBECTL, REGISTRY);
    let (mut cluster, ns) = start(&[DISK_THRESHOLDS, "image-gc-high-threshold=99"]).await?;
    let _disk = SmallDisk::mount(&cluster, "runtime").await?;
    let registry =
        Registry::start(&cluster.dir().join("registry"), cluster.gateway()?, &Access::default())
            .await?;
    let (mut layer, mut zeros) = (tar::Builder::new(Vec::new()), tempfile::tempfile()?);
    zeros.set_len(10 << 20)?;
    layer.sparse(false);
    layer.append_file("zeros", &mut zeros)?;
    registry.put(
        "unused",
        Some("1"),
        &Image::new(&json!({}), &[(layer.into_inner()?, Packing::Gzip)])?,
    )?;
    let host = registry.address.to_string();
    crate::images::allow_registry(&cluster, NODE, &host, registry.address)?;
    // Fails for want of a shell, and its container keeps the image in use.
    let done = with(shell("true"), json!({"image": format!("{host}/unused:1")}));
    ns.pod("done", json!({"restartPolicy": "Never", "containers": [done]})).await?;
    let (_, before) = ns.until_finished("done").await;
    start_bystander(&ns, &write("/file", 27), json!({})).await?;
    until("the image is removed", || async {
        cluster.trireme(&["image", "list"]).await.is_ok_and(|list| !list.contains("unused"))
    })
    .await;
    until_node(&ns, "DiskPressure", "False").await;
    assert!(is_ready(&ns.get_pod("bystander").await?));
    assert_eq!(
        ns.get_pod("done").await?["status"]["containerStatuses"],
        before["status"]["containerStatuses"]
    );
    cluster.stop().await
}
