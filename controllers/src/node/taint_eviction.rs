//! Evicts Pods from nodes whose NoExecute taints they don't tolerate, or no longer.
//!
//! A Pod that tolerates all of them stays for the shortest `tolerationSeconds` of its matching
//! tolerations, counted from the time when the last taint was added. The `fast` profile shortens
//! the 300 seconds that admission adds to every Pod by default, because it detects failed nodes
//! within seconds.

use super::{name, taints};
use crate::{
    controller::{Controller, Mode},
    ctx::{Ctx, Key},
    error::{Context, Error},
    parallel, pods,
    watch::Watch,
};
use client::{Change, DeleteOptions, Patch, pod::condition_patch, toleration::tolerates};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Node, Pod, Taint, Toleration};
use serde_json::json;
use std::{collections::HashMap, sync::Arc, time::Duration};
use stdx::Shutdown;
use tokio::sync::Notify;

/// `tolerationSeconds` of the tolerations that admission adds.
const DEFAULT_TOLERATION_SECONDS: i64 = 300;
/// Delay before failed evictions are repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) const DEF: Controller = Controller {
    name: "taint-eviction-controller",
    component: "taint-eviction-controller",
    account: Some("node-controller"),
    mode: Mode::Loop { watch, run: |ctx, shutdown| Box::pin(run(ctx, shutdown)) },
};

fn watch(watch: &mut Watch<'_>) {
    pods::index_by_node(&watch.reads::<Pod>());
    watch.reads::<Node>();
}

/// Time at which a Pod has to be evicted; `None` for never. `since` applies to taints without
/// `timeAdded`.
fn eviction_time(
    tolerations: &[Toleration],
    node: &[Taint],
    since: Timestamp,
    default_seconds: Option<i64>,
) -> Option<Timestamp> {
    let evicting = node.iter().filter(|taint| taint.effect == taints::NO_EXECUTE);
    let mut shortest: Option<i64> = None;
    let mut last: Option<Timestamp> = None;
    for taint in evicting {
        let added = taint.time_added.as_ref().map_or(since, |time| time.0);
        last = last.max(Some(added));
        let matching: Vec<&Toleration> =
            tolerations.iter().filter(|one| tolerates(one, taint)).collect();
        if matching.is_empty() {
            return Some(added);
        }
        for seconds in matching.into_iter().filter_map(|one| seconds(one, default_seconds)) {
            shortest = Some(shortest.map_or(seconds, |before| before.min(seconds)));
        }
    }
    Some(last? + SignedDuration::from_secs(shortest?.clamp(0, 1 << 40)))
}

/// Seconds for which a toleration holds; `None` for ever.
fn seconds(toleration: &Toleration, default_seconds: Option<i64>) -> Option<i64> {
    let seconds = toleration.toleration_seconds?;
    let by_default = seconds == DEFAULT_TOLERATION_SECONDS
        && toleration.effect.as_deref() == Some(taints::NO_EXECUTE)
        && matches!(toleration.key.as_deref(), Some(taints::NOT_READY | taints::UNREACHABLE));
    Some(default_seconds.filter(|_| by_default).map_or(seconds, |most| most.min(seconds)))
}

/// A planned eviction.
#[derive(Clone, Debug, PartialEq)]
struct Plan {
    pod: Key,
    /// When its taints were first seen.
    since: Timestamp,
}

/// Planned evictions, by the Pod's uid.
type Planned = HashMap<String, Plan>;

/// Evictions that follow from taints and tolerations at a point in time.
#[derive(Default)]
struct Evictions {
    due: Vec<Arc<Pod>>,
    /// Including those that are due.
    planned: Planned,
    /// Time of the next eviction that isn't due yet.
    next: Option<Timestamp>,
}

/// Plans the evictions from all nodes with NoExecute taints. `pods_of` returns the Pods of a node.
fn plan(
    nodes: &[Arc<Node>],
    pods_of: impl Fn(&str) -> Vec<Arc<Pod>>,
    before: &Planned,
    now: Timestamp,
    default_seconds: Option<i64>,
) -> Evictions {
    let mut evictions = Evictions::default();
    for node in nodes.iter().filter(|node| has_no_execute(node)) {
        for pod in pods_of(name(node)) {
            if pods::is_terminating(&pod) {
                continue;
            }
            let uid = pod.metadata.uid.clone().unwrap_or_default();
            let since = before.get(&uid).map_or(now, |plan| plan.since);
            let tolerations = pod.spec.as_ref().and_then(|spec| spec.tolerations.as_deref());
            let tolerations = tolerations.unwrap_or_default();
            let at = eviction_time(tolerations, taints::of(node), since, default_seconds);
            let Some(at) = at else { continue };
            evictions.planned.insert(uid, Plan { pod: Key::of(&*pod), since });
            if at <= now {
                evictions.due.push(pod);
            } else {
                evictions.next = Some(evictions.next.map_or(at, |next| next.min(at)));
            }
        }
    }
    evictions
}

fn has_no_execute(node: &Node) -> bool {
    taints::of(node).iter().any(|taint| taint.effect == taints::NO_EXECUTE)
}

async fn run(ctx: Arc<Ctx>, shutdown: Shutdown) -> Result<(), Error> {
    let notify = Arc::new(Notify::new());
    let waker = notify.clone();
    ctx.cache::<Node>().on_event_until(&shutdown, move |change| {
        if node_affects_evictions(&change) {
            waker.notify_one();
        }
    });
    let (waker, nodes) = (notify.clone(), ctx.cache::<Node>());
    ctx.cache::<Pod>().on_event_until(&shutdown, move |change| {
        let no_execute = |node: &str| nodes.get("", node).is_some_and(|node| has_no_execute(&node));
        if pod_affects_evictions(&change, no_execute) {
            waker.notify_one();
        }
    });
    let mut planned = Planned::new();
    loop {
        let wait = evict_due(&ctx, &mut planned).await;
        tokio::select! {
            () = shutdown.triggered() => return Ok(()),
            () = notify.notified() => {}
            () = sleep(wait) => {}
        }
    }
}

/// Whether a change of a node can start or cancel evictions.
fn node_affects_evictions(change: &Change<Node>) -> bool {
    match change {
        Change::Added(node) => has_no_execute(node),
        Change::Updated { old, new } => {
            (has_no_execute(old) || has_no_execute(new)) && taints::of(old) != taints::of(new)
        }
        Change::Deleted(_) => false,
    }
}

/// Whether a change of a Pod can start or cancel its eviction: it was bound to a node with
/// NoExecute taints, or its tolerations changed there.
fn pod_affects_evictions(change: &Change<Pod>, no_execute: impl Fn(&str) -> bool) -> bool {
    let tolerations = |pod: &Pod| pod.spec.as_ref().and_then(|spec| spec.tolerations.clone());
    let relevant = match change {
        Change::Added(_) => true,
        Change::Updated { old, new } => {
            pods::node(old) != pods::node(new) || tolerations(old) != tolerations(new)
        }
        Change::Deleted(_) => false,
    };
    relevant && no_execute(pods::node(change.object()))
}

pub(crate) async fn sleep(wait: Option<Duration>) {
    match wait {
        Some(wait) => tokio::time::sleep(wait).await,
        None => std::future::pending().await,
    }
}

/// Evicts the Pods that are due; returns the time until the next eviction.
async fn evict_due(ctx: &Ctx, planned: &mut Planned) -> Option<Duration> {
    let nodes = ctx.cache::<Node>().list();
    let pods = ctx.cache::<Pod>();
    let default_seconds = ctx.config.profile.times().default_toleration;
    let pods_of = |node: &str| pods.by_index(pods::BY_NODE, node);
    let evictions = plan(&nodes, pods_of, planned, ctx.now(), default_seconds);
    for (uid, plan) in planned.iter().filter(|(uid, _)| !evictions.planned.contains_key(*uid)) {
        record_cancellation(ctx, uid, &plan.pod);
    }
    *planned = evictions.planned;
    if !evict_all(ctx, &evictions.due).await {
        return Some(RETRY_INTERVAL);
    }
    let wait = evictions.next?.duration_since(ctx.now());
    Some(Duration::try_from(wait).unwrap_or(Duration::ZERO) + Duration::from_millis(1))
}

/// Records an event if the Pod still runs.
fn record_cancellation(ctx: &Ctx, uid: &str, pod: &Key) {
    let found = ctx.cache::<Pod>().get(&pod.namespace, &pod.name);
    let stays =
        |one: &Arc<Pod>| one.metadata.uid.as_deref() == Some(uid) && !pods::is_terminating(one);
    if let Some(found) = found.filter(stays) {
        let note = format!("Cancelling deletion of Pod {pod}");
        ctx.normal(&*found, "TaintManagerEviction", &note);
    }
}

/// Evicts Pods; returns false if any request has to be repeated.
async fn evict_all(ctx: &Ctx, due: &[Arc<Pod>]) -> bool {
    parallel::all(due.iter().map(|pod| evict(ctx, pod))).await.into_iter().all(|done| done)
}

/// Evicts a Pod; returns false if the request has to be repeated.
async fn evict(ctx: &Ctx, pod: &Pod) -> bool {
    let (namespace, name) = (pods::namespace(pod), pods::name(pod));
    let note = format!("Marking for deletion Pod {namespace}/{name}");
    ctx.normal(pod, "TaintManagerEviction", &note);
    disrupt(ctx, pod, "DeletionByTaintManager", "Taint manager: deleting due to NoExecute taint")
        .await
}

/// Marks a Pod as disrupted and deletes it; returns false if the request has to be repeated.
pub(crate) async fn disrupt(ctx: &Ctx, pod: &Pod, reason: &str, message: &str) -> bool {
    let (namespace, name) = (pods::namespace(pod), pods::name(pod));
    let condition = json!({
        "type": "DisruptionTarget", "status": "True", "reason": reason, "message": message,
        "observedGeneration": pod.metadata.generation,
        "lastTransitionTime": api::meta::rfc3339(ctx.now()),
    });
    let status = condition_patch(pod, condition);
    let body = json!({"metadata": {"uid": pod.metadata.uid}, "status": status});
    let done = async {
        let marked = ctx.client.patch_status::<Pod>(namespace, name, Patch::Strategic(body)).await;
        if marked.ignore_not_found("set the DisruptionTarget condition")?.is_some() {
            let options =
                DeleteOptions { uid: pod.metadata.uid.clone(), ..DeleteOptions::default() };
            let deleted = ctx.client.delete::<Pod>(namespace, name, &options).await;
            deleted.ignore_not_found("evict a pod")?;
        }
        Ok::<(), Error>(())
    };
    match done.await {
        Ok(()) => true,
        Err(error) if error.is_expected() => true,
        Err(error) => {
            let error = stdx::chain(&error);
            tracing::warn!(namespace, pod = name, error, "eviction failed");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::Config,
        parallel::PARALLEL,
        testing::{Api, node, object, pod},
    };
    use serde_json::Value;

    const ADDED: &str = "2026-01-01T00:00:00Z";

    fn evicted_after(tolerations: Value, node: Value, default_seconds: Option<i64>) -> Option<i64> {
        let (tolerations, node): (Vec<Toleration>, Vec<Taint>) =
            (object(tolerations), object(node));
        let added: Timestamp = ADDED.parse().expect("a time");
        let at = eviction_time(&tolerations, &node, added, default_seconds);
        at.map(|at| at.duration_since(added).as_secs())
    }

    #[test]
    fn the_shortest_toleration_of_all_taints_applies() {
        let taint = |key: &str| json!({"key": key, "effect": "NoExecute", "timeAdded": ADDED});
        let for_seconds = |key: &str, seconds: Value| {
            json!({"key": key, "operator": "Exists", "effect": "NoExecute",
                "tolerationSeconds": seconds})
        };
        let both = json!([for_seconds("a", json!(1)), for_seconds("b", json!(1000))]);
        assert_eq!(evicted_after(both, json!([taint("a"), taint("b")]), None), Some(1));
        let one = json!([for_seconds("a", Value::Null)]);
        assert_eq!(evicted_after(one.clone(), json!([taint("a")]), None), None);
        assert_eq!(evicted_after(one, json!([taint("a"), taint("b")]), None), Some(0));
        assert_eq!(
            evicted_after(json!([]), json!([{"key": "a", "effect": "NoSchedule"}]), None),
            None
        );
    }

    #[test]
    fn only_the_default_tolerations_of_admission_are_shortened() {
        let node = json!([{"key": taints::UNREACHABLE, "effect": "NoExecute", "timeAdded": ADDED}]);
        let of = |seconds: i64| {
            json!([{"key": taints::UNREACHABLE, "operator": "Exists", "effect": "NoExecute",
                "tolerationSeconds": seconds}])
        };
        assert_eq!(evicted_after(of(300), node.clone(), Some(4)), Some(4));
        assert_eq!(evicted_after(of(300), node.clone(), None), Some(300));
        assert_eq!(evicted_after(of(301), node, Some(4)), Some(301));
    }

    fn node_with(name: &str, effect: &str) -> Arc<Node> {
        let taint = json!({"key": "k", "effect": effect, "timeAdded": ADDED});
        Arc::new(node(name, json!({"spec": {"taints": [taint]}})))
    }

    #[test]
    fn pods_of_nodes_with_no_execute_taints_are_evicted_when_due() {
        let nodes = [node_with("healthy", "NoSchedule"), node_with("failed", "NoExecute")];
        let pods_of = |node: &str| {
            assert_eq!(node, "failed");
            let tolerates = json!([{"key": "k", "operator": "Exists", "tolerationSeconds": 60}]);
            let terminating = json!({"metadata": {"deletionTimestamp": ADDED}});
            vec![
                Arc::new(pod("now", json!({}))),
                Arc::new(pod("later", json!({"spec": {"tolerations": tolerates}}))),
                Arc::new(pod("terminating", terminating)),
            ]
        };
        let now: Timestamp = ADDED.parse().expect("a time");
        let evictions = plan(&nodes, pods_of, &Planned::new(), now, None);
        let due: Vec<&str> = evictions.due.iter().map(|pod| pods::name(pod)).collect();
        assert_eq!(due, ["now"]);
        assert_eq!(evictions.next, Some(now + SignedDuration::from_secs(60)));
        let later = Plan { pod: Key::new("ns", "later"), since: now };
        assert_eq!(evictions.planned["uid-later"], later);
        assert_eq!(evictions.planned.len(), 2);
    }

    #[test]
    fn only_changes_that_affect_evictions_start_a_round() {
        let on = |node: &str, phase: &str| {
            let over = json!({"spec": {"nodeName": node}, "status": {"phase": phase}});
            Arc::new(pod("p", over))
        };
        let affects = |change| pod_affects_evictions(&change, |node| node == "failed");
        assert!(affects(Change::Added(on("failed", "Pending"))));
        assert!(!affects(Change::Added(on("healthy", "Pending"))));
        assert!(!affects(Change::Deleted(on("failed", "Running"))));
        let (old, new) = (on("failed", "Pending"), on("failed", "Running"));
        assert!(!affects(Change::Updated { old, new }));
        let (old, new) = (on("", "Pending"), on("failed", "Pending"));
        assert!(affects(Change::Updated { old, new }));
        let (healthy, failed) = (node_with("n", "NoSchedule"), node_with("n", "NoExecute"));
        let (old, new) = (failed.clone(), healthy.clone());
        assert!(node_affects_evictions(&Change::Updated { old, new }));
        let (old, new) = (failed.clone(), failed);
        assert!(!node_affects_evictions(&Change::Updated { old, new }));
        assert!(!node_affects_evictions(&Change::Added(healthy)));
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_evictions_are_limited() {
        let api = Api::default();
        let all: Vec<Arc<Pod>> =
            (0..3 * PARALLEL).map(|i| Arc::new(pod(&format!("p{i}"), json!({})))).collect();
        for one in &all {
            let path = format!("/api/v1/namespaces/ns/pods/{}", pods::name(one));
            api.put(&path, serde_json::to_value(&**one).expect("JSON"));
        }
        let ctx = api.ctx(&DEF, Config::default(), &Shutdown::new());
        assert!(evict_all(&ctx, &all).await);
        assert_eq!(api.count("DELETE /api/v1/namespaces/ns/pods/"), all.len());
        assert_eq!(api.most_open(), PARALLEL);
    }
}
