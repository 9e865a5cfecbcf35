//! The agent's part in self-fencing: preStop hooks, the log and events.
//!
//! A shim sends the stop signal one grace period before the Lease expires, whatever the agent does.
//! So a hook begins two grace periods before. It runs outside the Pod's worker, which may be waiting
//! for an API server just then.

use super::container_stop::ContainerStop;
use super::handle::{PodHandle, TaskResult};
use super::manager::PodManager;
use super::plan::StopReason;
use super::probe::check::Target;
use super::runtime_pod::{RuntimePod, was_fenced};
use super::worker_state::WorkerState;
use super::{networking, spec};
use crate::ctx::Ctx;
use client::events::Type;
use runtime::lease::{self, Bound};
use runtime::{Container, ContainerState};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Interval at which containers are checked shortly before the Lease expires.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const SIGTERM_EXIT_CODE: i32 = 143;

/// Stops bound containers with a preStop hook in time, until the future is dropped.
pub(crate) async fn run_hooks(ctx: &Arc<Ctx>, manager: &PodManager) {
    let mut terms = ctx.lease.terms();
    let mut stopped = HashSet::new();
    let longest = 2 * ctx.config.stop_before_expiry();
    loop {
        let term = *terms.borrow_and_update();
        let left = term.map_or(Duration::ZERO, |term| lease::until(term.expires));
        if left > longest {
            stopped.clear();
        } else if !left.is_zero() {
            let is_due = |bound: Bound| left <= 2 * bound.grace;
            for handle in manager.active() {
                let runtime_pod = handle.runtime_pod();
                let due = runtime_pod.running().filter(|one| one.config.lease.is_some_and(is_due));
                for container in due.filter(|one| stopped.insert(one.id.clone())) {
                    stop_with_hook(ctx, &handle, container, Instant::now() + left);
                }
            }
        }
        let pause =
            left.saturating_sub(longest).clamp(POLL_INTERVAL, client::self_fencing::MAX_TIMEOUT);
        tokio::select! {
            _ = terms.changed() => {}
            () = tokio::time::sleep(pause), if !left.is_zero() => {}
        }
    }
}

/// Stops a container if it has a hook. A renewal no longer saves it, as the hook may have shut it
/// down in part.
fn stop_with_hook(ctx: &Arc<Ctx>, handle: &Arc<PodHandle>, running: &Container, deadline: Instant) {
    let pod = handle.pod();
    let Some((kind, container)) = spec::container(&pod, &running.config.name) else { return };
    let has_hook = container.lifecycle.as_ref().is_some_and(|hooks| hooks.pre_stop.is_some());
    // The worker of a deleted Pod runs the hook.
    if !has_hook || pod.metadata.deletion_timestamp.is_some() {
        return;
    }
    handle.send(TaskResult::Fenced { container_id: running.id.clone() });
    let ips =
        networking::existing_ips(ctx, &handle.id, &pod, handle.runtime_pod().sandbox.as_ref());
    let ip = ips.first().copied().unwrap_or(ctx.config.node_ip);
    let stop = ContainerStop {
        ctx: ctx.clone(),
        handle: handle.clone(),
        target: Target { id: running.id.clone(), ip, container: container.into_owned() },
        kind,
        reason: StopReason::NodeLeaseExpires,
        restarts: false,
        deadline,
        is_repeated: false,
    };
    stdx::task::spawn("fence-container", stop.run());
}

/// Completes and reports the exits by self-fencing that `state` has not observed yet.
pub(super) fn observe(
    ctx: &Arc<Ctx>,
    handle: &PodHandle,
    runtime_pod: &mut RuntimePod,
    state: &mut WorkerState,
) {
    let runs = |id: &str| runtime_pod.running().any(|one| one.id == id);
    ctx.lease.pods.lock().retain_running(&handle.id.uid, runs);
    for container in &mut runtime_pod.containers {
        if let ContainerState::Exited(exit) = &mut container.state
            && state.fenced.remove(&container.id)
        {
            // As the shim does: an interrupted process has not completed its work.
            exit.lease_lost = true;
            exit.code = if exit.code == 0 { SIGTERM_EXIT_CODE } else { exit.code };
        }
    }
    for container in runtime_pod.containers.iter().filter(|one| was_fenced(one)) {
        let name = &container.config.name;
        let is_latest = runtime_pod.latest(name).is_some_and(|one| one.id == container.id);
        if is_latest && !state.exited_at.contains_key(&container.id) {
            report(ctx.clone(), handle, name);
        }
    }
}

fn report(ctx: Arc<Ctx>, handle: &PodHandle, container: &str) {
    tracing::warn!(pod = %handle.id, container, "container stopped by self-fencing: node lease not renewed");
    let note =
        format!("Self-fencing stopped container {container}: the node could not renew its Lease");
    let pod = handle.pod();
    stdx::task::spawn("fencing-event", async move {
        // The recorder would drop the event while no master can be reached.
        if ctx.shutdown.guard(ctx.lease.next_renewal()).await.is_some() {
            ctx.events.pod(&pod, Type::Warning, "NodeLeaseExpired", &note);
        }
    });
}
