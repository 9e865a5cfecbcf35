//! Frees disk space without evicting a Pod: containers of Pods that have ended, and unused images.

use crate::ctx::Ctx;
use crate::pod::handle::{PodHandle, TaskResult};
use crate::pod::manager::PodManager;
use crate::pod::spec;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Time that workers get to remove stopped containers, upstream's `podCleanupTimeout`.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Removes containers and logs of Pods that have ended. Their statuses stay.
pub(super) async fn dead_containers(manager: &PodManager) {
    let mut ended = manager.all();
    ended.retain(|handle| {
        matches!(spec::phase(&handle.pod()), Some("Succeeded" | "Failed")) && !is_clean(handle)
    });
    for handle in &ended {
        tracing::info!(pod = %handle.id, "removing containers of an ended pod, the disk is short");
        handle.send(TaskResult::RemoveDeadContainers);
    }
    until_clean(&ended, Duration::ZERO).await;
}

fn is_clean(handle: &PodHandle) -> bool {
    let runtime_pod = handle.runtime_pod();
    handle.is_finished() || (runtime_pod.containers.is_empty() && !runtime_pod.is_sandbox_ready())
}

/// Waits until Pods, which stop within `grace`, have released their resources, or for a timeout.
pub(super) async fn until_clean(pods: &[Arc<PodHandle>], grace: Duration) {
    let cleanup = async {
        while !pods.iter().all(|handle| is_clean(handle)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    if tokio::time::timeout(grace.saturating_add(CLEANUP_TIMEOUT), cleanup).await.is_err() {
        tracing::warn!("eviction continues although pods have not released their resources");
    }
}

/// Removes images that no Pod needs and that can be pulled again, the largest first, until
/// `is_relieved`. Does nothing if the garbage collection of images is off.
pub(super) async fn unused_images(
    ctx: &Ctx,
    manager: &PodManager,
    is_relieved: impl Fn() -> bool,
) -> runtime::Result<()> {
    if ctx.config.images.gc_high_percent >= 100 {
        return Ok(());
    }
    let mut images = ctx.runtime.list_images().await?;
    let containers = ctx.runtime.list_containers().await?;
    images.retain(|image| !containers.iter().any(|one| one.uses(image)));
    for reference in references(manager) {
        // An invalid reference names no image.
        if let Ok(Some(needed)) = ctx.runtime.resolve_image(&reference).await {
            images.retain(|image| image.id != needed.id);
        }
    }
    images.retain(|image| !image.pinned && !image.imported && !image.digests.is_empty());
    images.sort_by_key(|image| std::cmp::Reverse(image.size));
    let mut result = Ok(());
    for image in images {
        if is_relieved() {
            break;
        }
        tracing::info!(image = image.status_id(), "removing unused image, the disk is short");
        result = result.and(ctx.runtime.remove_image(&image.id).await);
    }
    result
}

/// Images of the containers and volumes of Pods that have not ended.
fn references(manager: &PodManager) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for handle in manager.active() {
        let pod = handle.pod();
        all.extend(spec::containers(&pod).iter().filter_map(|(_, one)| one.image.clone()));
        let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
        all.extend(volumes.filter_map(|volume| volume.image.as_ref()?.reference.clone()));
    }
    all
}
