//! Starts of containers whose Pod must not run twice in the cluster ([`client::self_fencing`]).
//!
//! An agent decides once per Pod whether it has self-fencing. Its containers start after the Lease
//! says so, and after the API server has confirmed once more that the Pod is wanted here. The order
//! matters for a node that comes back after an outage: the control plane removes a Pod by force only
//! after it was marked for deletion, and only if the Lease was not renewed since. So a Pod that is
//! not marked after a renewal cannot have been replaced. The agent's cache may be older than the
//! renewal, so it is not used for this.
//!
//! Without self-fencing that holds for good, so later starts need no master.

use super::handle::PodHandle;
use super::manager::PodManager;
use super::runtime_pod::RuntimePod;
use super::spec::{self, PodId};
use super::{api_object, runtime_pod};
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use crate::node::fenced_pods::Decision;
use crate::timestamps::seconds;
use client::events::Type;
use client::self_fencing::{self, POD_ANNOTATION};
use k8s_openapi::api::core::v1::{
    NodeSelectorRequirement, PersistentVolume, PersistentVolumeClaim, Pod,
};
use runtime::lease::Bound;
use std::time::Duration;
use stdx::FailureLog;

/// Time that a start waits for the node's Lease before the worker looks after its Pod again.
const LEASE_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Binds the next container of a Pod to the node's Lease; `None` without self-fencing. The error
/// names what the start has to wait for.
pub(super) async fn bind_to_lease(
    ctx: &Ctx,
    handle: &PodHandle,
    pod: &Pod,
) -> Result<Option<Bound>> {
    let Some((is_fenced, version)) = decide(ctx, handle).await? else { return Ok(None) };
    if has_running_predecessor(ctx, &handle.id).await? {
        return Err(Error::Pod("an earlier pod of this name still runs on this node".into()));
    }
    let term = async {
        ctx.lease.promised(version).await;
        if is_fenced { Some(ctx.lease.held().await) } else { None }
    };
    let term = tokio::time::timeout(LEASE_TIMEOUT, term).await;
    let term = term.map_err(|_| Error::Pod("the node can't renew its Lease".into()))?;
    if is_fenced || !was_confirmed(&handle.runtime_pod()) {
        let stored = api_object::find(&ctx.client, &handle.id).await?;
        if stored.is_none_or(|stored| stored.metadata.deletion_timestamp.is_some()) {
            return Err(Error::Pod("the pod was deleted".into()));
        }
    }
    let grace = seconds(spec::grace_seconds(pod)).min(ctx.config.stop_before_expiry());
    Ok(term.map(|term| Bound { term: term.began, grace }))
}

/// Whether the Pod has started in its current sandbox, and was not fenced since.
fn was_confirmed(pod: &RuntimePod) -> bool {
    let mut current = pod.containers.iter().filter_map(|one| pod.current(&one.config.name));
    current.clone().next().is_some() && !current.any(runtime_pod::was_fenced)
}

/// Decides about the Pods that an earlier agent has started; the Lease has its promise until then.
pub(crate) async fn take_over(ctx: &Ctx, manager: &PodManager) {
    let mut failures = FailureLog::new("self-fencing review of running pods");
    for handle in manager.all() {
        while handle.runtime_pod().running().next().is_some() {
            let decided = decide(ctx, &handle).await;
            failures.record(&decided);
            if decided.is_ok() {
                break;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
    ctx.lease.complete();
}

/// Whether a Pod is fenced, and the version of the promise that says so; `None` for a Pod that no
/// promise can cover.
async fn decide(ctx: &Ctx, handle: &PodHandle) -> Result<Option<(bool, u64)>> {
    let (id, pod) = (&handle.id, handle.pod());
    let known = ctx.lease.pods.lock().get(&id.uid);
    let is_candidate = self_fencing::is_of_stateful_set(&pod)
        || !client::pod::claim_names(&pod).is_empty()
        || spec::annotation(&pod, POD_ANNOTATION).is_some()
        || handle.runtime_pod().running().any(|one| one.config.lease.is_some());
    if known.is_some() || spec::is_static(&pod) || !is_candidate {
        return Ok(known);
    }
    let is_fenced = is_fenced(ctx, id, &pod).await?;
    let runtime_pod = handle.runtime_pod();
    let contradicting = runtime_pod.running().filter(|one| one.config.lease.is_some() != is_fenced);
    let contradicting: Vec<String> = contradicting.map(|one| one.id.clone()).collect();
    match (contradicting.is_empty(), is_fenced) {
        (true, _) => {}
        (false, true) => tracing::warn!(pod = %id, "pod has no self-fencing until it restarts"),
        (false, false) => tracing::warn!(
            pod = %id,
            "pod no longer has self-fencing; until it restarts, no pod of this node has"
        ),
    }
    let is_requested = self_fencing::requested(&pod) == Some(true);
    let decision = Decision { is_fenced, is_requested, contradicting };
    Ok(Some(ctx.lease.pods.lock().add(&ctx.config, &id.uid, decision)))
}

async fn is_fenced(ctx: &Ctx, id: &PodId, pod: &Pod) -> Result<bool> {
    let requested = self_fencing::requested(pod);
    let ignored = |reason: &str| {
        let note = format!("Annotation {POD_ANNOTATION} has no effect: {reason}");
        ctx.events.pod(pod, Type::Warning, "SelfFencingIgnored", &note);
    };
    if requested.is_none() && spec::annotation(pod, POD_ANNOTATION).is_some() {
        ignored("its value must be true or false");
    }
    if !requested.unwrap_or(ctx.config.fences_by_default()) {
        return Ok(false);
    }
    if !ctx.runtime.features().self_fencing {
        ignored("the node's container runtime has no self-fencing");
        return Ok(false);
    }
    if ctx.config.self_fencing().is_none() {
        ignored("the node has --self-fencing-seconds=0");
        return Ok(false);
    }
    let mut is_wanted = requested.is_some() || self_fencing::is_of_stateful_set(pod);
    for name in client::pod::claim_names(pod) {
        let claim = ctx.client.find::<PersistentVolumeClaim>(&id.namespace, &name).await?;
        is_wanted |= claim.as_ref().is_some_and(self_fencing::is_for_one_pod);
        let Some(volume) = claim.and_then(|claim| claim.spec?.volume_name) else { continue };
        let volume = ctx.client.find::<PersistentVolume>("", &volume).await?;
        if volume.is_some_and(|volume| is_of_one_node(&volume, &ctx.config.name)) {
            if requested.is_some() {
                ignored(&format!("claim {name} ties the pod to its node"));
            }
            return Ok(false);
        }
    }
    Ok(is_wanted)
}

/// Whether the affinity of a volume admits a single node: by its host name, or, as CSI drivers of
/// local disks do, by its name under a key of their own.
fn is_of_one_node(volume: &PersistentVolume, node: &str) -> bool {
    let affinity = volume.spec.as_ref().and_then(|spec| spec.node_affinity.as_ref());
    let Some(required) = affinity.and_then(|one| one.required.as_ref()) else { return false };
    let terms = &required.node_selector_terms;
    let names_node = |one: &NodeSelectorRequirement| match one.values.as_deref() {
        Some([value]) if one.operator == "In" => {
            value == node || terms.len() == 1 && one.key == "kubernetes.io/hostname"
        }
        _ => false,
    };
    terms.iter().all(|term| {
        term.match_expressions.iter().chain(&term.match_fields).flatten().any(names_node)
    })
}

/// Whether containers of an earlier Pod of the same name still run here, because it was deleted by
/// force and has not stopped yet.
async fn has_running_predecessor(ctx: &Ctx, id: &PodId) -> Result<bool> {
    let mut others = ctx.runtime.list_pod_sandboxes().await?;
    others.retain(|other| {
        let other = &other.config;
        other.name == id.name && other.namespace == id.namespace && other.uid != id.uid
    });
    if others.is_empty() {
        return Ok(false);
    }
    let mut running = ctx.runtime.list_containers().await?;
    running.retain(runtime_pod::is_running);
    Ok(running.iter().any(|one| others.iter().any(|other| other.id == one.sandbox)))
}
