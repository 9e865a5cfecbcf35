//! The cgroups above those of Pods, as in upstream's `cm/qos_container_manager_linux.go`.
//!
//! ```text
//! all Pods            limited to the capacity less reservations
//! ├─ pod<uid>         Guaranteed
//! ├─ burstable        weighs as much as the CPU requests of its Pods
//! └─ besteffort       has the lowest weight
//! ```

use super::resources::PodsCgroup;
use crate::ctx::Ctx;
use crate::pod::manager::PodManager;
use crate::pod::qos::{self, BEST_EFFORT_CGROUP, BURSTABLE_CGROUP};
use crate::resource_config::Reservation;
use client::events::Type;
use runtime::Resources;
use runtime::cgroup::Hierarchy;
use std::time::Duration;
use tokio::time::Instant;

/// Interval at which all settings are written, to retry failures and undo changes of other programs.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// Time for which changes of Pods are collected.
const BATCH_DELAY: Duration = Duration::from_millis(200);

/// Keeps the cgroups up to date until the future is dropped.
pub(crate) async fn run(ctx: &Ctx, manager: &PodManager) {
    let Some(pods) = &ctx.resources.pods else { return };
    let mut failures = stdx::FailureLog::new("update of the node's cgroups");
    let (mut written, mut refresh_at) = (None, Instant::now());
    let mut last_result = None;
    loop {
        let (shares, is_slice) = (burstable_shares(manager), pods.is_slice());
        if refresh_at <= Instant::now() {
            refresh_at = Instant::now() + REFRESH_INTERVAL;
            // systemd keeps the settings of slices.
            written = written.filter(|_| is_slice && last_result == Some(Ok(())));
        }
        if written != Some((shares, is_slice)) {
            written = Some((shares, is_slice));
            let result = write(pods, shares, &ctx.config.resources.reserved_cgroups).await;
            match &result {
                Ok(()) => failures.succeeded(),
                Err(error) => failures.failed(error),
            }
            if last_result.as_ref() != Some(&result) {
                record_event(ctx, &result);
            }
            last_result = Some(result);
        }
        let changed = ctx.resources.pods_changed.notified();
        if tokio::time::timeout_at(refresh_at, changed).await.is_ok() {
            tokio::time::sleep(BATCH_DELAY).await;
        }
    }
}

fn record_event(ctx: &Ctx, result: &Result<(), String>) {
    let (events, node) = (&ctx.events, &ctx.config.name);
    if let Err(error) = result {
        let note = format!("Failed to update Node Allocatable Limits: {error}");
        events.node(node, Type::Warning, "FailedNodeAllocatableEnforcement", &note);
    } else {
        let note = "Updated Node Allocatable limit across pods";
        events.node(node, Type::Normal, "NodeAllocatableEnforced", note);
    }
}

/// Sum of the CPU shares of Burstable Pods, also of those that no master has listed yet.
fn burstable_shares(manager: &PodManager) -> u64 {
    let known: Vec<_> = manager.all().iter().map(|handle| handle.runtime_pod()).collect();
    let unclaimed = manager.unclaimed();
    let all = known.iter().map(|pod| &**pod).chain(unclaimed.values());
    let sandboxes = all.filter_map(|pod| pod.sandbox.as_ref());
    let burstable =
        sandboxes.filter(|one| one.ready && one.config.cgroup.starts_with(BURSTABLE_CGROUP));
    burstable.map(|sandbox| sandbox.config.resources.cpu_shares).sum()
}

/// Writes all settings; returns the first error.
async fn write(
    pods: &PodsCgroup,
    burstable_shares: u64,
    reserved: &[(String, Reservation)],
) -> Result<(), String> {
    let (hierarchy, mut results) = (&pods.hierarchy, Vec::new());
    let all = pods.path("");
    // The root takes no limits.
    if !all.is_empty() {
        let (resources, is_complete) = limits(hierarchy, &all, pods.limit);
        results.push(pods.apply(&all, &resources).await.and(is_complete));
    }
    for (class, shares) in [(BURSTABLE_CGROUP, burstable_shares), (BEST_EFFORT_CGROUP, 0)] {
        let weight =
            Resources { cpu_shares: shares.max(qos::cpu_shares(0)), ..Resources::default() };
        results.push(pods.apply(&pods.path(class), &weight).await);
    }
    for (group, amounts) in reserved {
        if !hierarchy.exists(group) {
            results.push(Err(format!("cgroup {group} does not exist")));
        }
        let (resources, is_complete) = limits(hierarchy, group, *amounts);
        let set = hierarchy.set_limits(group, &resources);
        results.push(set.map_err(|error| format!("cgroup {group}: {error}")).and(is_complete));
    }
    results.into_iter().collect()
}

/// The limits that a cgroup can get now, and an error if they are not all. A memory limit below the
/// working set would make the kernel kill processes, so it waits for evictions.
fn limits(
    hierarchy: &Hierarchy,
    group: &str,
    amounts: Reservation,
) -> (Resources, Result<(), String>) {
    let Reservation { milli_cpus, memory_bytes, pids, .. } = amounts;
    let cpu_shares = if milli_cpus > 0 { qos::cpu_shares(milli_cpus) } else { 0 };
    let resources = Resources { cpu_shares, pids, ..Resources::default() };
    if memory_bytes > 0 && hierarchy.working_set(group) > memory_bytes.unsigned_abs() {
        return (
            resources,
            Err(format!("cgroup {group} uses more than {memory_bytes} bytes of memory")),
        );
    }
    (Resources { memory_bytes, ..resources }, Ok(()))
}
