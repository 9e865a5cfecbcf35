//! Jobs: run Pods until a number of them has succeeded.
//!
//! *Exactly-once counting*: every Pod of a Job has a finalizer, so that it can't disappear before
//! it was counted. The uid of a finished Pod is first written to the status
//! (`uncountedTerminatedPods`). Then the Pod loses the finalizer; then the status counts it and
//! drops the uid. After a crash in between, the uid in the status shows how far the Pod was
//! processed, so that it isn't counted twice. *Indexed* Jobs count indexes instead of Pods, in
//! `completedIndexes`.
//!
//! *End of a Job*: the condition `SuccessCriteriaMet` or `FailureTarget` is set when the result is
//! certain, `Complete` or `Failed` when the last Pod has terminated.

mod indexes;
mod plan;
mod pod;
mod policy;

use crate::{
    adoption,
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, copy},
    error::{Context, Error},
    owners, parallel, pods,
    watch::Watch,
};
use client::{Patch, selector::Selector};
use k8s_openapi::api::{
    batch::v1::{Job, JobStatus},
    core::v1::Pod,
};
use plan::Plan;
use serde_json::json;
use std::sync::Arc;

/// Finalizer of Pods that have not been counted.
pub(crate) const TRACKING_FINALIZER: &str = "batch.kubernetes.io/job-tracking";
/// `spec.managedBy` of Jobs for this controller.
const MANAGER: &str = "kubernetes.io/job-controller";

/// A key without name stands for Pods of a namespace whose Job was deleted.
pub(crate) const DEF: Controller = Controller {
    name: "job-controller",
    component: "job-controller",
    account: Some("job-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    owners::index(&watch.reads::<Pod>());
    watch.primary::<Job>();
    watch.owns::<Pod>("Job");
    watch.maps::<Pod>(|ctx, pod| {
        if owners::controller(&pod.metadata).is_some() {
            return Vec::new();
        }
        let mut keys = adopters(ctx, pod);
        if is_tracked(pod) {
            keys.push(Key::new(pods::namespace(pod), ""));
        }
        keys
    });
}

/// The Jobs that may adopt a Pod.
fn adopters(ctx: &Ctx, pod: &Pod) -> Vec<Key> {
    let jobs = ctx.cache::<Job>().list_ns(pods::namespace(pod));
    let wants = |job: &&Arc<Job>| {
        let selector = job.spec.as_ref().and_then(|spec| spec.selector.as_ref());
        Selector::compile(selector).matches(pod.metadata.labels.as_ref())
    };
    jobs.iter().filter(wants).map(|job| Key::of(&**job)).collect()
}

/// Whether a Pod has to be counted.
pub(crate) fn is_tracked(pod: &Pod) -> bool {
    pod.metadata.finalizers.iter().flatten().any(|one| one == TRACKING_FINALIZER)
}

/// Whether a condition of the Job is `True`.
pub(crate) fn is(job: &Job, condition: &str) -> bool {
    let status = job.status.as_ref();
    let conditions = status.and_then(|status| status.conditions.as_deref());
    conditions.unwrap_or_default().iter().any(|one| one.type_ == condition && one.status == "True")
}

pub(crate) fn is_finished(job: &Job) -> bool {
    is(job, "Complete") || is(job, "Failed")
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(job) = ctx.cache::<Job>().get(&key.namespace, &key.name) else {
        return release_orphans(&ctx, &key).await;
    };
    let Some(spec) = &job.spec else { return Ok(Action::AwaitChange) };
    if spec.managed_by.as_deref().is_some_and(|manager| manager != MANAGER) {
        return Ok(Action::AwaitChange);
    }
    let uid = job.metadata.uid.as_deref().unwrap_or_default();
    let selector = Selector::compile(spec.selector.as_ref());
    let candidates = owners::candidates(&ctx.cache::<Pod>(), &key.namespace, uid, &selector);
    let pods = adoption::claim(&ctx, &key, &*job, &selector, candidates).await?;
    if is_finished(&job) {
        let tracked = pods.iter().filter(|pod| is_tracked(pod));
        remove_finalizers(&ctx, &key, tracked).await?;
        return Ok(Action::AwaitChange);
    }
    track_adopted(&ctx, &key, &pods).await?;
    let plan = plan::plan(&job, &pods, ctx.now());
    let job = write_uncounted(&ctx, &key, job, &plan).await?;
    remove_finalizers(&ctx, &key, plan.counted.iter()).await?;
    let applied = apply(&ctx, &key, &job, &plan).await;
    let created = applied.as_ref().copied().unwrap_or(0);
    let status = plan.status(created);
    if job.status.as_ref() != Some(&status) {
        let mut job = copy(&job);
        job.status = Some(status);
        let written = ctx.update_status(&key, &job).await?;
        for (kind, reason, note) in &plan.events {
            ctx.record(&written, *kind, reason, note);
        }
    }
    applied.context("create or delete the pods of a job")?;
    Ok(plan.next)
}

/// Adds the finalizer to adopted Pods.
async fn track_adopted(ctx: &Ctx, key: &Key, all: &[Arc<Pod>]) -> Result<(), Error> {
    for pod in all.iter().filter(|pod| pods::is_active(pod) && !is_tracked(pod)) {
        let finalizers = json!([TRACKING_FINALIZER]);
        let body = json!({"metadata": {"uid": pod.metadata.uid, "finalizers": finalizers}});
        ctx.patch::<Pod>(key, &Key::of(&**pod), Patch::Strategic(body)).await?;
    }
    Ok(())
}

/// Writes the uids of finished Pods to the status, before they lose their finalizers.
async fn write_uncounted(
    ctx: &Ctx,
    key: &Key,
    job: Arc<Job>,
    plan: &Plan,
) -> Result<Arc<Job>, Error> {
    let Some(uncounted) = &plan.uncounted else { return Ok(job) };
    let mut new = copy(&job);
    let status: &mut JobStatus = new.status.get_or_insert_default();
    status.uncounted_terminated_pods = Some(uncounted.clone());
    if let Some(indexes) = &plan.completed_indexes {
        status.completed_indexes = (!indexes.is_empty()).then(|| indexes.clone());
    }
    if status.start_time.is_none() {
        status.start_time.clone_from(&plan.start_time);
    }
    Ok(Arc::new(ctx.update_status(key, &new).await?))
}

async fn remove_finalizers(
    ctx: &Ctx,
    key: &Key,
    tracked: impl Iterator<Item = &Arc<Pod>>,
) -> Result<(), Error> {
    let sent = tracked.map(|pod| async move {
        let body = json!({"metadata": {
            "uid": pod.metadata.uid,
            "$deleteFromPrimitiveList/finalizers": [TRACKING_FINALIZER]}});
        ctx.patch::<Pod>(key, &Key::of(&**pod), Patch::Strategic(body)).await
    });
    for done in parallel::all(sent).await {
        match done {
            Err(error) if error.is_expected() => {}
            done => {
                done?;
            }
        }
    }
    Ok(())
}

/// Deletes and creates Pods; returns the number created.
async fn apply(ctx: &Ctx, key: &Key, job: &Job, plan: &Plan) -> Result<usize, client::Error> {
    let deleted = plan.delete.iter().map(|pod| async move {
        if plan.untrack_deleted {
            // The controller deletes the Pod on purpose, which is no failure to count.
            let body = json!({"metadata": {"uid": pod.metadata.uid,
                "$deleteFromPrimitiveList/finalizers": [TRACKING_FINALIZER]}});
            let at = (pods::namespace(pod), pods::name(pod));
            match ctx.client.patch::<Pod>(at.0, at.1, Patch::Strategic(body)).await {
                Err(error) if !error.is_not_found() && !error.is_conflict() => return Err(error),
                _ => {}
            }
        }
        ctx.delete(key, &**pod).await?;
        Ok(pod)
    });
    for done in parallel::all(deleted).await {
        let note = format!("Deleted pod: {}", pods::name(done?));
        ctx.normal(job, "SuccessfulDelete", &note);
    }
    let mut created = 0;
    let mut rest = plan.create.as_slice();
    let mut size = 1;
    while !rest.is_empty() {
        let (batch, later) = rest.split_at(size.min(rest.len()));
        rest = later;
        size *= 2;
        let sent = batch.iter().map(|slot| {
            let new = pod::make(job, *slot);
            async move { ctx.create(key, &new).await }
        });
        for done in parallel::all(sent).await {
            match done {
                Ok(pod) => {
                    created += 1;
                    let note = format!("Created pod: {}", pods::name(&pod));
                    ctx.normal(job, "SuccessfulCreate", &note);
                }
                Err(error) if error.is_namespace_terminating() => return Ok(created),
                Err(error) => {
                    ctx.warning(job, "FailedCreate", &format!("Error creating: {error}"));
                    return Err(error);
                }
            }
        }
    }
    Ok(created)
}

/// Index of the Pods with the finalizer, by namespace.
const TRACKED: &str = "tracked";

/// Removes the finalizers of Pods whose Job no longer exists: nothing counts them.
async fn release_orphans(ctx: &Ctx, key: &Key) -> Result<Action, Error> {
    let jobs = ctx.cache::<Job>();
    let cache = ctx.cache::<Pod>();
    cache.index(TRACKED, |pod| {
        Vec::from_iter(is_tracked(pod).then(|| pods::namespace(pod).to_owned()))
    });
    let all = cache.by_index(TRACKED, &key.namespace);
    let is_orphan = |pod: &&Arc<Pod>| match owners::controller(&pod.metadata) {
        None => true,
        Some(owner) if owner.kind != "Job" => false,
        Some(owner) => jobs
            .get(&key.namespace, &owner.name)
            .is_none_or(|job| job.metadata.uid.as_deref() != Some(owner.uid.as_str())),
    };
    let orphans: Vec<Arc<Pod>> = all.iter().filter(is_orphan).cloned().collect();
    if let Some(pod) = orphans.first()
        && let Some(owner) = owners::controller(&pod.metadata)
    {
        // The cache of Jobs may lag behind that of Pods.
        let job = ctx.client.find::<Job>(&key.namespace, &owner.name).await;
        let job = job.context("get the job of a pod")?;
        if job.is_some_and(|job| job.metadata.uid.as_deref() == Some(owner.uid.as_str())) {
            return Ok(Action::RequeueAfter(std::time::Duration::from_millis(50)));
        }
    }
    remove_finalizers(ctx, key, orphans.iter()).await?;
    Ok(Action::AwaitChange)
}
