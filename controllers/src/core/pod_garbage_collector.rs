//! Pod garbage collector: deletes Pods on nodes that no longer exist or are out of service,
//! terminating Pods that were never bound, and the oldest finished Pods beyond a threshold. Pods
//! that must not run twice remain until their deleted node has killed them
//! ([`client::self_fencing`]).

use crate::{
    controller::{Controller, Mode},
    ctx::Ctx,
    error::{Context, Error},
    node::{
        self,
        self_fencing::{Instance, LEASE_NAMESPACE, Leases},
        taints::{self, OUT_OF_SERVICE},
    },
    parallel, pods,
    watch::Watch,
};
use client::{DeleteOptions, Patch, pod::condition_patch};
use k8s_openapi::api::{
    coordination::v1::Lease,
    core::v1::{Node, PersistentVolumeClaim, Pod},
};
use serde_json::json;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};
use stdx::Shutdown;

pub(crate) const DEF: Controller = Controller {
    name: "pod-garbage-collector-controller",
    component: "pod-garbage-collector",
    account: Some("pod-garbage-collector"),
    mode: Mode::Loop { watch, run: |ctx, shutdown| Box::pin(run(ctx, shutdown)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.reads::<Pod>();
    watch.reads::<Node>();
    watch.reads::<Lease>();
    watch.reads::<PersistentVolumeClaim>();
}

/// Reason for the deletion of a Pod.
#[derive(Clone, Debug, PartialEq)]
enum Reason {
    /// There are too many finished Pods.
    Finished,
    OutOfService,
    NoNode,
    /// The Pod was terminating before it was bound.
    Unbound,
}

impl Reason {
    /// Message of the `DisruptionTarget` condition, if the Pod was disrupted.
    fn message(&self) -> Option<&'static str> {
        match self {
            Self::NoNode => Some("PodGC: node no longer exists"),
            Self::OutOfService => Some("PodGC: node has been out-of-service"),
            Self::Finished | Self::Unbound => None,
        }
    }
}

/// Plans the Pods to delete. `missing` contains the names of nodes that certainly don't exist.
fn plan(
    all: &[Arc<Pod>],
    nodes: &[Arc<Node>],
    missing: &HashSet<String>,
    threshold: usize,
) -> Vec<(Arc<Pod>, Reason)> {
    let out_of_service: HashSet<&str> = nodes
        .iter()
        .filter(|one| node::ready(one) != "True" && has_out_of_service(one))
        .map(|one| node::name(one))
        .collect();
    let mut deleted = Vec::new();
    let mut finished = Vec::new();
    for pod in all {
        let at = pods::node(pod);
        if at.is_empty() && pods::is_terminating(pod) {
            deleted.push((pod.clone(), Reason::Unbound));
        } else if missing.contains(at) {
            deleted.push((pod.clone(), Reason::NoNode));
        } else if out_of_service.contains(at) && pods::is_terminating(pod) {
            deleted.push((pod.clone(), Reason::OutOfService));
        } else if pods::is_finished(pod) && !pods::is_terminating(pod) {
            finished.push(pod);
        }
    }
    if threshold > 0 && finished.len() > threshold {
        finished.sort_by_key(|pod| (pods::created(pod), pod.metadata.name.clone()));
        let surplus = finished.len() - threshold;
        let surplus = finished.into_iter().take(surplus);
        deleted.extend(surplus.map(|pod| (pod.clone(), Reason::Finished)));
    }
    deleted
}

fn has_out_of_service(node: &Node) -> bool {
    taints::of(node).iter().any(|taint| taint.key == OUT_OF_SERVICE)
}

async fn run(ctx: Arc<Ctx>, shutdown: Shutdown) -> Result<(), Error> {
    let times = ctx.config.profile.times();
    let mut tick = tokio::time::interval(times.pod_gc_interval);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // Nodes of Pods that don't exist in the cache, and since when.
    let mut absent: HashMap<String, Instant> = HashMap::new();
    let mut leases = Leases::default();
    loop {
        tokio::select! {
            () = shutdown.triggered() => return Ok(()),
            _ = tick.tick() => {}
        }
        let all = ctx.cache::<Pod>().list();
        let nodes = ctx.cache::<Node>().list();
        let existing: HashSet<&str> = nodes.iter().map(|one| node::name(one)).collect();
        let used = all.iter().map(|pod| pods::node(pod)).filter(|name| !name.is_empty());
        let unknown: HashSet<&str> = used.filter(|name| !existing.contains(name)).collect();
        absent.retain(|name, _| unknown.contains(name.as_str()));
        for name in existing.iter().chain(&unknown) {
            let lease = ctx.cache::<Lease>().get(LEASE_NAMESPACE, name);
            leases.observe(name, lease.as_deref(), Instant::now());
        }
        leases.retain(|name| existing.contains(name) || unknown.contains(name));
        let mut missing = HashSet::new();
        for name in unknown {
            let since = absent.entry(name.to_owned()).or_insert_with(Instant::now);
            if since.elapsed() >= times.quarantine && is_missing(&ctx, name).await {
                missing.insert(name.to_owned());
            }
        }
        let mut deleted = plan(&all, &nodes, &missing, ctx.config.terminated_pod_threshold);
        deleted.retain(|(pod, reason)| {
            *reason != Reason::NoNode
                || Instance::of(&ctx, pod)
                    .is_none_or(|pod| leases.is_fenced_if_deleted(pod, Instant::now()))
        });
        parallel::all(deleted.iter().map(|(pod, reason)| delete(&ctx, pod, reason))).await;
    }
}

/// Asks the API server, as the cache may be outdated.
async fn is_missing(ctx: &Ctx, node: &str) -> bool {
    matches!(
        tokio::time::timeout(Duration::from_secs(5), ctx.client.find::<Node>("", node)).await,
        Ok(Ok(None))
    )
}

async fn delete(ctx: &Ctx, pod: &Pod, reason: &Reason) {
    let (namespace, name) = (pods::namespace(pod), pods::name(pod));
    let done = async {
        if let Some(message) = reason.message().filter(|_| !pods::is_finished(pod)) {
            let now = api::meta::rfc3339(ctx.now());
            let condition = json!({"type": "DisruptionTarget", "status": "True",
                "reason": "DeletionByPodGC", "message": message,
                "observedGeneration": pod.metadata.generation, "lastTransitionTime": now});
            let mut status = condition_patch(pod, condition);
            status.insert("phase".into(), json!("Failed"));
            let body = json!({"metadata": {"uid": pod.metadata.uid}, "status": status});
            let marked = ctx.client.patch_status::<Pod>(namespace, name, Patch::Strategic(body));
            marked.await.ignore_not_found("set the phase of a pod to failed")?;
        }
        let options = DeleteOptions {
            grace_period_seconds: Some(0),
            uid: pod.metadata.uid.clone(),
            ..DeleteOptions::default()
        };
        let deleted = ctx.client.delete::<Pod>(namespace, name, &options).await;
        deleted.ignore_not_found("delete a pod")?;
        Ok::<(), Error>(())
    };
    match done.await {
        Err(error) if !error.is_expected() => {
            tracing::warn!(namespace, pod = name, error = stdx::chain(&error), "Pod not deleted");
        }
        _ => tracing::info!(namespace, pod = name, ?reason, "Pod deleted"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, pod};

    fn names(all: &[(Arc<Pod>, Reason)]) -> Vec<(&str, Reason)> {
        all.iter().map(|(pod, reason)| (pods::name(pod), reason.clone())).collect()
    }

    #[test]
    fn pods_without_a_usable_node_are_deleted() {
        let terminating = json!({"deletionTimestamp": "2026-01-01T00:00:00Z"});
        let all = [
            Arc::new(pod("unbound", json!({"metadata": terminating.clone()}))),
            Arc::new(pod("orphan", json!({"spec": {"nodeName": "gone"}}))),
            Arc::new(pod("quarantined", json!({"spec": {"nodeName": "new"}}))),
            Arc::new(pod("off", json!({"metadata": terminating, "spec": {"nodeName": "off"}}))),
            Arc::new(pod("fine", json!({"spec": {"nodeName": "off"}}))),
        ];
        let off = node(
            "off",
            json!({"spec": {"taints": [
            {"key": OUT_OF_SERVICE, "effect": "NoExecute"}]}}),
        );
        let missing = ["gone".to_owned()].into();
        let found = plan(&all, &[Arc::new(off)], &missing, 10);
        let wanted = [
            ("unbound", Reason::Unbound),
            ("orphan", Reason::NoNode),
            ("off", Reason::OutOfService),
        ];
        assert_eq!(names(&found), wanted);
    }

    #[test]
    fn the_oldest_finished_pods_beyond_the_threshold_are_deleted() {
        let finished = |name: &str, at: &str| {
            Arc::new(pod(
                name,
                json!({"metadata": {"creationTimestamp": at},
                "status": {"phase": "Succeeded"}}),
            ))
        };
        let all =
            [finished("new", "2026-02-01T00:00:00Z"), finished("old", "2026-01-01T00:00:00Z")];
        let found = plan(&all, &[], &HashSet::new(), 1);
        assert_eq!(names(&found), [("old", Reason::Finished)]);
    }
}
