//! Volumes that live with their Pod: ConfigMaps, Secrets, projections, host paths, emptyDir.

use anyhow::{Context, Result};
use harness::Cluster;
use requirements::require;
use serde_json::{Value, json};
use suite::namespace::{shell, with};
use suite::wait::until;
use suite::{KUBECTL, SLEEP};

use super::variables::create_sources;
use crate::CLUSTER;

/// A Pod that runs a script once, with one volume mounted at `/v`.
fn once(script: &str, volume: Value) -> Value {
    let mount = json!({"volumeMounts": [{"name": "v", "mountPath": "/v"}]});
    let volume = with(volume, json!({"name": "v"}));
    let container = with(shell(script), mount);
    json!({"restartPolicy": "Never", "containers": [container], "volumes": [volume]})
}

/// A path below a directory of this machine that all nodes of the cluster see.
fn host_path(cluster: &Cluster, path: &str) -> Result<String> {
    let path = cluster.dir().join("host-path").join(path);
    Ok(path.to_str().context("the path is UTF-8")?.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn config_volumes_follow_changes_of_their_sources() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("config").await?;
    create_sources(&ns).await?;
    let label = json!({"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}});
    let projected = json!({"sources": [
        {"configMap": {"name": "map", "items": [{"key": "a", "path": "deep/a", "mode": 256}]}},
        {"secret": {"name": "secret"}}, {"downwardAPI": {"items": [label]}},
        {"serviceAccountToken": {"path": "token", "expirationSeconds": 600, "audience": "me"}}]});
    let mount = |name: &str, at: &str| json!({"name": name, "mountPath": at});
    let mounts = json!({"volumeMounts": [mount("map", "/map"), mount("secret", "/secret"),
        mount("all", "/all"), mount("late", "/late"),
        {"name": "map", "mountPath": "/one", "subPath": "a"}]});
    let spec = json!({"containers": [with(shell(SLEEP), mounts)], "volumes": [
        {"name": "map", "configMap": {"name": "map"}},
        {"name": "secret", "secret": {"secretName": "secret", "defaultMode": 256}},
        {"name": "late", "configMap": {"name": "late", "optional": true}},
        {"name": "all", "projected": projected}]});
    ns.pod("show", spec).await?;
    ns.until_ready("show").await;
    let read = "cat /map/a /map/b.txt /secret/word /all/deep/a /all/word /one; \
                stat -Lc %a /secret/word /all/deep/a /map/a; wc -l < /all/token; ls /late | wc -l";
    let found = ns.exec("show", read).await?;
    assert_eq!(found, "onetwohushonehushone400\n400\n644\n0\n0\n");
    let patch = r#"{"data":{"a":"new","c":"more"}}"#;
    ns.kubectl.stdout(&["patch", "configmap", "map", "-p", patch]).await?;
    let patch = r#"{"stringData":{"word":"loud"}}"#;
    ns.kubectl.stdout(&["patch", "secret", "secret", "-p", patch]).await?;
    ns.kubectl.stdout(&["label", "pod", "show", "app=shown", "--overwrite"]).await?;
    ns.post("v1/configmaps", json!({"metadata": {"name": "late"}, "data": {"x": "y"}})).await?;
    let read =
        "cat /map/a /map/c /secret/word /all/deep/a /all/labels /late/x; printf ' '; cat /one";
    until("all volumes show the changes, except a subPath", || async {
        let found = ns.exec("show", read).await.unwrap_or_default();
        found == "newmoreloudnewapp=\"shown\"y one"
    })
    .await;
    assert!(ns.exec("show", "touch /map/x").await.is_err(), "the volume is read-only");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn host_path_type_is_created_or_checked() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("host-path").await?;
    let dir = host_path(&cluster, "types")?;
    let host = |path: &str, kind: &str| json!({"hostPath": {"path": format!("{dir}{path}"), "type": kind}});
    ns.pod("created", once("echo here > /v/file", host("", "DirectoryOrCreate"))).await?;
    assert_eq!(ns.until_finished("created").await.0, "Succeeded");
    assert_eq!(std::fs::read_to_string(format!("{dir}/file"))?, "here\n");
    ns.pod("file", once("cat /v", host("/file", "File"))).await?;
    assert_eq!(ns.until_finished("file").await.0, "Succeeded");
    assert_eq!(ns.logs("file", &[]).await?, "here\n");
    ns.pod("wrong", once("true", host("/file", "Directory"))).await?;
    let text = "MountVolume.SetUp failed for volume \"v\" : hostPath type check failed: ";
    let text = ns.until_event("wrong", "FailedMount", text).await;
    assert!(text.ends_with("/file is not a directory"), "{text}");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn sub_path_expression_expands_variables() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("sub-path").await?;
    let dir = host_path(&cluster, "sub-path")?;
    let mut spec = once("echo sub > /v/file", json!({"hostPath": {"path": dir}}));
    spec["containers"][0]["volumeMounts"][0]["subPathExpr"] = "$(POD)/logs".into();
    let name = json!({"fieldRef": {"fieldPath": "metadata.name"}});
    spec["containers"][0]["env"] = json!([{"name": "POD", "valueFrom": name}]);
    std::fs::create_dir_all(&dir)?;
    ns.pod("web", spec).await?;
    assert_eq!(ns.until_finished("web").await.0, "Succeeded");
    assert_eq!(std::fs::read_to_string(format!("{dir}/web/logs/file"))?, "sub\n");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_backed_empty_dir_is_limited() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("tmpfs").await?;
    let volume = json!({"emptyDir": {"medium": "Memory", "sizeLimit": "4Mi"}});
    let fill = "grep -q ' /v tmpfs' /proc/mounts && dd if=/dev/zero of=/v/x bs=1M count=9 2>&1; wc -c < /v/x";
    ns.pod("memory", once(fill, volume)).await?;
    ns.until_finished("memory").await;
    assert!(ns.logs("memory", &[]).await?.ends_with("4194304\n"));
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_without_its_source_does_not_stop_updates_of_others() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("lost-source").await?;
    create_sources(&ns).await?;
    let mounts = json!({"volumeMounts": [
        {"name": "map", "mountPath": "/map"}, {"name": "secret", "mountPath": "/secret"}]});
    let spec = json!({"containers": [with(shell(SLEEP), mounts)], "volumes": [
        {"name": "map", "configMap": {"name": "map"}},
        {"name": "secret", "secret": {"secretName": "secret"}}]});
    ns.pod("show", spec).await?;
    ns.until_ready("show").await;
    ns.delete("v1/configmaps", "map").await?;
    ns.until_event("show", "FailedMount", "not found").await;
    let patch = r#"{"stringData":{"word":"loud"}}"#;
    ns.kubectl.stdout(&["patch", "secret", "secret", "-p", patch]).await?;
    until("the Secret's volume shows the change", || async {
        ns.exec("show", "cat /map/a /secret/word").await.is_ok_and(|found| found == "oneloud")
    })
    .await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_mounts_and_the_mode_of_an_empty_dir_outlast_an_update() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("nested").await?;
    create_sources(&ns).await?;
    let mounts = json!({"volumeMounts": [
        {"name": "map", "mountPath": "conf"}, {"name": "secret", "mountPath": "/conf/tls/"},
        {"name": "secret", "mountPath": "/conf/d/word", "subPath": "word"},
        {"name": "scratch", "mountPath": "/conf/tls/tmp"}]});
    let spec = json!({"nodeName": "node-1", "containers": [with(shell(SLEEP), mounts)], "volumes": [
        {"name": "scratch", "emptyDir": {}}, {"name": "secret", "secret": {"secretName": "secret"}},
        {"name": "map", "configMap": {"name": "map", "items": [{"key": "a", "path": "./d/a"}]}}]});
    ns.pod("show", spec).await?;
    let pod = ns.until_ready("show").await;
    ns.exec("show", "cd /conf/tls/tmp && chmod 700 . && touch row").await?;
    ns.kubectl.stdout(&["patch", "configmap", "map", "-p", r#"{"data":{"a":"new"}}"#]).await?;
    until("the volume shows the change", || async {
        ns.exec("show", "cat /conf/d/a").await.is_ok_and(|found| found == "new")
    })
    .await;
    let found = ns.exec("show", "cd /conf; cat tls/word d/word; stat -c %a tls/tmp").await?;
    assert_eq!(found, "hushhush700\n");
    let uid = pod["metadata"]["uid"].as_str().context("a uid")?;
    let for_backups = cluster.dir().join("node-1/kubelet/pods").join(uid);
    assert!(for_backups.join("volumes/kubernetes.io~empty-dir/scratch/row").exists());
    ns.delete("v1/pods", "show").await?;
    until("the kubelet's directory of the Pod is gone", || async { !for_backups.exists() }).await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_is_needed_only_once_a_container_mounts_it() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("unused").await?;
    let volume = json!({"name": "map", "configMap": {"name": "map"}});
    ns.pod("app", json!({"containers": [shell(SLEEP)], "volumes": [volume]})).await?;
    ns.until_ready("app").await;
    let debug = json!({"name": "debug", "volumeMounts": [{"name": "map", "mountPath": "/map"}]});
    let patch = json!({"spec": {"ephemeralContainers": [with(shell("cat /map/a"), debug)]}});
    let (patch, subresource) = (patch.to_string(), "--subresource=ephemeralcontainers");
    ns.kubectl.stdout(&["patch", "pod", "app", subresource, "-p", &patch]).await?;
    ns.until_event("app", "FailedMount", "configmap \"map\" not found").await;
    create_sources(&ns).await?;
    until("the ephemeral container has read the volume", || async {
        ns.logs("app", &["-c", "debug"]).await.is_ok_and(|found| found.trim() == "one")
    })
    .await;
    cluster.release().await
}
