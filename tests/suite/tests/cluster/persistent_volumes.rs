//! PersistentVolumes: the default StorageClass, reclaim policies, block devices, manually created volumes.

use anyhow::{Context, Result};
use harness::faults::LOOP_DEVICES;
use http::Method;
use requirements::require;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use suite::namespace::{Namespace, is_ready, shell, with};
use suite::wait::{until, until_some};
use suite::{KUBECTL, SLEEP};

use crate::CLUSTER;

/// Path of PersistentVolumes.
const VOLUMES: &str = "/api/v1/persistentvolumes";
/// Path of StorageClasses.
const CLASSES: &str = "/apis/storage.k8s.io/v1/storageclasses";

/// A claim for 16 MiB of the default StorageClass, with fields of `spec` added or replaced.
fn claim(name: &str, fields: Value) -> Value {
    let spec = json!({"accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "16Mi"}}});
    json!({"metadata": {"name": name}, "spec": with(spec, fields)})
}

/// Waits until a claim is bound and returns its volume.
async fn bound(ns: &Namespace, claim: &str) -> Result<Value> {
    let path = format!("{}/{claim}", ns.path("v1/persistentvolumeclaims"));
    let name = until_some(&format!("claim {claim} is bound"), || async {
        let claim = ns.client.request(Method::GET, &path, None).await.ok()?;
        let name = claim["spec"]["volumeName"].as_str().map(str::to_owned);
        name.filter(|_| claim["status"]["phase"] == "Bound")
    })
    .await;
    Ok(ns.client.request(Method::GET, &format!("{VOLUMES}/{name}"), None).await?)
}

/// Directory of a local volume, or its file if it is a block device.
fn files(volume: &Value) -> PathBuf {
    PathBuf::from(volume["spec"]["local"]["path"].as_str().expect("a local volume"))
}

/// Waits until a volume is deleted.
async fn removed(ns: &Namespace, volume: &Value) {
    let name = volume["metadata"]["name"].as_str().expect("a name");
    let path = format!("{VOLUMES}/{name}");
    until(&format!("volume {name} is gone"), || async {
        let found = ns.client.request(Method::GET, &path, None).await;
        found.is_err_and(|error| error.is_not_found())
    })
    .await;
}

/// Spec of a Pod that runs a script, with the claim `data` mounted at `/data`.
fn mounting(script: &str) -> Value {
    let mounts = json!({"volumeMounts": [{"name": "data", "mountPath": "/data"}]});
    json!({"containers": [with(shell(script), mounts)],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]})
}

#[tokio::test(flavor = "multi_thread")]
async fn stateful_set_keeps_its_volume_across_pods() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("database").await?;
    let mounts = json!({"volumeMounts": [{"name": "data", "mountPath": "/data"}]});
    let script = format!("echo row >>/data/rows && {SLEEP}");
    let context = json!({"runAsUser": 1000, "runAsGroup": 1000, "fsGroup": 2000});
    let template = json!({"metadata": {"labels": {"app": "db"}}, "spec": {
        "containers": [with(shell(&script), mounts)], "securityContext": context,
        "terminationGracePeriodSeconds": 0}});
    let set = json!({"metadata": {"name": "db"}, "spec": {"serviceName": "db",
        "selector": {"matchLabels": {"app": "db"}}, "template": template,
        "volumeClaimTemplates": [claim("data", json!({}))]}});
    ns.post("apps/v1/statefulsets", set).await?;
    let first = ns.until_ready("db-0").await;
    let volume = bound(&ns, "data-db-0").await?;
    assert_eq!(volume["spec"]["storageClassName"], "local-path", "{volume}");
    let rows = || std::fs::read_to_string(files(&volume).join("rows"));
    assert_eq!(rows()?, "row\n");
    let owner = ns.exec("db-0", "stat -c '%u %g' /data/rows").await?;
    assert_eq!(owner.trim(), "1000 2000", "files get the Pod's fsGroup");
    ns.delete("v1/pods", "db-0").await?;
    let new = |pod: &Value| pod["metadata"]["uid"] != first["metadata"]["uid"] && is_ready(pod);
    let second = ns.until("db-0", "is ready again", new).await;
    assert_eq!(second["spec"]["nodeName"], first["spec"]["nodeName"], "the node of its volume");
    assert_eq!(ns.exec("db-0", "cat /data/rows").await?, "row\nrow\n");
    // Expansion works while the volume is in use.
    let patch = r#"{"spec": {"resources": {"requests": {"storage": "32Mi"}}}}"#;
    ns.kubectl.stdout(&["patch", "pvc", "data-db-0", "-p", patch]).await?;
    let path = format!("{}/data-db-0", ns.path("v1/persistentvolumeclaims"));
    until("the claim has the requested capacity", || async {
        let claim = ns.client.request(Method::GET, &path, None).await.unwrap_or_default();
        claim["status"]["capacity"]["storage"] == "32Mi"
    })
    .await;
    ns.delete("apps/v1/statefulsets", "db").await?;
    ns.delete("v1/persistentvolumeclaims", "data-db-0").await?;
    removed(&ns, &volume).await;
    assert!(!files(&volume).exists(), "the directory is deleted with its claim");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn released_volume_keeps_its_data_with_policy_retain() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("retained").await?;
    let class = json!({"metadata": {"name": "keep"}, "provisioner": "trireme.dev/local-path",
        "reclaimPolicy": "Retain", "volumeBindingMode": "WaitForFirstConsumer"});
    ns.client.request(Method::POST, CLASSES, Some(&class)).await?;
    let keep = json!({"storageClassName": "keep"});
    ns.post("v1/persistentvolumeclaims", claim("data", keep)).await?;
    let spec = with(mounting("echo precious >/data/file"), json!({"restartPolicy": "Never"}));
    ns.pod("writer", spec).await?;
    assert_eq!(ns.until_finished("writer").await.0, "Succeeded");
    let volume = bound(&ns, "data").await?;
    ns.delete("v1/pods", "writer").await?;
    ns.delete("v1/persistentvolumeclaims", "data").await?;
    let path = format!("{VOLUMES}/{}", volume["metadata"]["name"].as_str().context("a name")?);
    until("the volume is released", || async {
        let volume = ns.client.request(Method::GET, &path, None).await.unwrap_or_default();
        volume["status"]["phase"] == "Released"
    })
    .await;
    ns.client.request(Method::DELETE, &path, None).await?;
    removed(&ns, &volume).await;
    assert_eq!(std::fs::read_to_string(files(&volume).join("file"))?, "precious\n");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn block_volume_is_a_device_that_keeps_its_data() -> Result<()> {
    require!(Containers, KUBECTL, LOOP_DEVICES, Program("losetup"));
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("block").await?;
    let block = json!({"volumeMode": "Block"});
    ns.post("v1/persistentvolumeclaims", claim("data", block)).await?;
    let devices = json!({"volumeDevices": [{"name": "data", "devicePath": "/dev/data"}]});
    let pod = |script: &str| {
        json!({"containers": [with(shell(script), devices.clone())], "restartPolicy": "Never",
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]})
    };
    ns.pod("writer", pod("test -b /dev/data && echo words >/dev/data && sync")).await?;
    let (phase, ended) = ns.until_finished("writer").await;
    assert_eq!(phase, "Succeeded", "{}", ended["status"]);
    ns.delete("v1/pods", "writer").await?;
    ns.pod("reader", pod("dd if=/dev/data bs=6 count=1 2>/dev/null")).await?;
    assert_eq!(ns.until_finished("reader").await.0, "Succeeded");
    assert_eq!(ns.logs("reader", &[]).await?, "words\n");
    let volume = bound(&ns, "data").await?;
    let file = files(&volume);
    assert_eq!(std::fs::metadata(&file)?.len(), 16 << 20);
    ns.delete("v1/pods", "reader").await?;
    let attached = || async {
        let listed = tokio::process::Command::new("losetup").arg("-j").arg(&file).output().await;
        listed.is_ok_and(|listed| listed.stdout.is_empty())
    };
    until("no loop device is left", attached).await;
    ns.delete("v1/persistentvolumeclaims", "data").await?;
    removed(&ns, &volume).await;
    assert!(!file.exists());
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn ephemeral_volume_is_deleted_with_its_pod() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("ephemeral").await?;
    let mounts = json!({"volumeMounts": [{"name": "cache", "mountPath": "/cache"},
        {"name": "cache", "mountPath": "/deep", "subPath": "a/b"},
        {"name": "cache", "mountPath": "/fixed", "readOnly": true}]});
    let template = json!({"spec": claim("", json!({}))["spec"]});
    let spec = json!({"containers": [with(shell(SLEEP), mounts)],
        "volumes": [{"name": "cache", "ephemeral": {"volumeClaimTemplate": template}}]});
    ns.pod("web", spec).await?;
    ns.until_ready("web").await;
    let volume = bound(&ns, "web-cache").await?;
    let script = "echo x >/deep/file && cat /cache/a/b/file && ! touch /fixed/y 2>/dev/null";
    assert_eq!(ns.exec("web", script).await?, "x\n");
    ns.delete("v1/pods", "web").await?;
    removed(&ns, &volume).await;
    assert!(!files(&volume).exists(), "the volume is deleted with its Pod");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn manually_created_local_volume_is_mounted_and_kept() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("administrator").await?;
    let dir = cluster.dir().join("disk");
    let node = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": ["node-2"]});
    let affinity = json!({"nodeSelectorTerms": [{"matchExpressions": [node]}]});
    let volume = json!({"metadata": {"name": "disk"}, "spec": {"capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"], "local": {"path": dir}, "storageClassName": "disks",
        "mountOptions": ["noexec"], "nodeAffinity": {"required": affinity},
        "persistentVolumeReclaimPolicy": "Delete"}});
    ns.client.request(Method::POST, VOLUMES, Some(&volume)).await?;
    let disks = json!({"storageClassName": "disks"});
    ns.post("v1/persistentvolumeclaims", claim("data", disks)).await?;
    ns.pod("reader", mounting(SLEEP)).await?;
    let message = ns.until_event("reader", "FailedMount", "disk").await;
    let wanted = format!(
        "MountVolume.NewMounter initialization failed for volume \"disk\" : path \"{}\" does not \
         exist",
        dir.display()
    );
    assert_eq!(message, wanted);
    std::fs::create_dir_all(&dir)?;
    std::fs::write(dir.join("hello"), "from the disk\n")?;
    let pod = ns.until_ready("reader").await;
    assert_eq!(pod["spec"]["nodeName"], "node-2");
    assert_eq!(ns.exec("reader", "cat /data/hello").await?, "from the disk\n");
    let options = ns.exec("reader", "grep ' /data ' /proc/mounts").await?;
    assert!(options.contains("noexec"), "{options}");
    // No provisioner is responsible for it: policy Delete can't be carried out.
    ns.delete("v1/pods", "reader").await?;
    ns.delete("v1/persistentvolumeclaims", "data").await?;
    let path = format!("{VOLUMES}/disk");
    until("the volume has failed", || async {
        let volume = ns.client.request(Method::GET, &path, None).await.unwrap_or_default();
        volume["status"]["phase"] == "Failed"
    })
    .await;
    assert!(dir.join("hello").exists(), "the data is kept");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn event_of_a_failed_nfs_mount_says_what_to_do() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("nfs").await?;
    let volume = json!({"metadata": {"name": "share"}, "spec": {"capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteMany"], "nfs": {"server": "127.0.0.1", "path": "/exports"},
        "storageClassName": "nfs", "mountOptions": ["vers=4.1", "retry=0"]}});
    ns.client.request(Method::POST, VOLUMES, Some(&volume)).await?;
    let shared = json!({"storageClassName": "nfs", "accessModes": ["ReadWriteMany"]});
    ns.post("v1/persistentvolumeclaims", claim("data", shared)).await?;
    ns.pod("reader", mounting(SLEEP)).await?;
    let message = ns.until_event("reader", "FailedMount", "MountVolume.SetUp failed").await;
    let wanted = match Path::new("/sbin/mount.nfs").exists() {
        true => "Mounting arguments: -t nfs -o vers=4.1,retry=0 127.0.0.1:/exports /",
        false => "install the package nfs-common",
    };
    assert!(message.contains(wanted), "{message}");
    ns.delete("v1/pods", "reader").await?;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_directory_is_created_before_its_volume_is_recorded() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("unrecorded").await?;
    // The controller gets no further than a dying one: this policy rejects the claim's volume.
    let group = "/apis/admissionregistration.k8s.io/v1";
    let bindings = format!("{group}/validatingadmissionpolicybindings");
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"],
        "resources": ["persistentvolumes"]});
    let expression = "!has(object.spec.claimRef) || object.spec.claimRef.name != 'unrecorded'";
    let policy = json!({"metadata": {"name": "unrecorded"}, "spec": {
        "matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": expression, "message": "not now"}]}});
    let binding = json!({"metadata": {"name": "unrecorded"},
        "spec": {"policyName": "unrecorded", "validationActions": ["Deny"]}});
    let policies = format!("{group}/validatingadmissionpolicies");
    ns.client.request(Method::POST, &policies, Some(&policy)).await?;
    ns.client.request(Method::POST, &bindings, Some(&binding)).await?;
    let probe = json!({"metadata": {"name": "probe"}, "spec": {"capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/probe"},
        "claimRef": {"name": "unrecorded"}}});
    let dry_run = format!("{VOLUMES}?dryRun=All");
    until("the policy is in force", || async {
        ns.client.request(Method::POST, &dry_run, Some(&probe)).await.is_err()
    })
    .await;
    let mut wanted = claim("unrecorded", json!({}));
    wanted["metadata"]["annotations"] = json!({"volume.kubernetes.io/selected-node": "node-1"});
    let created = ns.post("v1/persistentvolumeclaims", wanted).await?;
    ns.until_event("unrecorded", "ProvisioningFailed", "not now").await;
    let uid = created["metadata"]["uid"].as_str().context("a uid")?;
    let dir = cluster.dir().join(format!("node-1/data/volumes/pvc-{uid}"));
    assert!(!dir.exists());
    ns.client.request(Method::DELETE, &format!("{bindings}/unrecorded"), None).await?;
    assert_eq!(files(&bound(&ns, "unrecorded").await?), dir);
    until("the directory is created", || async { dir.exists() }).await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_writes_only_the_size_of_its_own_claims() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("node-claims").await?;
    ns.post("v1/persistentvolumeclaims", claim("data", json!({}))).await?;
    let selector = json!({"nodeSelector": {"kubernetes.io/hostname": "node-1"}});
    ns.pod("db", with(mounting(SLEEP), selector)).await?;
    ns.until_ready("db").await;
    let path = format!("{}/data", ns.path("v1/persistentvolumeclaims"));
    let other_fields = Some("is not allowed to update fields other than");
    for (node, field, value, error) in [
        ("node-1", "/status/capacity/storage", "17Mi", None),
        ("node-2", "/status/capacity/storage", "18Mi", Some("no relationship found")),
        ("node-1", "/status/phase", "Lost", other_fields),
        ("node-1", "/metadata/finalizers/0", "example.com/other", other_fields),
    ] {
        let mut claim = ns.client.request(Method::GET, &path, None).await?;
        *claim.pointer_mut(field).context(field)? = value.into();
        claim["metadata"]["resourceVersion"].take();
        let (user, url) = (format!("--as=system:node:{node}"), format!("--raw={path}/status"));
        let command =
            ["replace", &url, "--validate=false", "-f-", "--as-group=system:nodes", &user];
        let output = ns.kubectl.pipe(&command, claim.to_string().as_bytes()).await?;
        assert!(error.map_or(output.ok, |text| output.stderr.contains(text)), "{}", output.stderr);
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduler_controller_and_node_hand_an_in_tree_volume_to_its_csi_driver() -> Result<()> {
    require!(Containers, KUBECTL);
    const DRIVER: &str = "cinder.csi.openstack.org";
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("in-tree").await?;
    let (size, modes) = (json!({"storage": "1Gi"}), ["ReadWriteOnce"]);
    let driver =
        json!({"metadata": {"name": DRIVER}, "spec": {"preventPodSchedulingIfMissing": true}});
    let volume = json!({"metadata": {"name": "in-tree"}, "spec": {"cinder": {"volumeID": "1"},
        "capacity": size, "accessModes": modes, "storageClassName": "in-tree"}});
    for (path, body) in
        [("/apis/storage.k8s.io/v1/csidrivers", driver), ("/api/v1/persistentvolumes", volume)]
    {
        ns.client.request(Method::POST, path, Some(&body)).await?;
    }
    let claim = json!({"metadata": {"name": "data"}, "spec": {"accessModes": modes,
        "storageClassName": "in-tree", "resources": {"requests": size}}});
    ns.post("v1/persistentvolumeclaims", claim).await?;
    let spec = json!({"containers": [{"volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]});
    ns.pod("db", spec).await?;
    let reason = format!("{DRIVER} CSI driver is not installed");
    ns.until("db", "lacks its driver", |pod| pod["status"].to_string().contains(&reason)).await;
    ns.kubectl.stdout(&["delete", "csidriver", DRIVER]).await?;
    ns.until_event("db", "FailedMount", &format!("driver name {DRIVER} not found")).await;
    until("the driver is asked to attach the volume", || async {
        let all = ns.client.text("/apis/storage.k8s.io/v1/volumeattachments").await;
        all.is_ok_and(|all| all.contains(DRIVER))
    })
    .await;
    ns.kubectl.stdout(&["delete", "pod/db", "pvc/data", "pv/in-tree"]).await?;
    cluster.release().await
}
