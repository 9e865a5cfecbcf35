//! Monitors the heartbeats of nodes, and marks those that fail.
//!
//! A *heartbeat* is a renewed Lease in `kube-node-lease` or a newly posted Ready condition. A node
//! is *unresponsive* when neither has arrived for the grace period.
//!
//! The grace period counts from the moment this process observes a heartbeat, by its own clock, so
//! the clocks of nodes and masters need not agree. Time in which the control plane could not have
//! stored heartbeats doesn't count: every round begins with a read that needs the store's quorum,
//! and the time it took, or in which it failed, is subtracted. Before a node is marked, its Lease
//! is read from the API server, because the cache may be behind.
//!
//! An unresponsive node gets the condition Ready=Unknown, and its Pods get Ready=False, which
//! removes them from the endpoints. It gets the NoSchedule taint at once, and the NoExecute taint
//! as fast as the state of its zone allows ([`zones`]). The taint-eviction controller then evicts
//! its Pods.

mod health;
mod zones;

use super::{
    await_cached, name, ready,
    self_fencing::{Instance, LEASE_NAMESPACE, Leases},
    taints,
};
use crate::{
    controller::{Controller, Mode},
    ctx::Ctx,
    error::{Context, Error},
    parallel,
    pause::pause_after,
    pods,
    watch::Watch,
};
use client::{Change, DeleteOptions, ListOptions, Patch};
use health::{Health, Heartbeat};
use k8s_openapi::api::{
    coordination::v1::Lease,
    core::v1::{Node, PersistentVolumeClaim, Pod},
};
use serde_json::json;
use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, Instant},
};
use stdx::Shutdown;
use tokio::sync::Notify;
use zones::Zones;

/// Minimum interval between updates of taints, however often nodes change.
const MIN_UPDATE_INTERVAL: Duration = Duration::from_millis(20);
/// Deprecated labels, and those that they are copied from.
const DEPRECATED_LABELS: [(&str, &str); 2] = [
    ("beta.kubernetes.io/os", "kubernetes.io/os"),
    ("beta.kubernetes.io/arch", "kubernetes.io/arch"),
];

pub(crate) const DEF: Controller = Controller {
    name: "node-lifecycle-controller",
    component: "node-controller",
    account: Some("node-controller"),
    mode: Mode::Loop { watch, run: |ctx, shutdown| Box::pin(run(ctx, shutdown)) },
};

fn watch(watch: &mut Watch<'_>) {
    pods::index_by_node(&watch.reads::<Pod>());
    watch.reads::<Node>();
    watch.reads::<Lease>();
    watch.reads::<PersistentVolumeClaim>();
}

struct Monitor {
    health: Health,
    /// Nodes with a RegisteredNode event.
    registered: HashSet<String>,
    zones: Zones,
    leases: Leases,
    /// Notified when taints may be out of date.
    outdated: Arc<Notify>,
    /// End of the [pause](crate::pause) after the last update of taints. Checks of heartbeats don't wait for it.
    paused_until: Instant,
}

async fn run(ctx: Arc<Ctx>, shutdown: Shutdown) -> Result<(), Error> {
    let times = ctx.config.profile.times();
    let outdated = Arc::new(Notify::new());
    let waker = outdated.clone();
    ctx.cache::<Node>().on_event_until(&shutdown, move |change| {
        if affects_taints(&change) {
            waker.notify_one();
        }
    });
    let mut monitor = Monitor {
        health: Health::new(
            times.node_monitor_grace_period,
            times.node_startup_grace_period,
            Instant::now(),
        ),
        registered: HashSet::new(),
        zones: Zones::new(ctx.config.eviction, times.node_eviction_rate, times.default_toleration),
        leases: Leases::default(),
        outdated,
        paused_until: Instant::now(),
    };
    let mut tick = tokio::time::interval(times.node_monitor_period);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = shutdown.triggered() => return Ok(()),
            _ = tick.tick() => {
                let round = monitor.check_nodes(&ctx, times.node_monitor_period);
                if shutdown.guard(round).await.is_none() {
                    return Ok(());
                }
            }
            () = monitor.until_outdated() => {
                tokio::time::sleep(MIN_UPDATE_INTERVAL).await;
                monitor.update_taints(&ctx).await;
            }
        }
    }
}

/// Whether a change of a node matters for taints and deprecated labels. Most are reports of an unchanged status.
fn affects_taints(change: &Change<Node>) -> bool {
    let Change::Updated { old, new } = change else { return true };
    old.metadata.labels != new.metadata.labels
        || taints::of(old) != taints::of(new)
        || ready(old) != ready(new)
        || taints::no_schedule(old) != taints::no_schedule(new)
}

impl Monitor {
    /// Waits until taints may be out of date and the pause is over. Cancel safe.
    async fn until_outdated(&self) {
        tokio::time::sleep(self.paused_until.saturating_duration_since(Instant::now())).await;
        self.outdated.notified().await;
    }

    async fn check_nodes(&mut self, ctx: &Ctx, period: Duration) {
        let started = Instant::now();
        let timeout = period.max(Duration::from_millis(500));
        let available = control_plane_available(ctx, timeout).await;
        self.health.record_check(started, Instant::now(), available, period);
        if !available {
            return;
        }
        let nodes = ctx.cache::<Node>().list();
        self.record_registrations(ctx, &nodes);
        for node in &nodes {
            let lease = ctx.cache::<Lease>().get(LEASE_NAMESPACE, name(node));
            self.leases.observe(name(node), lease.as_deref(), Instant::now());
        }
        let unresponsive = self.unresponsive(ctx, &nodes).await;
        parallel::all(unresponsive.iter().map(|node| mark_unknown(ctx, node))).await;
        futures::join!(self.update_taints(ctx), mark_pods_not_ready(ctx, &unresponsive));
        self.force_delete_pods(ctx, &nodes).await;
    }

    /// Deletes terminating Pods of unreachable nodes from the API server: ordinary Pods when their
    /// grace period is over (`fast` profile), Pods that must not run twice when the node must have
    /// fenced itself.
    async fn force_delete_pods(&mut self, ctx: &Ctx, nodes: &[Arc<Node>]) {
        let after = ctx.config.profile.times().force_delete_after;
        let mut ended = Vec::new();
        let mut fenced = Vec::new();
        for node in nodes.iter().filter(|node| is_unreachable(node)) {
            let mut all = ctx.cache::<Pod>().by_index(pods::BY_NODE, name(node));
            all.retain(|pod| pods::is_terminating(pod));
            let (single, ordinary): (Vec<_>, Vec<_>) =
                all.into_iter().partition(|pod| Instance::of(ctx, pod).is_some());
            let is_overdue = |pod: &Arc<Pod>| after.is_some_and(|after| overdue(ctx, pod) >= after);
            ended.extend(ordinary.into_iter().filter(is_overdue));
            if single.iter().any(|pod| self.is_fenced(ctx, pod)) {
                fenced.push((name(node), single));
            }
        }
        // A node that is reachable again doesn't start Pods that are marked for deletion, as these
        // are. So if a read of its Lease past the cache still shows no renewal, the Pods have ended
        // for good.
        let reads = fenced.iter().map(|(node, _)| ctx.client.find::<Lease>(LEASE_NAMESPACE, node));
        let leases = parallel::all(reads).await;
        for ((node, single), lease) in fenced.into_iter().zip(leases) {
            let Ok(lease) = lease else { continue };
            self.leases.observe(node, lease.as_ref(), Instant::now());
            ended.extend(single.into_iter().filter(|pod| self.is_fenced(ctx, pod)));
        }
        parallel::all(ended.iter().map(|pod| force_delete(ctx, pod))).await;
    }

    fn is_fenced(&self, ctx: &Ctx, pod: &Pod) -> bool {
        Instance::of(ctx, pod).is_some_and(|pod| self.leases.is_fenced(pod, Instant::now()))
    }

    /// Unresponsive nodes whose conditions or Pods don't show it yet.
    async fn unresponsive(&mut self, ctx: &Ctx, nodes: &[Arc<Node>]) -> Vec<Arc<Node>> {
        let leases = ctx.cache::<Lease>();
        let now = Instant::now();
        let mut suspects = Vec::new();
        for node in nodes {
            let lease = leases.get(LEASE_NAMESPACE, name(node));
            let heartbeat = Heartbeat::of(node, lease.as_deref());
            if self.health.is_overdue(name(node), heartbeat, now)
                && (health::unknown_conditions(node, ctx.now()).is_some()
                    || !ready_pods(ctx, node).is_empty())
            {
                suspects.push(node.clone());
            }
        }
        // The cache may be behind.
        let reads =
            suspects.iter().map(|node| ctx.client.find::<Lease>(LEASE_NAMESPACE, name(node)));
        let leases = parallel::all(reads).await;
        let mut unresponsive = Vec::new();
        for (node, lease) in suspects.into_iter().zip(leases) {
            let Ok(lease) = lease else { continue };
            let heartbeat = Heartbeat::of(&node, lease.as_ref());
            if self.health.is_overdue(name(&node), heartbeat, Instant::now()) {
                unresponsive.push(node);
            }
        }
        unresponsive
    }

    /// Records events for added and deleted nodes.
    fn record_registrations(&mut self, ctx: &Ctx, nodes: &[Arc<Node>]) {
        let now: HashSet<String> = nodes.iter().map(|node| name(node).to_owned()).collect();
        for node in nodes.iter().filter(|node| !self.registered.contains(name(node))) {
            let of = name(node);
            let note = format!("Node {of} event: Registered Node {of} in Controller");
            ctx.normal(&**node, "RegisteredNode", &note);
        }
        for deleted in self.registered.difference(&now) {
            let note = format!("Node {deleted} event: Removing Node {deleted} from Controller");
            let mut node = Node::default();
            node.metadata.name = Some(deleted.clone());
            node.metadata.uid = Some(deleted.clone());
            ctx.normal(&node, "RemovingNode", &note);
        }
        self.health.retain(&now);
        self.leases.retain(|node| now.contains(node));
        self.registered = now;
    }

    /// Updates the taints and deprecated labels of all nodes.
    async fn update_taints(&mut self, ctx: &Ctx) {
        let now = Instant::now();
        let nodes = ctx.cache::<Node>().list();
        if self.zones.update(&nodes, ctx.now()) {
            self.health.restart(now);
        }
        let mut changes = Vec::new();
        for node in &nodes {
            let eviction = self.zones.eviction(node, now);
            changes.extend(patch(ctx, node, eviction).map(|body| (name(node).to_owned(), body)));
        }
        self.paused_until = Instant::now() + pause_after(now.elapsed());
        let outdated = &*self.outdated;
        parallel::all(changes.into_iter().map(|(name, body)| write(ctx, name, body, outdated)))
            .await;
    }
}

async fn write(ctx: &Ctx, name: String, body: serde_json::Value, outdated: &Notify) {
    let written = ctx.client.patch::<Node>("", &name, Patch::Merge(body)).await;
    match written.ignore_not_found("update a node's taints") {
        Ok(Some(written)) => await_cached(ctx, &written).await,
        Ok(None) => {}
        // The conflicting change may be one that doesn't start an update.
        Err(error) if error.is_expected() => outdated.notify_one(),
        Err(error) => {
            tracing::warn!(node = name, error = stdx::chain(&error), "taints not updated");
        }
    }
}

/// Whether a read that needs the store's quorum succeeds in time.
async fn control_plane_available(ctx: &Ctx, timeout: Duration) -> bool {
    let one = ListOptions { limit: 1, ..ListOptions::default() };
    let read = ctx.client.list::<Node>("", &one);
    matches!(tokio::time::timeout(timeout, read).await, Ok(Ok(_)))
}

/// Patch of a node's taints and deprecated labels; `None` if they are up to date.
fn patch(ctx: &Ctx, node: &Node, eviction: taints::Eviction) -> Option<serde_json::Value> {
    let mut metadata = serde_json::Map::new();
    let labels = node.metadata.labels.as_ref();
    let label = |name: &str| labels.and_then(|labels| labels.get(name));
    let outdated = DEPRECATED_LABELS.into_iter().filter_map(|(deprecated, current)| {
        let value = label(current).filter(|value| label(deprecated) != Some(value))?;
        Some((deprecated.to_owned(), json!(value)))
    });
    let outdated: serde_json::Map<String, serde_json::Value> = outdated.collect();
    if !outdated.is_empty() {
        metadata.insert("labels".into(), outdated.into());
    }
    let wanted = taints::wanted(node, eviction, ctx.now());
    if metadata.is_empty() && wanted.is_none() {
        return None;
    }
    let mut body = json!({});
    if let Some(wanted) = wanted {
        // The patch replaces all taints, so it must not apply to a newer revision.
        let version = node.metadata.resource_version.clone();
        metadata.insert("resourceVersion".into(), json!(version));
        body["spec"] = json!({"taints": (!wanted.is_empty()).then_some(wanted)});
    }
    body["metadata"] = metadata.into();
    Some(body)
}

/// Writes the Unknown conditions of an unresponsive node.
async fn mark_unknown(ctx: &Ctx, node: &Arc<Node>) {
    let Some(conditions) = health::unknown_conditions(node, ctx.now()) else { return };
    let name = name(node);
    let body =
        json!({"metadata": {"uid": node.metadata.uid}, "status": {"conditions": conditions}});
    let sent = ctx.client.patch_status::<Node>("", name, Patch::Strategic(body)).await;
    match sent.ignore_not_found("write Unknown conditions") {
        Ok(Some(written)) => {
            await_cached(ctx, &written).await;
            tracing::info!(node = name, "node is unresponsive");
        }
        Ok(None) => return,
        Err(error) => {
            tracing::warn!(node = name, error = stdx::chain(&error), "conditions not written");
            return;
        }
    }
    if ready(node) == "True" {
        let note = format!("Node {name} status is now: NodeNotReady");
        ctx.normal(&**node, "NodeNotReady", &note);
    }
}

fn ready_pods(ctx: &Ctx, node: &Node) -> Vec<Arc<Pod>> {
    let mut all = ctx.cache::<Pod>().by_index(pods::BY_NODE, name(node));
    all.retain(|pod| pods::is_ready(pod));
    all
}

async fn mark_pods_not_ready(ctx: &Ctx, nodes: &[Arc<Node>]) {
    let all: Vec<Arc<Pod>> = nodes.iter().flat_map(|node| ready_pods(ctx, node)).collect();
    parallel::all(all.iter().map(|pod| mark_pod_not_ready(ctx, pod))).await;
}

async fn mark_pod_not_ready(ctx: &Ctx, pod: &Pod) {
    let (namespace, name) = (pods::namespace(pod), pods::name(pod));
    let now = api::meta::rfc3339(ctx.now());
    let body = json!({"metadata": {"uid": pod.metadata.uid}, "status": {"conditions": [
        {"type": "Ready", "status": "False", "lastTransitionTime": now,
            "observedGeneration": pod.metadata.generation}]}});
    ctx.warning(pod, "NodeNotReady", "Node is not ready");
    let sent = ctx.client.patch_status::<Pod>(namespace, name, Patch::Strategic(body)).await;
    if let Err(error) = sent.ignore_not_found("mark a pod as not ready")
        && !error.is_expected()
    {
        tracing::warn!(
            namespace,
            pod = name,
            error = stdx::chain(&error),
            "Pod still marked as ready"
        );
    }
}

fn is_unreachable(node: &Node) -> bool {
    taints::has(node, taints::UNREACHABLE, taints::NO_EXECUTE)
}

/// Time since the end of a terminating Pod's grace period.
fn overdue(ctx: &Ctx, pod: &Pod) -> Duration {
    let end = pod.metadata.deletion_timestamp.as_ref();
    let overdue = end.and_then(|end| Duration::try_from(ctx.now().duration_since(end.0)).ok());
    overdue.unwrap_or_default()
}

async fn force_delete(ctx: &Ctx, pod: &Pod) {
    let options = DeleteOptions {
        grace_period_seconds: Some(0),
        uid: pod.metadata.uid.clone(),
        ..DeleteOptions::default()
    };
    let (namespace, name) = (pods::namespace(pod), pods::name(pod));
    match ctx.client.delete::<Pod>(namespace, name, &options).await {
        Err(error) if !error.is_not_found() => {
            tracing::warn!(namespace, pod = name, error = stdx::chain(&error), "Pod not deleted");
        }
        _ => tracing::info!(namespace, pod = name, "Pod deleted from unreachable node"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::node;

    #[test]
    fn only_changes_that_matter_for_taints_start_an_update() {
        let status = |kind: &str, status: &str, beat: &str| {
            let beat = format!("2026-01-02T03:04:{beat}Z");
            json!({"status": {"conditions": [{"type": kind, "status": status, "lastHeartbeatTime": beat}]}})
        };
        let taint = json!({"key": "a", "effect": "NoSchedule"});
        for (old, new, expected) in [
            (status("Ready", "True", "00"), status("Ready", "True", "10"), false),
            (json!({}), json!({"spec": {"podCIDR": "10.0.0.0/24"}}), false),
            (status("Ready", "True", "00"), status("Ready", "False", "00"), true),
            (status("DiskPressure", "False", "00"), status("DiskPressure", "True", "00"), true),
            (json!({}), json!({"spec": {"unschedulable": true}}), true),
            (json!({"spec": {"taints": [taint]}}), json!({}), true),
            (json!({}), json!({"metadata": {"labels": {"kubernetes.io/os": "linux"}}}), true),
        ] {
            let change = Change::Updated {
                old: Arc::new(node("a", old.clone())),
                new: Arc::new(node("a", new.clone())),
            };
            assert_eq!(affects_taints(&change), expected, "{old} to {new}");
        }
    }
}
