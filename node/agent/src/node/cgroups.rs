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
        let shares = burstable_shares(manager);
        if written != Some(shares) || refresh_at <= Instant::now() {
            (written, refresh_at) = (Some(shares), Instant::now() + REFRESH_INTERVAL);
            let result = write(pods, shares, &ctx.config.resources.reserved_cgroups);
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
fn write(
    pods: &PodsCgroup,
    burstable_shares: u64,
    reserved: &[(String, Reservation)],
) -> Result<(), String> {
    let (hierarchy, mut results) = (&pods.hierarchy, Vec::new());
    for (class, shares) in [(BURSTABLE_CGROUP, burstable_shares), (BEST_EFFORT_CGROUP, 0)] {
        let group = format!("{}/{class}", pods.path);
        let cpu_shares = shares.max(qos::cpu_shares(0));
        let weight = Resources { cpu_shares, ..Resources::default() };
        let created = hierarchy.create_group(&group);
        let set = created.and_then(|()| hierarchy.set_limits(&group, &weight));
        results.push(set.map_err(|error| format!("cgroup {group}: {error}")));
    }
    if !pods.path.is_empty() {
        results.push(limit(hierarchy, &pods.path, pods.limit));
    }
    results.extend(reserved.iter().map(|(group, amounts)| limit(hierarchy, group, *amounts)));
    results.into_iter().collect()
}

/// Limits an existing cgroup. A memory limit below the working set would make the kernel kill
/// processes, so it waits for evictions.
fn limit(hierarchy: &Hierarchy, group: &str, amounts: Reservation) -> Result<(), String> {
    if !hierarchy.exists(group) {
        return Err(format!("cgroup {group} does not exist"));
    }
    let Reservation { milli_cpus, memory_bytes, pids, .. } = amounts;
    let fits = memory_bytes == 0 || hierarchy.working_set(group) <= memory_bytes.unsigned_abs();
    let resources = Resources {
        cpu_shares: if milli_cpus > 0 { qos::cpu_shares(milli_cpus) } else { 0 },
        memory_bytes: if fits { memory_bytes } else { 0 },
        pids,
        ..Resources::default()
    };
    hierarchy.set_limits(group, &resources).map_err(|error| format!("cgroup {group}: {error}"))?;
    if !fits {
        return Err(format!("cgroup {group} uses more than {memory_bytes} bytes of memory"));
    }
    Ok(())
}
