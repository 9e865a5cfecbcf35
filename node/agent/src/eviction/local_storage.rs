//! Disk usage of Pods, and eviction of those that exceed the limits of their local ephemeral storage.
//!
//! One task per node measures one Pod after the other. Pods with limits are measured in every round,
//! the others only while the metrics endpoints have readers. Pods with many files delay the next
//! measurement, but never use more than one thread.

use crate::ctx::Ctx;
use crate::node::machine::{self, Disk};
use crate::pod::ephemeral_storage::{self, ContainerUsage, Measured, Usage, VolumeUsage};
use crate::pod::handle::{PodHandle, TaskResult};
use crate::pod::manager::PodManager;
use crate::pod::spec;
use crate::volume;
use k8s_openapi::api::core::v1::{Pod, Volume};
use runtime::DiskUsage;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Interval at which Pods without limits are measured for readers, the kubelet's
/// `volumeStatsAggPeriod`.
const READER_INTERVAL: Duration = Duration::from_secs(60);
/// Timeout of the call for a file system's size. Servers of network file systems may not respond.
const MOUNT_TIMEOUT: Duration = Duration::from_secs(5);

/// Measures all Pods regularly until the future is dropped.
pub(crate) async fn run(ctx: &Ctx, manager: &PodManager) {
    let readers = &ctx.usage.disk;
    let mut mounts = Mounts::default();
    let mut images = Vec::new();
    let mut last_full: Option<Instant> = None;
    loop {
        let is_read = ctx.config.create_files && readers.is_any();
        let is_due = is_read && last_full.is_none_or(|at| at.elapsed() >= READER_INTERVAL);
        if is_due {
            last_full = Some(Instant::now());
            measure_images(ctx, &mut images).await;
        }
        for handle in manager.active() {
            let pod = handle.pod();
            let limited = ephemeral_storage::measured_parts(&pod);
            let is_new = is_read && handle.disk_usage().measured_at.is_none();
            let usage = if is_due || is_new {
                let parts = ephemeral_storage::all_parts(&pod);
                let mut usage = measure(ctx, &handle, (&pod, &parts), &mut mounts).await;
                usage.measured_at = Some(runtime::shim::now_nanos());
                usage
            } else if let Some(parts) = &limited {
                measure(ctx, &handle, (&pod, parts), &mut mounts).await
            } else {
                continue;
            };
            let exceeded = limited.and_then(|_| ephemeral_storage::exceeded_limit(&pod, &usage));
            if let Some(message) = exceeded {
                let grace = ephemeral_storage::EVICTION_GRACE;
                handle.send(TaskResult::Evict { message, grace, is_disruption: false });
            }
            handle.set_disk_usage(Arc::new(usage));
        }
        tokio::select! {
            () = tokio::time::sleep(ctx.config.profile.observe_interval()) => {}
            () = readers.began() => {}
        }
    }
}

/// Measures the images if others were present at the last measurement.
async fn measure_images(ctx: &Ctx, known: &mut Vec<String>) {
    let Ok(images) = ctx.runtime.list_images().await else { return };
    let ids: Vec<String> = images.into_iter().map(|image| image.id).collect();
    if ids == *known && ctx.usage.disk.images().is_some() {
        return;
    }
    match ctx.runtime.image_usage().await {
        Ok(usage) => {
            ctx.usage.disk.set_images(usage);
            *known = ids;
        }
        Err(error) => tracing::warn!(error = stdx::chain(&error), "images not measured"),
    }
}

/// Measures a Pod's local ephemeral storage now.
pub(super) async fn measure_ephemeral(ctx: &Ctx, handle: &PodHandle) -> Arc<Usage> {
    let pod = handle.pod();
    let mut parts = ephemeral_storage::all_parts(&pod);
    parts.volumes.retain(|volume| ephemeral_storage::is_ephemeral(volume));
    let usage = Arc::new(measure(ctx, handle, (&pod, &parts), &mut Mounts::default()).await);
    handle.set_disk_usage(usage.clone());
    usage
}

/// Measures parts of a Pod. The others keep their last result.
async fn measure(
    ctx: &Ctx,
    handle: &PodHandle,
    (pod, measured): (&Pod, &Measured<'_>),
    mounts: &mut Mounts,
) -> Usage {
    let id = &handle.id;
    let dir = ctx.config.pod_dir(&id.uid);
    let mut usage = (*handle.disk_usage()).clone();
    for volume in &measured.volumes {
        let path = volume::path(&dir, volume);
        let found = if has_own_file_system(volume) {
            mounts.disk(path).await.map(|disk| VolumeUsage {
                used: DiskUsage { bytes: disk.used, inodes: disk.inodes_used() },
                disk,
            })
        } else {
            let disk = machine::disk(&path).unwrap_or_default();
            Some(VolumeUsage { used: disk_usage(path).await, disk })
        };
        if let Some(found) = found {
            usage.volumes.insert(volume.name.clone(), found);
        }
    }
    if !measured.whole_pod {
        return usage;
    }
    usage.hosts_file = disk_usage(dir.join("etc-hosts")).await;
    let logs = ctx.config.pod_logs(&id.namespace, &id.name, &id.uid);
    let runtime_pod = handle.runtime_pod();
    for (_, container) in spec::containers(pod) {
        let name = &container.name;
        let mut found =
            ContainerUsage { logs: disk_usage(logs.join(name)).await, ..ContainerUsage::default() };
        if let Some(latest) = runtime_pod.latest(name) {
            match ctx.runtime.writable_layer_usage(&latest.id).await {
                Ok(layer) => found.layer = layer,
                // The container may have been removed meanwhile.
                Err(error) => {
                    let error = stdx::chain(&error);
                    tracing::debug!(pod = %id, container = name, error, "container not measured");
                }
            }
        }
        usage.containers.insert(name.clone(), found);
    }
    usage
}

/// Whether the size of a volume is that of its file system, so that no file needs a visit.
fn has_own_file_system(volume: &Volume) -> bool {
    volume.persistent_volume_claim.is_some()
        || volume.ephemeral.is_some()
        || volume.csi.is_some()
        || volume.nfs.is_some()
}

/// Disk usage of a directory tree.
async fn disk_usage(path: PathBuf) -> DiskUsage {
    let measured = tokio::task::spawn_blocking(move || runtime::disk_usage::measure(&path)).await;
    measured.unwrap_or_default()
}

/// Calls for the sizes of mounted file systems that have not returned yet, by path.
#[derive(Default)]
struct Mounts(HashMap<PathBuf, JoinHandle<Option<Disk>>>);

impl Mounts {
    /// Size of the file system that is mounted at a path; `None` if nothing is there, as for block
    /// devices and before the Pod's start, or if the call takes too long.
    async fn disk(&mut self, path: PathBuf) -> Option<Disk> {
        let mut call = self.0.remove(&path).unwrap_or_else(|| {
            let path = path.clone();
            tokio::task::spawn_blocking(move || {
                let is_mounted = volume::mount::is_mounted(&path).unwrap_or(false);
                if is_mounted { machine::disk(&path) } else { None }
            })
        });
        match tokio::time::timeout(MOUNT_TIMEOUT, &mut call).await {
            Ok(found) => found.ok().flatten(),
            Err(_) => {
                // Continues waiting in the next round, instead of blocking another thread.
                self.0.insert(path, call);
                None
            }
        }
    }
}
