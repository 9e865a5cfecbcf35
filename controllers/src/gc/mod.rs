//! Garbage collector: deletes objects whose owners no longer exist.
//!
//! # Definitions
//!
//! A *dependent* has an owner reference to another object, its *owner*. An owner is *absent* if no
//! object with that kind, name and uid exists in the namespace of the dependent, or in the cluster
//! for cluster-scoped owners.
//!
//! An owner can be deleted in three ways (`propagationPolicy`):
//!
//! * *Background*: the API server deletes the owner at once. Its dependents are deleted afterwards,
//!   because their owner is absent.
//! * *Foreground*: the owner gets the finalizer `foregroundDeletion`. Its dependents are deleted
//!   first; it waits for those with `blockOwnerDeletion`.
//! * *Orphan*: the owner gets the finalizer `orphan`. Its dependents lose the owner reference and
//!   remain.
//!
//! An object with several owners is deleted with the last one. Before that it loses the references
//! to absent owners.
//!
//! # Example
//!
//! The Deployment `web` owns a ReplicaSet, which owns a Pod. `kubectl delete deployment web
//! --cascade=foreground`:
//!
//! 1. The Deployment gets a deletion timestamp and the finalizer. That change queues the
//!    ReplicaSet.
//! 2. The only owner of the ReplicaSet waits for its dependents, and the ReplicaSet has a dependent
//!    itself. So it is deleted in the foreground, too, which queues the Pod.
//! 3. The Pod has no dependents and is deleted.
//! 4. Its deletion queues the ReplicaSet. No dependent blocks that any more, so it loses the
//!    finalizer, and the API server deletes it. The Deployment follows in the same way.
//!
//! # Stale caches
//!
//! The graph consists of metadata informers for all deletable resources, indexed by the uids of the
//! owners. Their caches may lag behind. So an owner that is absent in a cache is looked up at the
//! API server before its dependents are deleted, and each deletion has the uid and the resource
//! version of the object as preconditions. A stale cache never deletes user data.
//!
//! # Not handled
//!
//! A reference to a kind that the API server doesn't serve keeps its object; the kind is looked up
//! again every [`UNKNOWN_KIND_INTERVAL`]. If a resource can't be listed, owners wait ten seconds
//! for possible dependents of it and are deleted then. Events are never collected.

mod graph;
mod process;

use crate::{
    controller::{Controller, Mode},
    ctx::Ctx,
    error::Error,
    served,
    watch::Watch,
};
use client::{Change, Partial, queue::Queue};
use graph::{Graph, Item};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use process::Next;
use std::{sync::Arc, time::Duration};
use stdx::Shutdown;
use tokio::{sync::Notify, task::JoinSet};
use tracing::Instrument;

/// Objects processed at the same time.
const WORKERS: usize = 20;
/// Interval at which an object is checked whose owner has an unknown kind.
const UNKNOWN_KIND_INTERVAL: Duration = Duration::from_secs(30);
/// Interval at which an owner is checked while resources are being listed.
const LISTING_POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) const DEF: Controller = Controller {
    name: "garbage-collector-controller",
    component: "garbage-collector-controller",
    account: Some("generic-garbage-collector"),
    mode: Mode::Loop { watch, run: |ctx, shutdown| Box::pin(run(ctx, shutdown)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.reads::<CustomResourceDefinition>();
    for resource in served::built_in() {
        graph::index(&watch.metadata(&resource));
    }
}

async fn run(ctx: Arc<Ctx>, shutdown: Shutdown) -> Result<(), Error> {
    let queue = Queue::<Item>::default().named("garbage_collector_attempt_to_delete");
    let graph = Arc::new(Graph::new(ctx.informers.clone()));
    let definitions = Arc::new(Notify::new());
    let waker = definitions.clone();
    ctx.cache::<CustomResourceDefinition>().on_event_until(&shutdown, move |_| waker.notify_one());
    watch_resources(&ctx, &graph, &queue, &shutdown);
    let mut workers = JoinSet::new();
    for _ in 0..WORKERS {
        let (ctx, graph, queue) = (ctx.clone(), graph.clone(), queue.clone());
        workers.spawn(work(ctx, graph, queue, shutdown.clone()));
    }
    loop {
        tokio::select! {
            () = shutdown.triggered() => break,
            () = definitions.notified() => watch_resources(&ctx, &graph, &queue, &shutdown),
        }
    }
    queue.close();
    while workers.join_next().await.is_some() {}
    Ok(())
}

/// Watches all served resources. The objects of a new one are queued when its informer has listed
/// them.
fn watch_resources(ctx: &Ctx, graph: &Arc<Graph>, queue: &Queue<Item>, shutdown: &Shutdown) {
    let definitions = ctx.cache::<CustomResourceDefinition>().list();
    for (resource, informer) in graph.refresh(&definitions) {
        let (weak, keys, of) = (Arc::downgrade(graph), queue.clone(), resource.clone());
        informer.on_event_until(shutdown, move |change| {
            if let Some(graph) = weak.upgrade() {
                for item in affected(&graph, &of, &change) {
                    keys.add(item);
                }
            }
        });
        for object in informer.list() {
            if process::is_relevant(&object) {
                queue.add(Item::of(&resource, &object));
            }
        }
    }
}

/// Objects that a change affects: the object itself, owners that wait for it, and the dependents of
/// a deleted owner.
fn affected(graph: &Graph, resource: &client::Resource, change: &Change<Partial>) -> Vec<Item> {
    let mut all = Vec::new();
    match change {
        Change::Added(object) => {
            if process::is_relevant(object) {
                all.push(Item::of(resource, object));
            }
        }
        Change::Updated { old, new } => {
            let (was, is) = (&old.metadata, &new.metadata);
            let same = was.owner_references == is.owner_references
                && was.deletion_timestamp == is.deletion_timestamp
                && was.finalizers == is.finalizers;
            if same {
                return all;
            }
            if process::is_relevant(new) {
                all.push(Item::of(resource, new));
            }
            all.extend(graph.waiting_owners(old));
            if process::waits_for_dependents(new) && !process::waits_for_dependents(old) {
                all.extend(graph.dependents(new));
            }
        }
        Change::Deleted(object) => {
            all.extend(graph.waiting_owners(object));
            all.extend(graph.dependents(object));
        }
    }
    all
}

async fn work(ctx: Arc<Ctx>, graph: Arc<Graph>, queue: Queue<Item>, shutdown: Shutdown) {
    while let Some(Some(item)) = shutdown.guard(queue.get()).await {
        let span = tracing::error_span!("collect", object = %item);
        let processing = process::process(&ctx, &graph, &item).instrument(span.clone());
        match shutdown.guard(processing).await {
            None => return,
            Some(Ok(Next::Done)) => queue.forget(&item),
            Some(Ok(Next::Also(others))) => {
                queue.forget(&item);
                for other in others {
                    queue.add(other);
                }
            }
            Some(Ok(Next::UnknownKind)) => queue.add_after(item.clone(), UNKNOWN_KIND_INTERVAL),
            Some(Ok(Next::Listing)) => queue.add_after(item.clone(), LISTING_POLL_INTERVAL),
            Some(Err(error)) => {
                if !error.is_expected() {
                    let error = stdx::chain(&error);
                    span.in_scope(|| tracing::warn!(error, "object not collected, retrying"));
                }
                queue.add_rate_limited(item.clone());
            }
        }
        queue.done(&item);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{config::Config, testing::Api};
    use futures::future::join_all;
    use serde_json::json;

    #[tokio::test(start_paused = true)]
    async fn a_custom_resource_that_cannot_be_listed_does_not_block_others() {
        let api = Api::default();
        let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
        api.put(
            &format!("{definitions}/foos.example.com"),
            json!({"metadata": {"name": "foos.example.com", "uid": "crd"}, "spec": {
                "group": "example.com", "scope": "Namespaced",
                "names": {"plural": "foos", "kind": "Foo"},
                "versions": [{"name": "v1", "served": true, "storage": true}]},
                "status": {"conditions": [{"type": "Established", "status": "True"}]}}),
        );
        api.hang("/apis/example.com/v1/foos");
        let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "gone",
            "uid": "gone"});
        api.put(
            "/api/v1/namespaces/ns/pods/p",
            json!({"metadata": {"name": "p", "namespace": "ns", "uid": "p",
                "ownerReferences": [owner]}}),
        );
        let shutdown = Shutdown::new();
        let ctx = api.ctx(&DEF, Config::default(), &shutdown);
        let mut informers = Watch::informers_only(&ctx.informers);
        watch(&mut informers);
        join_all(informers.synced).await;
        let running = tokio::spawn(run(ctx, shutdown.clone()));
        api.await_request("GET /apis/example.com/v1/foos").await;
        let deleted = api.await_request("DELETE /api/v1/namespaces/ns/pods/p");
        let in_time = tokio::time::timeout(Duration::from_secs(1), deleted).await;
        assert!(in_time.is_ok(), "nothing was collected while the custom kind was listed");
        shutdown.trigger();
        running.await.expect("no panic").expect("no error");
    }
}
