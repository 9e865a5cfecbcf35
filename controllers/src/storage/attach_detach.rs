//! Attaches volumes of CSI drivers to the nodes that run Pods with them, and detaches them afterwards.
//!
//! The controller writes VolumeAttachments, which the driver's external-attacher carries out. A volume for one node
//! stays attached until that node has unmounted it: its agent lists mounted volumes in `status.volumesInUse`.
//!
//! Keys without a namespace are PersistentVolumes. Those in [`NODES`] are Nodes, whose `status.volumesAttached` follows
//! the VolumeAttachments.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, copy},
    error::{Context, Error},
    watch::Watch,
};
use k8s_openapi::{
    api::{
        core::v1::{
            AttachedVolume, CSIPersistentVolumeSource, Node, PersistentVolume,
            PersistentVolumeClaim, Pod, Volume,
        },
        storage::v1::{CSIDriver, VolumeAttachment, VolumeAttachmentSource, VolumeAttachmentSpec},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use sha2::{Digest, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// Time after which a volume is detached from a node that is not ready and still lists it.
const FORCE_DETACH_TIMEOUT: Duration = Duration::from_secs(6 * 60);
/// Interval between checks of a volume that such a node still lists.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// Taint of nodes that are shut down for certain.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// Namespace of keys that are Nodes.
const NODES: &str = "nodes";
/// Index of Pods by their claims.
const BY_CLAIM: &str = "claim";

pub(crate) const DEF: Controller = Controller {
    name: "persistentvolume-attach-detach-controller",
    component: "attachdetach-controller",
    account: Some("attachdetach-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.reads::<Pod>().index(BY_CLAIM, claims);
    watch.reads::<CSIDriver>();
    watch.primary::<PersistentVolume>();
    watch.maps::<PersistentVolumeClaim>(|_, claim| {
        let name = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref());
        name.map(|name| Key::new("", name)).into_iter().collect()
    });
    watch.maps::<Pod>(|ctx, pod| {
        volumes_of(ctx, pod).into_iter().map(|name| Key::new("", &name)).collect()
    });
    watch.maps::<VolumeAttachment>(|_, attachment| {
        let volume = volume_name(attachment).map(|name| Key::new("", name));
        volume.into_iter().chain([Key::new(NODES, &attachment.spec.node_name)]).collect()
    });
    watch.changes::<Node>(|ctx, old, new| {
        let state = |node: &Node| {
            let status = node.status.clone().unwrap_or_default();
            let is_ready = is_ready(node);
            (status.volumes_in_use, status.volumes_attached, is_ready, is_out_of_service(node))
        };
        if old.map(state) == new.map(state) {
            return Vec::new();
        }
        let name = old.or(new).and_then(|node| node.metadata.name.clone()).unwrap_or_default();
        let attachments = of_node(ctx, &name);
        let volumes = attachments.iter().filter_map(|one| volume_name(one));
        volumes.map(|name| Key::new("", name)).chain([Key::new(NODES, &name)]).collect()
    });
}

/// Claims of a scheduled Pod that has not ended, as `namespace/name`.
fn claims(pod: &Pod) -> Vec<String> {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    let spec = pod.spec.as_ref().filter(|spec| spec.node_name.is_some());
    let Some(spec) = spec.filter(|_| !matches!(phase, Some("Succeeded" | "Failed"))) else {
        return Vec::new();
    };
    let namespace = pod.metadata.namespace.as_deref().unwrap_or_default();
    let name = pod.metadata.name.as_deref().unwrap_or_default();
    let of = |volume: &Volume| {
        let claim = volume.persistent_volume_claim.as_ref().map(|source| source.claim_name.clone());
        claim.or_else(|| volume.ephemeral.as_ref().map(|_| format!("{name}-{}", volume.name)))
    };
    let claims = spec.volumes.iter().flatten().filter_map(of);
    claims.map(|claim| format!("{namespace}/{claim}")).collect()
}

/// PersistentVolumes that the claims of a Pod are bound to.
fn volumes_of(ctx: &Ctx, pod: &Pod) -> Vec<String> {
    let cache = ctx.cache::<PersistentVolumeClaim>();
    let of = |claim: &String| {
        let (namespace, name) = claim.split_once('/')?;
        cache.get(namespace, name)?.spec.as_ref()?.volume_name.clone()
    };
    claims(pod).iter().filter_map(of).filter(|name| !name.is_empty()).collect()
}

/// Attachments to a node.
fn of_node(ctx: &Ctx, node: &str) -> Vec<Arc<VolumeAttachment>> {
    let mut all = ctx.cache::<VolumeAttachment>().list();
    all.retain(|one| one.spec.node_name == node);
    all
}

fn volume_name(attachment: &VolumeAttachment) -> Option<&str> {
    attachment.spec.source.persistent_volume_name.as_deref()
}

/// Name of the attachment of a volume to a node, as the node's agent looks for it.
fn attachment_name(source: &CSIPersistentVolumeSource, node: &str) -> String {
    let digest = Sha256::digest([&source.volume_handle, &source.driver, node].concat());
    format!("csi-{}", hex::encode(digest))
}

/// Whether an attachment is named like those of this controller, which deletes no others.
fn is_own(attachment: &VolumeAttachment) -> bool {
    let digest = attachment.metadata.name.as_deref().and_then(|name| name.strip_prefix("csi-"));
    digest.is_some_and(|digest| hex::decode_to_slice(digest, &mut [0; 32]).is_ok())
}

/// Name of a volume in a node's status.
fn unique_name(source: &CSIPersistentVolumeSource) -> String {
    format!("kubernetes.io/csi/{}^{}", source.driver, source.volume_handle)
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    if key.namespace == NODES {
        return report_attached(&ctx, &key).await;
    }
    let mut attachments = ctx.cache::<VolumeAttachment>().list();
    attachments.retain(|one| volume_name(one) == Some(&key.name));
    let volume = ctx.cache::<PersistentVolume>().get("", &key.name);
    let volume = volume.as_deref().map(client::csi_migration::translate);
    let source = volume.as_ref().and_then(|volume| volume.spec.as_ref()?.csi.as_ref());
    let pods = volume.as_ref().map(|volume| pods_with(&ctx, volume)).unwrap_or_default();
    let needs_attaching = source.is_some_and(|source| {
        let driver = ctx.cache::<CSIDriver>().get("", &source.driver);
        driver.is_none_or(|driver| driver.spec.attach_required != Some(false))
    });
    let wanted: BTreeSet<&str> =
        pods.iter().filter(|_| needs_attaching).filter_map(|pod| node_of(pod)).collect();
    let mut action = Action::AwaitChange;
    for attachment in attachments.iter().filter(|one| !wanted.contains(&*one.spec.node_name)) {
        if attachment.metadata.deletion_timestamp.is_some() || !is_own(attachment) {
            continue;
        }
        if source.is_some_and(|source| is_in_use(&ctx, source, attachment)) {
            action = action.earliest(Action::RequeueAfter(RETRY_INTERVAL));
            continue;
        }
        ctx.delete(&key, &**attachment).await.context("delete a VolumeAttachment")?;
    }
    let Some((volume, source)) = volume.as_ref().zip(source) else { return Ok(action) };
    let modes = volume.spec.as_ref().and_then(|spec| spec.access_modes.clone()).unwrap_or_default();
    let mut count = attachments.len();
    for node in wanted {
        if attachments.iter().any(|one| one.spec.node_name == node) {
            continue;
        }
        if !may_attach(&modes, count) {
            for pod in pods.iter().filter(|pod| node_of(pod) == Some(node)) {
                ctx.warning(&**pod, "FailedAttachVolume", &multi_attach_error(&key.name));
            }
            // Tried again when the other attachment is gone.
            continue;
        }
        count += 1;
        match ctx.create(&key, &attachment(source, &key.name, node)).await {
            Err(error) if !error.is_already_exists() => {
                return Err(error).context("create a VolumeAttachment");
            }
            _ => {}
        }
    }
    Ok(action)
}

fn multi_attach_error(volume: &str) -> String {
    format!(
        "Multi-Attach error for volume \"{volume}\" Volume is already exclusively attached to one node and can't be \
         attached to another"
    )
}

fn attachment(source: &CSIPersistentVolumeSource, volume: &str, node: &str) -> VolumeAttachment {
    VolumeAttachment {
        metadata: ObjectMeta { name: Some(attachment_name(source, node)), ..ObjectMeta::default() },
        spec: VolumeAttachmentSpec {
            attacher: source.driver.clone(),
            node_name: node.to_owned(),
            source: VolumeAttachmentSource {
                persistent_volume_name: Some(volume.to_owned()),
                inline_volume_spec: None,
            },
        },
        status: None,
    }
}

fn node_of(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}

/// Running Pods that use a volume.
fn pods_with(ctx: &Ctx, volume: &PersistentVolume) -> Vec<Arc<Pod>> {
    let claim = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
    let claim =
        claim.and_then(|one| Some(format!("{}/{}", one.namespace.as_ref()?, one.name.as_ref()?)));
    claim.map(|claim| ctx.cache::<Pod>().by_index(BY_CLAIM, &claim)).unwrap_or_default()
}

/// Whether the node of an attachment may still have the volume mounted.
fn is_in_use(ctx: &Ctx, source: &CSIPersistentVolumeSource, attachment: &VolumeAttachment) -> bool {
    let Some(node) = ctx.cache::<Node>().get("", &attachment.spec.node_name) else { return false };
    let in_use = node.status.as_ref().and_then(|status| status.volumes_in_use.as_ref());
    let is_listed = in_use.is_some_and(|all| all.contains(&unique_name(source)));
    if !is_listed || is_out_of_service(&node) {
        return false;
    }
    let Some(since) = not_ready_since(&node) else { return true };
    let seconds = u64::try_from(ctx.now().as_second() - since).unwrap_or(0);
    seconds < FORCE_DETACH_TIMEOUT.as_secs()
}

fn is_out_of_service(node: &Node) -> bool {
    let taints = node.spec.as_ref().and_then(|spec| spec.taints.as_ref());
    taints.into_iter().flatten().any(|taint| taint.key == OUT_OF_SERVICE)
}

fn is_ready(node: &Node) -> bool {
    not_ready_since(node).is_none()
}

/// Time since which a node is not ready, in seconds since 1970; `None` for a ready node.
fn not_ready_since(node: &Node) -> Option<i64> {
    let conditions = node.status.as_ref().and_then(|status| status.conditions.as_ref());
    let ready = conditions.into_iter().flatten().find(|condition| condition.type_ == "Ready")?;
    let since = ready.last_transition_time.as_ref()?;
    (ready.status != "True").then(|| since.0.as_second())
}

/// Whether a volume with these access modes may be attached to one node more.
fn may_attach(modes: &[String], attached: usize) -> bool {
    let is_shared = |mode: &String| matches!(mode.as_str(), "ReadWriteMany" | "ReadOnlyMany");
    attached == 0 || modes.iter().any(is_shared)
}

/// Writes `status.volumesAttached` of a node.
async fn report_attached(ctx: &Ctx, key: &Key) -> Result<Action, Error> {
    let Some(node) = ctx.cache::<Node>().get("", &key.name) else { return Ok(Action::AwaitChange) };
    let volumes = ctx.cache::<PersistentVolume>();
    let attached = of_node(ctx, &key.name).into_iter().filter_map(|one| {
        let status = one.status.as_ref().filter(|status| status.attached)?;
        let volume = volumes.get("", volume_name(&one)?)?;
        let name =
            unique_name(client::csi_migration::translate(&volume).spec.as_ref()?.csi.as_ref()?);
        let metadata = status.attachment_metadata.as_ref();
        let device = metadata.and_then(|metadata| metadata.get("devicePath").cloned());
        Some((name, device.unwrap_or_default()))
    });
    let attached: BTreeMap<String, String> = attached.collect();
    let attached: Vec<AttachedVolume> = attached
        .into_iter()
        .map(|(name, device_path)| AttachedVolume { name, device_path })
        .collect();
    let reported = node.status.as_ref().and_then(|status| status.volumes_attached.clone());
    if reported.unwrap_or_default() != attached {
        let mut node = copy(&node);
        node.status.get_or_insert_default().volumes_attached =
            Some(attached).filter(|attached| !attached.is_empty());
        ctx.update_status(key, &node).await?;
    }
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, pod};
    use serde_json::json;

    #[test]
    fn attachments_of_users_are_not_the_controllers_own() {
        let mut found = attachment(&CSIPersistentVolumeSource::default(), "volume", "node");
        assert!(is_own(&found));
        found.metadata.name = Some("csi-by-hand".into());
        assert!(!is_own(&found));
    }

    #[test]
    fn only_shared_volumes_are_attached_to_several_nodes() {
        let modes =
            |modes: &[&str]| modes.iter().map(|mode| (*mode).to_owned()).collect::<Vec<_>>();
        assert!(may_attach(&modes(&["ReadWriteOnce"]), 0));
        assert!(!may_attach(&modes(&["ReadWriteOnce"]), 1));
        assert!(may_attach(&modes(&["ReadWriteOnce", "ReadOnlyMany"]), 1));
    }

    #[test]
    fn an_attachment_is_named_after_volume_driver_and_node() {
        let source = CSIPersistentVolumeSource {
            driver: "b".into(),
            volume_handle: "a".into(),
            ..CSIPersistentVolumeSource::default()
        };
        // SHA-256 of "abc"
        let known = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(attachment_name(&source, "c"), format!("csi-{known}"));
        assert_eq!(unique_name(&source), "kubernetes.io/csi/b^a");
    }

    #[test]
    fn volumes_are_attached_for_scheduled_pods_until_they_have_ended() {
        let volumes = json!([{"name": "a", "persistentVolumeClaim": {"claimName": "data"}},
            {"name": "b", "ephemeral": {}}, {"name": "c", "emptyDir": {}}]);
        let claims = |node: Option<&str>, phase: &str| {
            let spec = json!({"nodeName": node, "volumes": volumes});
            claims(&pod("web", json!({"spec": spec, "status": {"phase": phase}})))
        };
        assert_eq!(claims(Some("n"), "Running"), ["ns/data", "ns/web-b"]);
        assert!(claims(None, "Pending").is_empty() && claims(Some("n"), "Failed").is_empty());
    }

    #[test]
    fn a_node_is_not_ready_since_its_last_transition() {
        let node = |status: &str| {
            let time = "1970-01-01T00:01:00Z";
            let ready = json!({"type": "Ready", "status": status, "lastTransitionTime": time});
            node("n", json!({"status": {"conditions": [ready]}}))
        };
        assert_eq!(not_ready_since(&node("Unknown")), Some(60));
        assert_eq!(not_ready_since(&node("True")), None);
    }
}
