//! Keeps a number of equal Pods, for ReplicaSets and ReplicationControllers.
//!
//! Only *active* Pods count: those that have neither finished nor are terminating. Finished Pods
//! stay. Pods are created in batches of 1, 2, 4 and so on, so that a template which the API server
//! rejects costs one request and not thousands.

use crate::{
    ctx::{Action, Ctx, Key},
    error::Error,
    owners, parallel, pods,
};
use client::{Kind, selector::Selector};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Pod, PodTemplateSpec};
use std::{collections::HashMap, sync::Arc};

/// Maximum number of Pods created or deleted for an object in one reconciliation.
const BURST: usize = 500;

/// Specification of the Pods.
pub(crate) struct Spec<'a> {
    pub replicas: i32,
    pub template: &'a PodTemplateSpec,
    /// Time after which a ready Pod is available.
    pub min_ready_seconds: i32,
}

/// Result of [`reconcile`].
pub(crate) struct Reconciled {
    /// Counts for the status.
    pub counts: Counts,
    failure: Option<Failure>,
    /// Next reconciliation if nothing failed.
    next: Action,
}

impl Reconciled {
    /// Reason and message of the ReplicaFailure condition.
    pub(crate) fn failure(&self) -> Option<(&'static str, String)> {
        self.failure.as_ref().map(|(reason, error)| (*reason, error.to_string()))
    }

    /// Result of the reconciliation. Fails if Pods could not be created or deleted; the status is
    /// to be written before.
    pub(crate) fn result(self) -> Result<Action, Error> {
        match self.failure {
            None => Ok(self.next),
            Some((_, source)) => Err(Error::Request { action: "create or delete pods", source }),
        }
    }
}

/// Change of the number of Pods.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Change {
    Create(usize),
    Delete(Vec<Arc<Pod>>),
}

/// Counts for the status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// Active Pods.
    pub replicas: i32,
    /// Pods with all labels of the template.
    pub fully_labeled: i32,
    pub ready: i32,
    pub available: i32,
}

/// A count in a status; the API omits zeros.
pub(crate) fn nonzero(count: i32) -> Option<i32> {
    (count != 0).then_some(count)
}

/// Plans the Pods to create or delete. `related` are the Pods that count for the rank of a node in
/// [`pods::deletion_order`].
pub(crate) fn plan(
    wanted: i32,
    active: &[Arc<Pod>],
    related: &[Arc<Pod>],
    now: Timestamp,
) -> Option<Change> {
    let wanted = usize::try_from(wanted).unwrap_or(0);
    if active.len() < wanted {
        return Some(Change::Create((wanted - active.len()).min(BURST)));
    }
    let surplus = (active.len() - wanted).min(BURST);
    if surplus == 0 {
        return None;
    }
    let mut ranks: HashMap<&str, usize> = HashMap::new();
    for pod in related.iter().filter(|pod| pods::is_active(pod)) {
        *ranks.entry(pods::node(pod)).or_default() += 1;
    }
    let rank = |pod: &Arc<Pod>| ranks.get(pods::node(pod)).copied().unwrap_or(0);
    let mut order = active.to_vec();
    order.sort_by_cached_key(|pod| pods::deletion_order(pod, rank(pod), now));
    order.truncate(surplus);
    Some(Change::Delete(order))
}

pub(crate) fn count(
    active: &[Arc<Pod>],
    template: &PodTemplateSpec,
    min_ready_seconds: i32,
    now: Timestamp,
) -> Counts {
    let labels = template.metadata.iter().flat_map(|meta| meta.labels.iter().flatten());
    let full = Selector::from_map(labels);
    let number = |test: &dyn Fn(&Pod) -> bool| {
        i32::try_from(active.iter().filter(|pod| test(pod)).count()).unwrap_or(i32::MAX)
    };
    Counts {
        replicas: number(&|_| true),
        fully_labeled: number(&|pod| full.matches(pod.metadata.labels.as_ref())),
        ready: number(&pods::is_ready),
        available: number(&|pod| pods::is_available(pod, min_ready_seconds, now)),
    }
}

/// Reason of the ReplicaFailure condition, and the error.
pub(crate) type Failure = (&'static str, client::Error);

/// Creates or deletes Pods as needed, unless the owner is being deleted, and counts the active
/// ones. For `related` see [`plan`].
pub(crate) async fn reconcile<K: Kind>(
    ctx: &Ctx,
    key: &Key,
    owner: &K,
    wanted: &Spec<'_>,
    (active, related): (&[Arc<Pod>], &[Arc<Pod>]),
) -> Reconciled {
    let now = ctx.now();
    let mut failure = None;
    if owner.metadata().deletion_timestamp.is_none()
        && let Some(change) = plan(wanted.replicas, active, related, now)
    {
        failure = apply(ctx, key, owner, wanted, change).await.err();
    }
    Reconciled {
        counts: count(active, wanted.template, wanted.min_ready_seconds, now),
        failure,
        next: next_availability(active, wanted.min_ready_seconds, now),
    }
}

/// The objects that may adopt a Pod without controller.
pub(crate) fn adopters<K: Kind>(ctx: &Ctx, pod: &Pod, wants: impl Fn(&K) -> bool) -> Vec<Key> {
    if owners::controller(&pod.metadata).is_some() {
        return Vec::new();
    }
    let namespace = pod.metadata.namespace.as_deref().unwrap_or_default();
    let all = ctx.cache::<K>().list_ns(namespace);
    all.iter().filter(|one| wants(one)).map(|one| Key::of(&**one)).collect()
}

/// Adds or removes the ReplicaFailure condition, which `is` recognizes and `make` creates from
/// reason and message. The condition of a persisting failure stays unchanged.
pub(crate) fn conditions<C>(
    before: Option<Vec<C>>,
    failure: Option<(&'static str, String)>,
    is: impl Fn(&C) -> bool,
    make: impl FnOnce(&'static str, String) -> C,
) -> Option<Vec<C>> {
    let mut all = before.unwrap_or_default();
    match failure {
        None => all.retain(|one| !is(one)),
        Some((reason, message)) if !all.iter().any(&is) => all.push(make(reason, message)),
        Some(_) => {}
    }
    (!all.is_empty()).then_some(all)
}

async fn apply<K: Kind>(
    ctx: &Ctx,
    key: &Key,
    owner: &K,
    wanted: &Spec<'_>,
    change: Change,
) -> Result<(), Failure> {
    match change {
        Change::Create(number) => {
            let reference = crate::ctx::controller_of(owner);
            let pod = pods::from_template(wanted.template, &key.namespace, &key.name, reference);
            let all = vec![pod; number];
            create(ctx, key, owner, &all).await.map_err(|error| ("FailedCreate", error))
        }
        Change::Delete(all) => {
            delete(ctx, key, owner, &all).await.map_err(|error| ("FailedDelete", error))
        }
    }
}

/// Creates Pods in growing batches, with an event for each; a batch with an error is the last.
pub(crate) async fn create<K: Kind>(
    ctx: &Ctx,
    key: &Key,
    owner: &K,
    all: &[Pod],
) -> Result<(), client::Error> {
    let mut rest = all;
    let mut size = 1;
    while !rest.is_empty() {
        let (batch, later) = rest.split_at(size.min(rest.len()));
        rest = later;
        size *= 2;
        let sent = batch.iter().map(|pod| async move { ctx.create(key, pod).await });
        let mut failed = None;
        for made in parallel::all(sent).await {
            match made {
                Ok(pod) => {
                    let note = format!("Created pod: {}", pods::name(&pod));
                    ctx.normal(owner, "SuccessfulCreate", &note);
                }
                // A terminating namespace needs no Pods.
                Err(error) if error.is_namespace_terminating() => return Ok(()),
                Err(error) => {
                    let note = format!("Error creating: {error}");
                    ctx.warning(owner, "FailedCreate", &note);
                    failed = Some(error);
                }
            }
        }
        if let Some(error) = failed {
            return Err(error);
        }
    }
    Ok(())
}

/// Deletes Pods, with an event for each.
pub(crate) async fn delete<K: Kind>(
    ctx: &Ctx,
    key: &Key,
    owner: &K,
    all: &[Arc<Pod>],
) -> Result<(), client::Error> {
    let sent = all.iter().map(|pod| async move { (pod, ctx.delete(key, &**pod).await) });
    let mut failed = None;
    for (pod, deleted) in parallel::all(sent).await {
        match deleted {
            Ok(()) => {
                let note = format!("Deleted pod: {}", pods::name(pod));
                ctx.normal(owner, "SuccessfulDelete", &note);
            }
            Err(error) => {
                ctx.warning(owner, "FailedDelete", &format!("Error deleting: {error}"));
                failed = Some(error);
            }
        }
    }
    failed.map_or(Ok(()), Err)
}

/// Next reconciliation: when a ready Pod becomes available, which is no change of an object.
pub(crate) fn next_availability(
    active: &[Arc<Pod>],
    min_ready_seconds: i32,
    now: Timestamp,
) -> Action {
    pods::next_available(active, min_ready_seconds, now)
        .map_or(Action::AwaitChange, Action::RequeueAfter)
}

/// Active Pods of a controller, and those that it may adopt.
pub(crate) fn candidates(
    ctx: &Ctx,
    namespace: &str,
    uid: &str,
    selector: &Selector,
) -> Vec<Arc<Pod>> {
    let mut all = owners::candidates(&ctx.cache::<Pod>(), namespace, uid, selector);
    all.retain(|pod| pods::is_active(pod));
    all
}

/// Number of a controller's terminating Pods.
pub(crate) fn terminating(ctx: &Ctx, uid: &str) -> i32 {
    let all = owners::owned(&ctx.cache::<Pod>(), uid);
    let leaving = |pod: &&Arc<Pod>| pods::is_terminating(pod) && !pods::is_finished(pod);
    i32::try_from(all.iter().filter(leaving).count()).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::pod;
    use serde_json::json;

    fn all(names: &[&str]) -> Vec<Arc<Pod>> {
        let one = |name: &&str| Arc::new(pod(name, json!({"status": {"phase": "Running"}})));
        names.iter().map(one).collect()
    }

    #[test]
    fn missing_pods_are_created_and_surplus_ones_deleted() {
        let now = Timestamp::UNIX_EPOCH;
        assert_eq!(plan(3, &all(&["a"]), &[], now), Some(Change::Create(2)));
        assert_eq!(plan(1, &all(&["a"]), &[], now), None);
        let removed = plan(0, &all(&["a", "b"]), &[], now);
        assert!(matches!(removed, Some(Change::Delete(list)) if list.len() == 2));
        assert_eq!(plan(9999, &[], &[], now), Some(Change::Create(BURST)));
    }

    #[test]
    fn a_pod_of_the_most_crowded_node_is_deleted_first() {
        let on = |name: &str, node: &str| {
            Arc::new(pod(name, json!({"spec": {"nodeName": node}, "status": {"phase": "Running"}})))
        };
        let list = vec![on("alone", "y"), on("one", "x"), on("two", "x")];
        let Some(Change::Delete(gone)) = plan(2, &list, &list, Timestamp::UNIX_EPOCH) else {
            panic!("one too many")
        };
        assert_eq!(pods::node(&gone[0]), "x");
    }

    #[test]
    fn many_pods_of_similar_ages_are_deleted_youngest_first() {
        let start: Timestamp = "2026-01-01T00:00:00Z".parse().expect("a time");
        let at = |seconds: i64| start + jiff::SignedDuration::from_secs(seconds);
        let ready_at = |number: i64| {
            // Times have seconds, so many Pods share one. Every tenth Pod is much younger.
            let since = at(if number % 10 == 0 { 990 } else { 20 + number % 7 });
            let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": since});
            let over = json!({"metadata": {"creationTimestamp": at(number % 13)},
                "status": {"phase": "Running", "conditions": [ready]}});
            Arc::new(pod(&(number * 7919 % 1000).to_string(), over))
        };
        let list: Vec<_> = (0..1000).map(ready_at).collect();
        let Some(Change::Delete(gone)) = plan(900, &list, &[], at(1000)) else {
            panic!("a hundred too many")
        };
        assert_eq!(gone.len(), 100);
        assert!(gone.iter().all(|pod| pods::ready_since(pod) == Some(at(990))));
    }

    #[test]
    fn the_status_counts_labels_and_readiness() {
        let template: PodTemplateSpec =
            crate::testing::object(json!({"metadata": {"labels": {"a": "1"}}}));
        let list = vec![
            Arc::new(pod(
                "a",
                json!({"metadata": {"labels": {"a": "1"}}, "status": {"conditions": [
                    {"type": "Ready", "status": "True",
                        "lastTransitionTime": "2026-01-01T00:00:00Z"}
                ]}}),
            )),
            Arc::new(pod("b", json!({}))),
        ];
        let now = "2026-01-01T00:00:05Z".parse().expect("a time");
        let wanted = Counts { replicas: 2, fully_labeled: 1, ready: 1, available: 0 };
        assert_eq!(count(&list, &template, 10, now), wanted);
    }
}
