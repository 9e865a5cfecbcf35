//! Deployments: roll out a new template through ReplicaSets, within limits for missing and
//! additional Pods.
//!
//! The *new* ReplicaSet has the template of the Deployment, the others that it owns are *old*. Each
//! reconciliation does one step of a rollout; the resulting changes of the ReplicaSets trigger the
//! next. `kubectl rollout undo` restores an old template: its ReplicaSet becomes the new one and
//! gets the next revision number.

mod conditions;
mod plan;
mod sets;
mod status;

use crate::{
    adoption,
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    owners, pods,
    watch::Watch,
};
use client::selector::Selector;
use k8s_openapi::api::{
    apps::v1::{Deployment, DeploymentCondition, DeploymentStatus, ReplicaSet},
    core::v1::Pod,
};
use plan::{Change, Plan};
use std::sync::Arc;

pub(crate) const DEF: Controller = Controller {
    name: "deployment-controller",
    component: "deployment-controller",
    account: Some("deployment-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    owners::index(&watch.reads::<Pod>());
    owners::index(&watch.reads::<ReplicaSet>());
    watch.primary::<Deployment>();
    watch.owns::<ReplicaSet>("Deployment");
    watch.maps::<ReplicaSet>(adopters);
    // With the strategy Recreate the rollout continues when the last old Pod is gone.
    watch.changes::<Pod>(|ctx, old, new| match (old, new) {
        (Some(pod), None) => deployment_of(ctx, pod),
        (Some(old), Some(new)) if !pods::is_finished(old) && pods::is_finished(new) => {
            deployment_of(ctx, new)
        }
        _ => Vec::new(),
    });
}

/// The Deployments that may adopt a ReplicaSet.
fn adopters(ctx: &Ctx, set: &ReplicaSet) -> Vec<Key> {
    if owners::controller(&set.metadata).is_some() {
        return Vec::new();
    }
    let namespace = set.metadata.namespace.as_deref().unwrap_or_default();
    let wants = |deployment: &Arc<Deployment>| {
        let selector = Selector::compile(Some(&deployment.spec.selector));
        selector.matches(set.metadata.labels.as_ref())
    };
    let all = ctx.cache::<Deployment>().list_ns(namespace);
    all.iter().filter(|one| wants(one)).map(|one| Key::of(&**one)).collect()
}

/// The Deployment that controls the ReplicaSet of a Pod.
fn deployment_of(ctx: &Ctx, pod: &Pod) -> Vec<Key> {
    let Some(owner) = owners::controller(&pod.metadata).filter(|one| one.kind == "ReplicaSet")
    else {
        return Vec::new();
    };
    let set = ctx.cache::<ReplicaSet>().get(pods::namespace(pod), &owner.name);
    let deployment = set.as_ref().and_then(|set| owners::controller(&set.metadata));
    let key = deployment.map(|one| Key::new(pods::namespace(pod), &one.name));
    key.into_iter().collect()
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(deployment) = ctx.cache::<Deployment>().get(&key.namespace, &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let spec = &deployment.spec;
    let uid = deployment.metadata.uid.as_deref().unwrap_or_default();
    let selector = Selector::compile(Some(&spec.selector));
    if selector.is_everything() {
        let note = "This deployment is selecting all pods. A non-empty selector is required.";
        ctx.warning(&*deployment, "SelectingAll", note);
        return Ok(Action::AwaitChange);
    }
    let candidates = owners::candidates(&ctx.cache::<ReplicaSet>(), &key.namespace, uid, &selector);
    let sets = adoption::claim(&ctx, &key, &*deployment, &selector, candidates).await?;
    let running = with_running_pods(&ctx, &sets);
    let now = ctx.now();
    let plan = plan::plan(&deployment, &sets, &running, now);
    let failed = apply(&ctx, &key, &deployment, &plan).await?;
    let conditions = failed.as_ref().map_or_else(
        || plan.conditions.clone(),
        |failed| conditions::set(plan.conditions.clone(), failed.condition.clone()),
    );
    let wanted = status::of(&deployment, &plan, conditions, now);
    let revision = plan.changes.iter().find_map(|change| match change {
        Change::Revision(revision) => Some(revision),
        _ => None,
    });
    if deployment.status.as_ref() != Some(&wanted) || revision.is_some() {
        write_status(&ctx, &key, &deployment, &wanted, revision).await?;
    }
    match failed {
        Some(failed) => Err(failed.error),
        None => Ok(status::next_deadline(&deployment, &wanted, now)),
    }
}

/// Writes the status, and the revision annotation with it: in a separate write it would increment
/// the generation, as every change of a Deployment's annotations does.
async fn write_status(
    ctx: &Ctx,
    key: &Key,
    deployment: &Deployment,
    wanted: &DeploymentStatus,
    revision: Option<&String>,
) -> Result<(), Error> {
    let mut object = deployment.clone();
    object.status = Some(wanted.clone());
    if let Some(revision) = revision {
        let annotations = object.metadata.annotations.get_or_insert_default();
        annotations.insert(sets::REVISION.to_owned(), revision.clone());
    }
    let sent = ctx.client.update_status(&object).await;
    if let Some(written) = sent.ignore_not_found("write the status of a deployment")? {
        ctx.wrote(key, &written);
    }
    Ok(())
}

/// Uids of the ReplicaSets with Pods that have not finished.
fn with_running_pods(ctx: &Ctx, sets: &[Arc<ReplicaSet>]) -> Vec<String> {
    let pods = ctx.cache::<Pod>();
    let uids = sets.iter().filter_map(|set| set.metadata.uid.clone());
    uids.filter(|uid| owners::owned(&pods, uid).iter().any(|pod| !pods::is_finished(pod))).collect()
}

/// A ReplicaSet that could not be created.
struct Failed {
    condition: DeploymentCondition,
    error: Error,
}

async fn apply(
    ctx: &Ctx,
    key: &Key,
    deployment: &Deployment,
    plan: &Plan,
) -> Result<Option<Failed>, Error> {
    for change in &plan.changes {
        match change {
            Change::Create(set) => {
                if let Some(failed) = create(ctx, key, deployment, set).await? {
                    return Ok(Some(failed));
                }
            }
            Change::Annotate(set) => {
                ctx.update(key, &**set).await?;
            }
            Change::Scale { set, from } => {
                ctx.update(key, &**set).await?;
                let to = sets::replicas(set);
                let way = if to > *from { "up" } else { "down" };
                if to != *from {
                    let name = set.metadata.name.as_deref().unwrap_or_default();
                    let note = format!("Scaled {way} replica set {name} from {from} to {to}");
                    ctx.normal(deployment, "ScalingReplicaSet", &note);
                }
            }
            // Written with the status.
            Change::Revision(_) => {}
            Change::Delete(set) => {
                ctx.delete(key, &**set).await.context("delete an old replica set")?;
            }
        }
    }
    Ok(None)
}

/// Creates the new ReplicaSet. If another object has its name, two templates have the same hash:
/// the collision count makes the next hash different.
async fn create(
    ctx: &Ctx,
    key: &Key,
    deployment: &Deployment,
    set: &ReplicaSet,
) -> Result<Option<Failed>, Error> {
    let name = set.metadata.name.as_deref().unwrap_or_default();
    let source = match ctx.create(key, set).await {
        Ok(_) => {
            let to = sets::replicas(set);
            if to > 0 {
                let note = format!("Scaled up replica set {name} from 0 to {to}");
                ctx.normal(deployment, "ScalingReplicaSet", &note);
            }
            return Ok(None);
        }
        Err(error) => error,
    };
    if source.is_already_exists() {
        let existing = ctx.client.get::<ReplicaSet>(&key.namespace, name).await;
        let existing = existing.context("get the replica set of that name")?;
        let uid = deployment.metadata.uid.as_deref().unwrap_or_default();
        let is_own = owners::is_controlled_by(&existing.metadata, uid);
        if is_own && sets::same_template(&existing, set.spec.template.as_ref()) {
            ctx.wrote(key, &existing);
            return Ok(None);
        }
        let count = deployment.status.as_ref().and_then(|status| status.collision_count);
        let mut object = deployment.clone();
        object.status.get_or_insert_default().collision_count = Some(count.unwrap_or(0) + 1);
        let written = ctx.client.update_status(&object).await.context("count a hash collision")?;
        ctx.wrote(key, &written);
        return Err(Error::Request { action: "create the new replica set", source });
    }
    if source.is_namespace_terminating() {
        return Ok(None);
    }
    let message = format!("Failed to create new replica set \"{name}\": {source}");
    ctx.warning(deployment, "ReplicaSetCreateError", &message);
    let condition =
        conditions::condition("Progressing", "False", "ReplicaSetCreateError", message, ctx.now());
    let error = Error::Request { action: "create the new replica set", source };
    Ok(Some(Failed { condition, error }))
}
