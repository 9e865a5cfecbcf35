//! Expansion of volumes on the node (`NodeExpandVolume`).
//!
//! external-resizer grows a volume and marks its claim. The node then has the driver grow the file
//! system: when the volume is mounted (offline), or while its Pod runs (online). Nodes may not watch
//! claims, so those of mounted volumes are polled. [`resize_status`] has the states.

use super::resize_status::{self, Mounted, Step};
use super::{VolumeMount, failed, persistent, published, secrets, source};
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use crate::pod::{manager::PodManager, spec};
use crate::resource_list::integer_value;
use crate::volume::{self, claim, mount};
use client::Patch;
use client::events::Type;
use csi::Failure;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod, Volume};
use published::Published;
use serde_json::{Value, json};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Name of the operation in events.
const OPERATION: &str = "MountVolume.NodeExpandVolume";

/// Expands the volumes of running Pods, until the future is dropped.
pub(crate) async fn run(ctx: &Ctx, pods: &PodManager) {
    if !ctx.config.create_files {
        return;
    }
    let mut failures = stdx::FailureLog::new("reconciliation of volume sizes");
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let mut result = Ok(());
        for handle in pods.active() {
            result = result.and(poll_pod(ctx, &handle.pod()).await);
        }
        match result {
            Ok(()) => failures.succeeded(),
            Err(error) => failures.failed(error),
        }
    }
}

/// Returns the last error of the API server; others become events.
async fn poll_pod(ctx: &Ctx, pod: &Pod) -> Result<(), String> {
    let mut result = Ok(());
    for volume in pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten()) {
        match poll_volume(ctx, pod, volume).await {
            Ok(()) => {}
            Err(error @ Error::Api(_)) => {
                result = Err(format!(
                    "volume {} of pod {}: {}",
                    volume.name,
                    spec::id(pod),
                    error.text()
                ));
            }
            Err(error) => ctx.events.pod(pod, Type::Warning, "VolumeResizeFailed", &error.text()),
        }
    }
    result
}

async fn poll_volume(ctx: &Ctx, pod: &Pod, volume: &Volume) -> Result<()> {
    let Some(name) = claim::name(pod, volume) else { return Ok(()) };
    let id = spec::id(pod);
    let mut records = published::of_pod(&ctx.config, &id.uid)?;
    records.retain(|(_, record)| {
        record.is_persistent()
            && ctx.csi.find(&record.driver_name).is_ok_and(|driver| driver.expands())
    });
    if records.is_empty() {
        return Ok(());
    }
    let claim = ctx.client.get::<PersistentVolumeClaim>(&id.namespace, &name).await?;
    let bound = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_ref());
    let Some((_, record)) = records.iter().find(|(_, one)| Some(&one.spec_volume_id) == bound)
    else {
        return Ok(());
    };
    let at = volume::path(&ctx.config.pod_dir(&id.uid), volume);
    let _guard = ctx.csi.lock(record).await;
    if !mount::is_mounted(&at)? || next_step(ctx, record, &claim).is_none() {
        return Ok(());
    }
    let found = claim::read_volume(ctx, &record.spec_volume_id).await?;
    let mount = persistent(ctx, pod, &found, (&at, volume::is_read_only(volume))).await?;
    expand(&mount, &found).await
}

fn next_step(ctx: &Ctx, record: &Published, claim: &PersistentVolumeClaim) -> Option<Step> {
    let mut all = ctx.csi.expandable.lock();
    let mounted = all.entry(record.unique_name()).or_insert_with(|| Mounted::of(claim));
    resize_status::next_step(claim, *mounted)
}

/// Expands a published volume if its claim asks for that. The caller holds the volume's lock.
pub(super) async fn expand(mount: &VolumeMount<'_>, volume: &PersistentVolume) -> Result<()> {
    let (VolumeMount { ctx, pod, record, .. }, (spec, source)) = (mount, source(volume)?);
    let name = spec.claim_ref.as_ref().and_then(|claim| claim.name.as_deref());
    let Some(name) = name.filter(|_| mount.driver.expands()) else { return Ok(()) };
    let mut claim: PersistentVolumeClaim = ctx.client.get(&spec::id(pod).namespace, name).await?;
    let Some(step) = next_step(ctx, record, &claim) else { return Ok(()) };
    let Some(size) = resize_status::new_size(&claim, spec, step) else { return Ok(()) };
    let name = &record.spec_volume_id;
    if mount.read_only {
        if step != Step::Follow {
            let note =
                format!("{OPERATION} failed for volume \"{name}\" requested read-only file system");
            record_event(mount, &claim, Type::Warning, "FileSystemResizeFailed", &note);
        }
        return Ok(());
    }
    let secrets = secrets(ctx, source.node_expand_secret_ref.as_ref()).await?;
    if step == Step::Start {
        claim = write_status(ctx, &claim, resize_status::in_progress()).await?;
    }
    let (staging, target) = (mount.staging(), mount.dir().join(published::MOUNT));
    let (paths, bytes) = ((staging.as_deref(), target.as_path()), integer_value(&size));
    if let Err(error) = mount.driver.expand(&mount.volume, paths, bytes, secrets).await {
        let reason = format!("Expander.NodeExpand failed to expand the volume : {error}");
        if let Some(status) = resize_status::failed(&claim, error.failure(), &reason) {
            write_status(ctx, &claim, status).await?;
        }
        if error.failure() != Failure::Precondition {
            return Err(failed(OPERATION, name, &reason));
        }
        // The Pod gets the volume at its former size.
        ctx.csi.expandable.lock().insert(record.unique_name(), Mounted::Busy);
        return Ok(());
    }
    if step != Step::Follow {
        write_status(ctx, &claim, resize_status::finished(&claim, &size)).await?;
    }
    ctx.csi.expandable.lock().insert(record.unique_name(), Mounted::Bytes(bytes));
    let note = format!("{OPERATION} succeeded for volume \"{name}\" {}", ctx.config.name);
    record_event(mount, &claim, Type::Normal, "FileSystemResizeSuccessful", &note);
    Ok(())
}

fn record_event(
    mount: &VolumeMount<'_>,
    claim: &PersistentVolumeClaim,
    type_: Type,
    reason: &str,
    note: &str,
) {
    mount.ctx.events.pod(mount.pod, type_, reason, note);
    mount.ctx.events.claim(claim, type_, reason, note);
}

/// Merges `status` into that of a claim, unless the claim has changed.
async fn write_status(
    ctx: &Ctx,
    claim: &PersistentVolumeClaim,
    status: Value,
) -> Result<PersistentVolumeClaim> {
    let meta = &claim.metadata;
    let patch = json!({"metadata": {"resourceVersion": meta.resource_version}, "status": status});
    let [namespace, name] =
        [&meta.namespace, &meta.name].map(|text| text.as_deref().unwrap_or_default());
    Ok(ctx.client.patch_status(namespace, name, Patch::Merge(patch)).await?)
}
