//! Creates, resizes and deletes the volumes of StorageClasses with provisioner [`PROVISIONER`].
//!
//! A volume is a directory (with `volumeMode: Block` a sparse file) on the node that the scheduler
//! has selected for the first Pod of the claim. The node's agent creates and deletes it on requests
//! through the API server's node proxy, so masters need no access to the node's disks. A deletion
//! can be resumed after any step: first the files are deleted, then the finalizer, then the object.
//! Creation has the opposite order, object before files, so that no files are without an object.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, copy},
    error::{Context, Error},
    watch::Watch,
};
use api::{fields, quantity::Quantity};
use client::Patch;
use http::Method;
use k8s_openapi::{
    api::{
        core::v1::{Node, PersistentVolume, PersistentVolumeClaim},
        storage::v1::StorageClass,
    },
    apimachinery::pkg::api::resource::Quantity as Text,
};
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

pub(crate) const PROVISIONER: &str = "trireme.dev/local-path";
/// Finalizer of the volumes: their files are deleted before their objects.
const FINALIZER: &str = "trireme.dev/local-path";
/// Annotation of a volume: name of the node with its files.
const NODE_ANNOTATION: &str = "trireme.dev/node";
/// Annotation of a volume whose files may not exist yet.
const FILES_PENDING: &str = "trireme.dev/files-pending";
/// Annotation of a volume: the provisioner that created it.
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// Annotation of a claim: the provisioner that has to create its volume.
const STORAGE_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
/// Annotation of a claim: the node that the scheduler has selected for its first Pod.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// Node label in the node affinity of the volumes.
const HOSTNAME: &str = "kubernetes.io/hostname";
/// Supported access modes.
const ACCESS_MODES: [&str; 2] = ["ReadWriteOnce", "ReadWriteOncePod"];
/// Delay after a failed request to a node.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Acts as the controllers' own user, because no bootstrap role allows requests to nodes for
/// volumes.
pub(crate) const DEF: Controller = Controller {
    name: "local-volume-provisioner-controller",
    component: PROVISIONER,
    account: None,
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.primary::<PersistentVolumeClaim>();
    watch.primary::<PersistentVolume>();
    watch.reads::<StorageClass>();
    watch.reads::<Node>();
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    if key.namespace.is_empty() {
        return match ctx.cache::<PersistentVolume>().get("", &key.name) {
            Some(volume) if needs_files(&volume) => complete(&ctx, &key, &volume).await,
            Some(volume) => reclaim(&ctx, &key, &volume).await,
            None => Ok(Action::AwaitChange),
        };
    }
    let claim = ctx.cache::<PersistentVolumeClaim>().get(&key.namespace, &key.name);
    let Some(claim) = claim.filter(|claim| claim.metadata.deletion_timestamp.is_none()) else {
        return Ok(Action::AwaitChange);
    };
    let name = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref());
    match name.filter(|name| !name.is_empty()) {
        Some(name) => match ctx.cache::<PersistentVolume>().get("", name) {
            Some(volume) => expand(&ctx, &key, &claim, &volume).await,
            None => Ok(Action::AwaitChange),
        },
        None => provision(&ctx, &key, &claim).await,
    }
}

fn annotation<'a>(all: Option<&'a BTreeMap<String, String>>, name: &str) -> Option<&'a str> {
    all?.get(name).map(String::as_str)
}

/// Creates the volume of a pending claim.
async fn provision(
    ctx: &Ctx,
    key: &Key,
    claim: &Arc<PersistentVolumeClaim>,
) -> Result<Action, Error> {
    let annotations = claim.metadata.annotations.as_ref();
    if annotation(annotations, STORAGE_PROVISIONER) != Some(PROVISIONER) {
        return Ok(Action::AwaitChange);
    }
    let class = claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref());
    let class = class.and_then(|name| ctx.cache::<StorageClass>().get("", name));
    let Some(class) = class.filter(|class| class.provisioner == PROVISIONER) else {
        return Ok(Action::AwaitChange);
    };
    let name = volume_name(claim);
    if ctx.cache::<PersistentVolume>().get("", &name).is_some() {
        return Ok(Action::AwaitChange);
    }
    let selected = annotation(annotations, SELECTED_NODE);
    if let Err(why) = check(claim, selected) {
        fail(ctx, claim, &class, why);
        return Ok(Action::AwaitChange);
    }
    let selected = selected.unwrap_or_default();
    let note = format!("External provisioner is provisioning volume for claim \"{key}\"");
    ctx.normal(&**claim, "Provisioning", &note);
    let Some(node) = ctx.cache::<Node>().get("", selected) else {
        fail(ctx, claim, &class, &format!("node \"{selected}\" not found"));
        return reschedule(ctx, key, claim).await;
    };
    let path = match future_path(ctx, selected, claim).await {
        Ok(path) => path,
        Err(error) => {
            fail(ctx, claim, &class, &format!("node \"{selected}\": {}", stdx::chain(&error)));
            return reschedule(ctx, key, claim).await;
        }
    };
    match ctx.create(key, &volume(claim, &class, &node, &path)).await {
        Ok(_) => {
            let note = format!("Successfully provisioned volume {name}");
            ctx.normal(&**claim, "ProvisioningSucceeded", &note);
        }
        Err(error) if error.is_already_exists() => {}
        Err(source) => {
            fail(ctx, claim, &class, &stdx::chain(&source));
            return Err(Error::Request { action: "create a volume", source });
        }
    }
    Ok(Action::AwaitChange)
}

fn needs_files(volume: &PersistentVolume) -> bool {
    annotation(volume.metadata.annotations.as_ref(), FILES_PENDING).is_some()
        && reclaim_action(volume) == Reclaim::Keep
}

/// Creates the files of a new volume. This is done once: files that are lost later must fail the
/// mount, not be replaced by an empty volume.
async fn complete(ctx: &Ctx, key: &Key, volume: &PersistentVolume) -> Result<Action, Error> {
    let (Some(node), Some(spec)) = (node_of(volume), &volume.spec) else {
        return Ok(Action::AwaitChange);
    };
    let size = spec.capacity.as_ref().and_then(|all| all.get("storage"));
    let bytes = size.and_then(|size| block_bytes(volume, size));
    if let Err(error) = create_files(ctx, node, &key.name, bytes).await {
        let note = format!("node \"{node}\": {}", stdx::chain(&error));
        ctx.warning(volume, "ProvisioningFailed", &note);
        return Ok(Action::RequeueAfter(RETRY_INTERVAL));
    }
    let patch = json!({"metadata": {"annotations": {FILES_PENDING: null}}});
    ctx.patch::<PersistentVolume>(key, key, Patch::Merge(patch)).await?;
    Ok(Action::AwaitChange)
}

/// Records an event about a claim that gets no volume.
fn fail(ctx: &Ctx, claim: &PersistentVolumeClaim, class: &StorageClass, why: &str) {
    let class = class.metadata.name.as_deref().unwrap_or_default();
    let note = format!("failed to provision volume with StorageClass \"{class}\": {why}");
    ctx.warning(claim, "ProvisioningFailed", &note);
}

/// Removes the selected node, so that the scheduler selects again.
async fn reschedule(
    ctx: &Ctx,
    key: &Key,
    claim: &Arc<PersistentVolumeClaim>,
) -> Result<Action, Error> {
    let mut claim = copy(claim);
    claim.metadata.annotations.get_or_insert_default().remove(SELECTED_NODE);
    ctx.update(key, &claim).await?;
    Ok(Action::AwaitChange)
}

/// Whether a claim is supported; otherwise the reason for its event.
fn check(claim: &PersistentVolumeClaim, selected: Option<&str>) -> Result<(), &'static str> {
    let spec = claim.spec.clone().unwrap_or_default();
    let mut modes = spec.access_modes.iter().flatten();
    if !modes.all(|mode| ACCESS_MODES.contains(&mode.as_str())) {
        return Err("a volume on one node can only be ReadWriteOnce or ReadWriteOncePod");
    }
    if spec.selector.is_some() {
        return Err("claim.Spec.Selector is not supported");
    }
    if spec.data_source.is_some() || spec.data_source_ref.is_some() {
        return Err("claim.Spec.DataSource is not supported");
    }
    match selected {
        Some(_) => Ok(()),
        None => Err("no node is selected: the class needs volumeBindingMode WaitForFirstConsumer"),
    }
}

fn volume_name(claim: &PersistentVolumeClaim) -> String {
    format!("pvc-{}", claim.metadata.uid.as_deref().unwrap_or_default())
}

fn requested(claim: &PersistentVolumeClaim) -> Option<&Text> {
    claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage")
}

/// Size of the file behind a block volume; `None` for a directory.
fn block_bytes(volume: &PersistentVolume, size: &Text) -> Option<i64> {
    let mode = volume.spec.as_ref()?.volume_mode.as_deref();
    let size: Quantity = size.0.parse().ok()?;
    (mode == Some("Block")).then(|| size.value())
}

/// Path of a volume in the API of its node's agent, through the API server.
fn path(node: &str, volume: &str) -> String {
    format!("/api/v1/nodes/{node}/proxy/volumes/{volume}")
}

/// Asks a node for the path that a volume will have.
async fn future_path(
    ctx: &Ctx,
    node: &str,
    claim: &PersistentVolumeClaim,
) -> Result<String, client::Error> {
    // Older agents ignore `dryRun` and create the volume, which must then be of the right kind.
    let mode = claim.spec.as_ref().and_then(|spec| spec.volume_mode.as_deref());
    let block = if mode == Some("Block") { "&block=0" } else { "" };
    let url = format!("{}?dryRun=All{block}", path(node, &volume_name(claim)));
    let found = ctx.client.request(Method::PUT, &url, None).await?;
    Ok(fields::text(&found, "/path").to_owned())
}

/// Creates or resizes a volume on a node.
async fn create_files(
    ctx: &Ctx,
    node: &str,
    volume: &str,
    bytes: Option<i64>,
) -> Result<(), client::Error> {
    let query = bytes.map(|bytes| format!("?block={bytes}")).unwrap_or_default();
    ctx.client.request(Method::PUT, &(path(node, volume) + &query), None).await?;
    Ok(())
}

fn volume(
    claim: &PersistentVolumeClaim,
    class: &StorageClass,
    node: &Node,
    path: &str,
) -> PersistentVolume {
    let spec = claim.spec.clone().unwrap_or_default();
    let meta = &claim.metadata;
    let node_name = node.metadata.name.as_deref().unwrap_or_default();
    let hostname = annotation(node.metadata.labels.as_ref(), HOSTNAME).unwrap_or(node_name);
    let made = json!({
        "metadata": {
            "name": volume_name(claim),
            "annotations": {
                PROVISIONED_BY: PROVISIONER, NODE_ANNOTATION: node_name, FILES_PENDING: "true",
            },
            "finalizers": [FINALIZER],
        },
        "spec": {
            "capacity": {"storage": requested(claim)},
            "accessModes": spec.access_modes,
            "volumeMode": spec.volume_mode,
            "storageClassName": class.metadata.name,
            "persistentVolumeReclaimPolicy": class.reclaim_policy,
            "mountOptions": class.mount_options,
            "claimRef": {
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "namespace": meta.namespace,
                "name": meta.name,
                "uid": meta.uid,
                "resourceVersion": meta.resource_version,
            },
            "local": {"path": path},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
                {"key": HOSTNAME, "operator": "In", "values": [hostname]},
            ]}]}},
        },
    });
    serde_json::from_value(made).expect("fields of a PersistentVolume")
}

/// Sets the capacity of a volume to the request of its claim: directories have no size of their
/// own.
async fn expand(
    ctx: &Ctx,
    key: &Key,
    claim: &Arc<PersistentVolumeClaim>,
    volume: &Arc<PersistentVolume>,
) -> Result<Action, Error> {
    let quantity = |text: &Text| text.0.parse::<Quantity>().ok();
    let status = claim.status.as_ref();
    let has = status.and_then(|status| status.capacity.as_ref()?.get("storage"));
    let (Some(wanted), Some(has)) = (requested(claim), has) else { return Ok(Action::AwaitChange) };
    let Some(node) = node_of(volume).filter(|_| quantity(wanted) > quantity(has)) else {
        return Ok(Action::AwaitChange);
    };
    let name = volume.metadata.name.clone().unwrap_or_default();
    if let Some(bytes) = block_bytes(volume, wanted)
        && let Err(error) = create_files(ctx, node, &name, Some(bytes)).await
    {
        let note = format!("resize volume \"{name}\" failed: {}", stdx::chain(&error));
        ctx.warning(&**claim, "VolumeResizeFailed", &note);
        return Ok(Action::RequeueAfter(RETRY_INTERVAL));
    }
    let capacity = BTreeMap::from([("storage".to_owned(), wanted.clone())]);
    let mut volume = copy(volume);
    volume.spec.get_or_insert_default().capacity = Some(capacity.clone());
    ctx.update(key, &volume).await?;
    let mut claim = copy(claim);
    claim.status.get_or_insert_default().capacity = Some(capacity);
    let claim = ctx.update_status(key, &claim).await?;
    ctx.normal(&claim, "VolumeResizeSuccessful", "Resize volume succeeded");
    Ok(Action::AwaitChange)
}

/// The node with the files of a volume that this provisioner created.
fn node_of(volume: &PersistentVolume) -> Option<&str> {
    let annotations = volume.metadata.annotations.as_ref();
    annotation(annotations, PROVISIONED_BY).filter(|name| *name == PROVISIONER)?;
    // The name becomes part of the path of a DELETE request.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-".contains(&byte);
    annotation(annotations, NODE_ANNOTATION).filter(|name| name.bytes().all(is_plain))
}

/// Extent of a reclaimed volume's deletion.
#[derive(Debug, PartialEq)]
enum Reclaim {
    /// Nothing: it is in use or retained.
    Keep,
    /// The object; the files stay on the node.
    DeleteObject,
    /// Files and object.
    DeleteAll,
}

fn reclaim_action(volume: &PersistentVolume) -> Reclaim {
    let policy = volume.spec.as_ref();
    let policy = policy.and_then(|spec| spec.persistent_volume_reclaim_policy.as_deref());
    let phase = volume.status.as_ref().and_then(|status| status.phase.as_deref());
    let is_deleted = volume.metadata.deletion_timestamp.is_some();
    match (phase, policy, is_deleted) {
        (Some("Bound"), ..) => Reclaim::Keep,
        (_, Some("Delete"), true) | (Some("Released"), Some("Delete"), false) => Reclaim::DeleteAll,
        (_, _, true) => Reclaim::DeleteObject,
        _ => Reclaim::Keep,
    }
}

/// Applies the reclaim policy of a volume without claim.
async fn reclaim(ctx: &Ctx, key: &Key, volume: &Arc<PersistentVolume>) -> Result<Action, Error> {
    let Some(node) = node_of(volume) else { return Ok(Action::AwaitChange) };
    let action = reclaim_action(volume);
    if action == Reclaim::Keep {
        return Ok(Action::AwaitChange);
    }
    // The cache may lack a change of the policy to `Retain`, and deleted files are lost.
    let latest =
        ctx.client.find::<PersistentVolume>("", &key.name).await.context("get a volume")?;
    if latest.is_none_or(|one| one.metadata.resource_version != volume.metadata.resource_version) {
        return Ok(Action::AwaitChange);
    }
    if action == Reclaim::DeleteAll
        && let Err(error) = delete_files(ctx, node, &key.name).await
    {
        let note = format!("node \"{node}\": {}", stdx::chain(&error));
        ctx.warning(&**volume, "VolumeFailedDelete", &note);
        return Ok(Action::RequeueAfter(RETRY_INTERVAL));
    }
    let mut volume = copy(volume);
    let finalizers = volume.metadata.finalizers.get_or_insert_default();
    if finalizers.iter().any(|one| one == FINALIZER) {
        finalizers.retain(|one| one != FINALIZER);
        let sent = ctx.client.update(&volume).await;
        let Some(written) = sent.ignore_not_found("remove a volume's finalizer")? else {
            return Ok(Action::AwaitChange);
        };
        ctx.wrote(key, &written);
        volume = written;
    }
    if volume.metadata.deletion_timestamp.is_none() {
        ctx.delete(key, &volume).await.context("delete a volume")?;
    }
    Ok(Action::AwaitChange)
}

/// Deletes the files of a volume on its node. If the Node object no longer exists, they are
/// considered lost with the machine.
async fn delete_files(ctx: &Ctx, node: &str, volume: &str) -> Result<(), client::Error> {
    let removed = ctx.client.request(Method::DELETE, &path(node, volume), None).await;
    match removed {
        Ok(Value::Null | Value::Object(_)) => Ok(()),
        Ok(answer) => Err(client::Error::Config(format!("unexpected answer {answer}"))),
        Err(error) => match ctx.client.find::<Node>("", node).await? {
            Some(_) => Err(error),
            None => Ok(()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{merge, node, object};

    fn claim(over: Value) -> PersistentVolumeClaim {
        let mut value = json!({"metadata": {"name": "data", "namespace": "ns", "uid": "u"},
            "spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": "local-path",
                "volumeMode": "Filesystem", "resources": {"requests": {"storage": "1Gi"}}}});
        merge(&mut value["spec"], over);
        object(value)
    }

    #[test]
    fn a_volume_refers_to_its_claim_and_its_node() {
        let class: StorageClass = object(json!({"metadata": {"name": "local-path"},
            "provisioner": PROVISIONER, "reclaimPolicy": "Retain"}));
        let node = node("n1", json!({"metadata": {"labels": {HOSTNAME: "host-1"}}}));
        let made = volume(&claim(json!({})), &class, &node, "/volumes/pvc-u");
        assert_eq!(node_of(&made), Some("n1"));
        assert!(needs_files(&made));
        let made = serde_json::to_value(made).expect("JSON");
        assert_eq!(made["metadata"]["name"], "pvc-u");
        let spec = &made["spec"];
        assert_eq!(spec["capacity"]["storage"], "1Gi");
        assert_eq!(spec["persistentVolumeReclaimPolicy"], "Retain");
        assert_eq!(spec["claimRef"]["uid"], "u");
        let term = &spec["nodeAffinity"]["required"]["nodeSelectorTerms"][0];
        assert_eq!(term["matchExpressions"][0]["values"], json!(["host-1"]));
    }

    #[test]
    fn unsupported_claims_are_rejected() {
        assert_eq!(check(&claim(json!({})), Some("n1")), Ok(()));
        assert!(check(&claim(json!({})), None).is_err());
        let many = claim(json!({"accessModes": ["ReadWriteMany"]}));
        assert!(check(&many, Some("n1")).is_err());
    }

    #[test]
    fn only_block_volumes_have_a_size() {
        let bytes = |mode: &str| {
            block_bytes(&object(json!({"spec": {"volumeMode": mode}})), &Text("1Gi".into()))
        };
        assert_eq!((bytes("Filesystem"), bytes("Block")), (None, Some(1 << 30)));
    }

    #[test]
    fn the_reclaim_policy_applies_to_released_and_deleted_volumes() {
        let action = |phase: &str, policy: &str, is_deleted: bool| {
            let deleted = is_deleted.then_some("2026-01-01T00:00:00Z");
            let volume = json!({"metadata": {"deletionTimestamp": deleted},
                "spec": {"persistentVolumeReclaimPolicy": policy}, "status": {"phase": phase}});
            reclaim_action(&object(volume))
        };
        assert_eq!(action("Bound", "Delete", false), Reclaim::Keep);
        assert_eq!(action("Bound", "Delete", true), Reclaim::Keep, "its claim still exists");
        assert_eq!(action("Pending", "Delete", false), Reclaim::Keep);
        assert_eq!(action("Released", "Delete", false), Reclaim::DeleteAll);
        assert_eq!(action("Released", "Delete", true), Reclaim::DeleteAll);
        assert_eq!(action("Released", "Retain", false), Reclaim::Keep);
        assert_eq!(action("Released", "Retain", true), Reclaim::DeleteObject);
    }

    #[tokio::test]
    async fn files_are_deleted_only_for_the_latest_version_and_a_valid_node() {
        for (cached_version, node, deletions) in [("1", "n", 1), ("0", "n", 0), ("1", "n?", 0)] {
            let volume = json!({"metadata": {"name": "v", "resourceVersion": cached_version,
                "annotations": {PROVISIONED_BY: PROVISIONER, NODE_ANNOTATION: node}},
            "spec": {"persistentVolumeReclaimPolicy": "Delete"}, "status": {"phase": "Released"}});
            let api = crate::testing::Api::default();
            api.put("/api/v1/persistentvolumes/v", volume.clone());
            let ctx = api.ctx(&DEF, crate::config::Config::default(), &stdx::Shutdown::new());
            reclaim(&ctx, &Key::new("", "v"), &Arc::new(object(volume))).await.unwrap();
            assert_eq!(api.count("DELETE /api/v1/nodes/"), deletions, "{cached_version} {node}");
        }
    }
}
