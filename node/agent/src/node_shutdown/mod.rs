//! Graceful node shutdown, after upstream's `pkg/kubelet/nodeshutdown`.
//!
//! The agent holds a lock that delays a power-off or reboot. When one is announced, the node becomes
//! NotReady, rejects new Pods, stops its Pods in groups of rising priority, and releases the lock.
//! All other services run until then, so a master on the same machine stores the statuses. Every
//! wait for a master is bounded: Pods also stop without one.
//!
//! A cancellation spares the groups that have not begun to stop. Stopped Pods have failed for good,
//! except static ones, which nothing else would replace.

pub(crate) mod config;
pub(crate) mod inhibitor;
pub(crate) mod state;

use self::config::GracefulShutdown;
use self::state::Progress;
use crate::ctx::Ctx;
use crate::pod::admission::Rejection;
use crate::pod::handle::{PodHandle, TaskResult};
use crate::pod::manager::PodManager;
use crate::pod::runtime_pod::RuntimePod;
use crate::pod::spec;
use client::events::Type;
use futures::future::join_all;
use k8s_openapi::api::core::v1::Node;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Reason of events and of rejections.
const REASON: &str = "NodeShutdown";
const NOT_READY_TAINT: &str = "node.kubernetes.io/not-ready";
/// Time for the masters to taint the node, and to store the statuses of one group.
const MASTER_TIMEOUT: Duration = Duration::from_secs(3);
/// Time after a grace period for killed containers to exit and for volumes to be unmounted.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Handles shutdowns of the machine until the future is dropped.
pub(crate) async fn run(ctx: &Ctx, pods: &PodManager) {
    let Some(config) = &ctx.config.graceful_shutdown else { return };
    let groups = config.periods.values().map(|period| *period + RELEASE_TIMEOUT + MASTER_TIMEOUT);
    let max_delay = MASTER_TIMEOUT + groups.sum::<Duration>();
    let node = &ctx.config.name;
    loop {
        let lock = config.inhibitor.announced(max_delay).await;
        tracing::info!(node, "node is shutting down, stopping its pods");
        ctx.node_shutdown.set_active(true);
        ctx.events.node(node, Type::Normal, REASON, "Shutdown manager detected shutdown event");
        let stopping = async {
            stop_pods(ctx, config, pods).await;
            tracing::info!(node, "node shutdown continues");
            drop(lock);
            std::future::pending().await
        };
        tokio::select! {
            () = Box::pin(stopping) => {}
            () = config.inhibitor.cancelled() => {}
        }
        tracing::info!(node, "node shutdown was cancelled");
        ctx.node_shutdown.set_active(false);
        let note = "Shutdown manager detected shutdown cancellation";
        ctx.events.node(node, Type::Normal, REASON, note);
        for handle in pods.all() {
            handle.send(TaskResult::NodeShutdownCancelled);
        }
    }
}

/// Rejects a Pod that arrives during a shutdown, or stops it if it is static or has run before.
pub(crate) fn admit(ctx: &Ctx, handle: &PodHandle) -> Option<Rejection> {
    if !ctx.node_shutdown.is_active() {
        return None;
    }
    let pod = handle.pod();
    let is_pending = matches!(spec::phase(&pod), None | Some("Pending"));
    if is_pending && handle.runtime_pod().sandbox.is_none() && !spec::is_static(&pod) {
        let message = "Pod was rejected as the node is shutting down.".into();
        return Some(Rejection { reason: REASON.into(), message });
    }
    let (_, period) = ctx.config.graceful_shutdown.as_ref()?.group_of(&pod)?;
    handle.send(TaskResult::NodeShutdown { period });
    None
}

async fn stop_pods(ctx: &Ctx, config: &GracefulShutdown, pods: &PodManager) {
    // Without the taint, the replacements of stopped Pods would be bound to this node.
    let _ = timeout(MASTER_TIMEOUT, until_tainted(ctx)).await;
    let mut unclaimed: Vec<RuntimePod> = pods.unclaimed().into_values().collect();
    for (&priority, &period) in &config.periods {
        let mut group = pods.all();
        group.retain(|handle| {
            !is_gone(handle) && config.group_of(&handle.pod()) == Some((priority, period))
        });
        let unclaimed = std::mem::take(&mut unclaimed);
        let stops = join_all(unclaimed.iter().map(|pod| stop_unclaimed(ctx, pod, period)));
        let _ =
            tokio::join!(stop_group(ctx, &group, period), timeout(period + RELEASE_TIMEOUT, stops));
    }
}

/// Whether a Pod is deleted and released. Its worker has ended, or waits for a master.
fn is_gone(handle: &PodHandle) -> bool {
    let is_deleted = handle.is_deleted() || handle.pod().metadata.deletion_timestamp.is_some();
    handle.is_finished() || (is_deleted && !handle.runtime_pod().is_sandbox_ready())
}

async fn until_tainted(ctx: &Ctx) {
    loop {
        let node = ctx.client.get::<Node>("", &ctx.config.name).await.ok();
        let taints = node.and_then(|node| node.spec?.taints).unwrap_or_default();
        if taints.iter().any(|taint| taint.key == NOT_READY_TAINT) {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Stops Pods, and waits for their volumes and statuses: the next group may contain the CSI driver
/// or a master.
async fn stop_group(ctx: &Ctx, group: &[Arc<PodHandle>], period: Duration) {
    for handle in group {
        handle.send(TaskResult::NodeShutdown { period });
    }
    let stages = [
        (Progress::Released, period + RELEASE_TIMEOUT, "pod not released in time"),
        (Progress::Reported, MASTER_TIMEOUT, "pod status not stored in time"),
    ];
    for (progress, limit, problem) in stages {
        let waits = group.iter().map(|handle| async move {
            if timeout(limit, ctx.node_shutdown.reached(&handle.id.uid, progress)).await.is_err() {
                tracing::warn!(pod = %handle.id, "node shutdown: {problem}");
            }
        });
        join_all(waits).await;
    }
}

/// Stops a Pod whose spec is unknown, because this agent has never reached a master.
async fn stop_unclaimed(ctx: &Ctx, pod: &RuntimePod, period: Duration) {
    if matches!(timeout(period, pod.stop_containers(&*ctx.runtime)).await, Ok(Ok(()))) {
        return;
    }
    let ids: Vec<String> = pod.running().map(|container| container.id.clone()).collect();
    for id in ids {
        if let Err(error) = ctx.runtime.stop_container(&id, None, Duration::ZERO).await {
            tracing::warn!(id, error = stdx::chain(&error), "node shutdown: container not stopped");
        }
    }
}
