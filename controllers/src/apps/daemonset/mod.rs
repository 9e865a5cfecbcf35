//! DaemonSets: one Pod on every suitable node.
//!
//! The scheduler binds the Pods; a node affinity on `metadata.name` names the node of each. A node
//! that gets an untolerated `NoSchedule` taint keeps its Pod, one with an untolerated `NoExecute`
//! taint loses it.

pub(crate) mod placement;
mod plan;

use super::{
    history::{self, Revisioned, Updated},
    replicas,
};
use crate::{
    adoption,
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, controller_of, copy},
    error::{Context, Error},
    owners, pods,
    watch::Watch,
};
use client::selector::Selector;
use k8s_openapi::api::{
    apps::v1::{ControllerRevision, DaemonSet},
    core::v1::{Node, Pod},
};
use plan::Daemons;
use std::{sync::Arc, time::Duration};

/// Annotation with the number of template changes, maintained by the API server.
const GENERATION: &str = "deprecated.daemonset.template.generation";
/// Label of Pods with the same number.
const POD_GENERATION: &str = "pod-template-generation";
/// Maximum number of Pods created or deleted in one reconciliation.
const BURST: usize = 250;
/// Delay before the Pod of a node is replaced after a failure.
const FAILED_POD_DELAY: Duration = Duration::from_secs(1);

pub(crate) const DEF: Controller = Controller {
    name: "daemonset-controller",
    component: "daemonset-controller",
    account: Some("daemon-set-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    owners::index(&watch.reads::<Pod>());
    owners::index(&watch.reads::<ControllerRevision>());
    watch.primary::<DaemonSet>();
    watch.owns::<Pod>("DaemonSet");
    watch.owns::<ControllerRevision>("DaemonSet");
    watch.maps::<Pod>(adopters);
    watch.changes::<Node>(|ctx, old, new| {
        // Heartbeats change nodes frequently; only changes that affect the placement matter.
        let same = match (old, new) {
            (Some(old), Some(new)) => {
                old.metadata.labels == new.metadata.labels && old.spec == new.spec
            }
            _ => false,
        };
        if same || new.is_none() {
            return Vec::new();
        }
        let all = ctx.cache::<DaemonSet>().list();
        let concerned = all.iter().filter(|set| {
            let before = old.map(|node| placement::placement(set, node));
            before != new.map(|node| placement::placement(set, node))
        });
        concerned.map(|set| Key::of(&**set)).collect()
    });
}

/// The DaemonSets that may adopt a Pod.
fn adopters(ctx: &Ctx, pod: &Pod) -> Vec<Key> {
    if owners::controller(&pod.metadata).is_some() {
        return Vec::new();
    }
    let all = ctx.cache::<DaemonSet>().list_ns(pods::namespace(pod));
    let wants = |set: &&Arc<DaemonSet>| {
        Selector::compile(Some(&set.spec.selector)).matches(pod.metadata.labels.as_ref())
    };
    all.iter().filter(wants).map(|set| Key::of(&**set)).collect()
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(set) = ctx.cache::<DaemonSet>().get(&key.namespace, &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let selector = Selector::compile(Some(&set.spec.selector));
    if selector.is_everything() {
        let note = "This daemon set is selecting all pods. A non-empty selector is required.";
        ctx.warning(&*set, "SelectingAll", note);
        return Ok(Action::AwaitChange);
    }
    if set.metadata.deletion_timestamp.is_some() {
        return Ok(Action::AwaitChange);
    }
    let uid = set.metadata.uid.as_deref().unwrap_or_default();
    let revisions =
        owners::candidates(&ctx.cache::<ControllerRevision>(), &key.namespace, uid, &selector);
    let revisions = adoption::claim(&ctx, &key, &*set, &selector, revisions).await?;
    let revisions = history::sorted(revisions);
    let labels = set.spec.template.metadata.as_ref().and_then(|meta| meta.labels.clone());
    let collisions = set.status.as_ref().and_then(|status| status.collision_count);
    let subject = Revisioned {
        owner: &*set,
        template: &set.spec.template,
        labels: labels.unwrap_or_default(),
        collisions,
    };
    let current = match history::update(&ctx, &key, &subject, &revisions).await? {
        Updated::Revision(current) => current,
        Updated::Collision => return collide(&ctx, &key, &set, collisions).await,
    };
    let candidates = owners::candidates(&ctx.cache::<Pod>(), &key.namespace, uid, &selector);
    let pods = adoption::claim(&ctx, &key, &*set, &selector, candidates).await?;
    let nodes = ctx.cache::<Node>().list();
    let daemons = Daemons::new(&set, &nodes, &pods, history::hash_of(&current), ctx.now());
    let plan = daemons.plan();
    let applied = apply(&ctx, &key, &set, &plan, history::hash_of(&current)).await;
    for old in daemons.old_revisions(&revisions, &current) {
        ctx.delete(&key, &*old).await.context("delete an old revision")?;
    }
    let status = daemons.status(&set);
    if set.status.as_ref() != Some(&status) {
        let mut set = copy(&set);
        set.status = Some(status);
        ctx.update_status(&key, &set).await?;
    }
    applied.context("create or delete daemon pods")?;
    let min_ready = set.spec.min_ready_seconds.unwrap_or(0);
    let next = replicas::next_availability(&pods, min_ready, ctx.now());
    let after_failure = Action::RequeueAfter(FAILED_POD_DELAY);
    Ok(if plan.failed.is_empty() { next } else { next.earliest(after_failure) })
}

/// Counts a hash collision, so that the next reconciliation gets another hash.
async fn collide(
    ctx: &Ctx,
    key: &Key,
    set: &Arc<DaemonSet>,
    collisions: Option<i32>,
) -> Result<Action, Error> {
    let mut set = copy(set);
    let status = set.status.get_or_insert_default();
    status.collision_count = Some(collisions.unwrap_or(0) + 1);
    ctx.update_status(key, &set).await?;
    Ok(Action::RequeueAfter(Duration::from_millis(10)))
}

async fn apply(
    ctx: &Ctx,
    key: &Key,
    set: &DaemonSet,
    plan: &plan::Plan,
    hash: &str,
) -> Result<(), client::Error> {
    for (pod, phase) in &plan.failed {
        let (reason, kind) = if *phase == "Failed" {
            ("FailedDaemonPod", client::events::Type::Warning)
        } else {
            ("SucceededDaemonPod", client::events::Type::Normal)
        };
        let what = phase.to_lowercase();
        let verb = if *phase == "Failed" { "kill" } else { "delete" };
        let (name, node) = (pods::name(pod), pods::node(pod));
        let note = format!(
            "Found {what} daemon pod {key_ns}/{name} on node {node}, will try to {verb} it",
            key_ns = key.namespace
        );
        ctx.record(set, kind, reason, &note);
    }
    let new: Vec<Pod> =
        plan.create.iter().take(BURST).map(|node| make(set, key, node, hash)).collect();
    replicas::create(ctx, key, set, &new).await?;
    let gone: Vec<Arc<Pod>> = plan.delete.iter().take(BURST).cloned().collect();
    replicas::delete(ctx, key, set, &gone).await
}

/// The Pod for a node.
fn make(set: &DaemonSet, key: &Key, node: &str, hash: &str) -> Pod {
    let mut pod =
        pods::from_template(&set.spec.template, &key.namespace, &key.name, controller_of(set));
    let labels = pod.metadata.labels.get_or_insert_default();
    labels.insert(history::HASH.into(), hash.to_owned());
    let annotations = set.metadata.annotations.as_ref();
    if let Some(generation) = annotations.and_then(|all| all.get(GENERATION)) {
        labels.insert(POD_GENERATION.into(), generation.clone());
    }
    let spec = pod.spec.get_or_insert_default();
    placement::set_node_affinity(spec, node);
    let host_network = spec.host_network == Some(true);
    placement::add_tolerations(spec.tolerations.get_or_insert_default(), host_network);
    pod
}
