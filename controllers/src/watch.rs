//! Subscriptions of a reconciler: map changes of objects to the keys to reconcile.

use crate::{
    ctx::{Ctx, Key},
    owners, served,
};
use client::{Change, Informer, Informers, Kind, Partial, Resource, queue::Queue};
use futures::future::BoxFuture;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};
use stdx::Shutdown;

/// Subscriptions of a controller.
pub struct Watch<'a> {
    informers: &'a Informers,
    /// `None` if only the informers are to be started.
    queue: Option<Weak<Queue<Key>>>,
    ctx: Option<Weak<Ctx>>,
    /// Ends the subscriptions.
    shutdown: Shutdown,
    /// Waits for the initial lists of the informers.
    pub(crate) synced: Vec<BoxFuture<'static, ()>>,
    /// Queue the keys of all existing objects; to be called after [`Self::synced`].
    pub(crate) initial: Vec<Box<dyn FnOnce() + Send>>,
}

impl<'a> Watch<'a> {
    /// Starts the informers only.
    pub(crate) fn informers_only(informers: &'a Informers) -> Self {
        Self {
            informers,
            queue: None,
            ctx: None,
            shutdown: Shutdown::new(),
            synced: Vec::new(),
            initial: Vec::new(),
        }
    }

    /// Adds the keys to a queue.
    pub(crate) fn queueing(
        ctx: &Arc<Ctx>,
        informers: &'a Informers,
        queue: &Arc<Queue<Key>>,
        shutdown: &Shutdown,
    ) -> Self {
        let (queue, ctx) = (Some(Arc::downgrade(queue)), Some(Arc::downgrade(ctx)));
        let shutdown = shutdown.clone();
        Self { informers, queue, ctx, shutdown, synced: Vec::new(), initial: Vec::new() }
    }

    /// Waits for the informers, and queues the keys of all existing objects.
    pub(crate) async fn queue_existing(self) {
        futures::future::join_all(self.synced).await;
        for add_existing in self.initial {
            add_existing();
        }
    }

    /// Starts an informer without subscribing to it.
    pub(crate) fn reads<K: Kind>(&mut self) -> Informer<K> {
        let informer = self.informers.of::<K>();
        let waiting = informer.clone();
        self.synced.push(Box::pin(async move { waiting.synced().await }));
        informer
    }

    /// Starts the metadata informer of a resource.
    pub(crate) fn metadata(&mut self, resource: &Resource) -> Informer<Partial> {
        let informer = self.informers.metadata(resource);
        let waiting = informer.clone();
        self.synced.push(Box::pin(async move { waiting.synced().await }));
        informer
    }

    /// Maps the namespace of an added or deleted object of a resource to keys.
    pub(crate) fn additions_and_deletions(
        &mut self,
        resource: &Resource,
        keys: impl Fn(&Ctx, &str) -> Vec<Key> + Send + Sync + 'static,
    ) {
        let informer = self.metadata(resource);
        let (Some(queue), Some(ctx)) = (self.queue.clone(), self.ctx.clone()) else { return };
        informer.on_event_until(&self.shutdown, by_namespace(queue, ctx, keys));
    }

    /// As [`Self::additions_and_deletions`], for all custom resources, from the moment that they
    /// are served.
    pub(crate) fn custom_additions_and_deletions(&mut self, keys: fn(&Ctx, &str) -> Vec<Key>) {
        let definitions = self.reads::<CustomResourceDefinition>();
        let (Some(queue), Some(ctx)) = (self.queue.clone(), self.ctx.clone()) else { return };
        let (informers, shutdown) = (self.informers.clone(), self.shutdown.clone());
        // Subscriptions by the name of the definition.
        let subscribed = Mutex::new(HashMap::<String, (Resource, Shutdown)>::new());
        let subscribe = Arc::new(move |definition: &CustomResourceDefinition, exists: bool| {
            let name = definition.metadata.name.clone().unwrap_or_default();
            let resource = exists.then(|| served::custom(definition)).flatten();
            let mut subscribed = subscribed.lock();
            if subscribed.get(&name).map(|(resource, _)| resource) == resource.as_ref() {
                return;
            }
            if let Some((_, until)) = subscribed.remove(&name) {
                until.trigger();
            }
            if let Some(resource) = resource {
                let until = shutdown.child();
                let informer = informers.metadata(&resource);
                informer.on_event_until(&until, by_namespace(queue.clone(), ctx.clone(), keys));
                subscribed.insert(name, (resource, until));
            }
        });
        let later = subscribe.clone();
        definitions.on_event_until(&self.shutdown, move |change| {
            later(change.object(), !matches!(change, Change::Deleted(_)));
        });
        self.initial.push(Box::new(move || {
            for definition in definitions.list() {
                subscribe(&definition, true);
            }
        }));
    }

    /// Reconciles a key when the controller starts.
    pub fn at_start(&self, key: Key) {
        if let Some(queue) = self.queue.as_ref().and_then(Weak::upgrade) {
            queue.add(key);
        }
    }

    /// Reconciles objects of this kind when they change.
    pub(crate) fn primary<K: Kind>(&mut self) {
        self.maps::<K>(|_, object| vec![Key::of(object)]);
    }

    /// Reconciles the controller of a changed object, if it is of this kind. An object that loses
    /// its controller counts as a change of that.
    pub(crate) fn owns<K: Kind>(&mut self, kind: &'static str) {
        self.maps::<K>(move |_, object| {
            let owner = owners::controller(object.metadata());
            let owner = owner.filter(|owner| owner.kind == kind);
            let namespace = object.metadata().namespace.as_deref().unwrap_or_default();
            owner.map(|owner| Key::new(namespace, &owner.name)).into_iter().collect()
        });
    }

    /// Maps a changed object to keys, before and after the change.
    pub(crate) fn maps<K: Kind>(
        &mut self,
        keys: impl Fn(&Ctx, &K) -> Vec<Key> + Send + Sync + 'static,
    ) {
        self.changes::<K>(move |ctx, old, new| {
            let mut found = old.map(|old| keys(ctx, old)).unwrap_or_default();
            for key in new.map(|new| keys(ctx, new)).unwrap_or_default() {
                if !found.contains(&key) {
                    found.push(key);
                }
            }
            found
        });
    }

    /// Maps a change to keys. The old state is `None` for a new object, the new one for a deleted
    /// object.
    pub fn changes<K: Kind>(
        &mut self,
        keys: impl Fn(&Ctx, Option<&K>, Option<&K>) -> Vec<Key> + Send + Sync + 'static,
    ) {
        let informer = self.reads::<K>();
        let (Some(queue), Some(ctx)) = (self.queue.clone(), self.ctx.clone()) else { return };
        let keys = Arc::new(keys);
        let (initial_keys, initial_queue, initial_ctx) = (keys.clone(), queue.clone(), ctx.clone());
        let add =
            move |queue: &Weak<Queue<Key>>, ctx: &Weak<Ctx>, old: Option<&K>, new: Option<&K>| {
                let (Some(queue), Some(ctx)) = (queue.upgrade(), ctx.upgrade()) else { return };
                for key in keys(&ctx, old, new) {
                    queue.add(key);
                }
            };
        informer.on_event_until(&self.shutdown, move |change| match &change {
            Change::Added(new) => add(&queue, &ctx, None, Some(&**new)),
            Change::Updated { old, new } => add(&queue, &ctx, Some(&**old), Some(&**new)),
            Change::Deleted(old) => add(&queue, &ctx, Some(&**old), None),
        });
        self.initial.push(Box::new(move || {
            let (Some(queue), Some(ctx)) = (initial_queue.upgrade(), initial_ctx.upgrade()) else {
                return;
            };
            for object in informer.list() {
                for key in initial_keys(&ctx, None, Some(&*object)) {
                    queue.add(key);
                }
            }
        }));
    }
}

/// Handler that maps the namespace of an added or deleted object to keys and queues them.
fn by_namespace(
    queue: Weak<Queue<Key>>,
    ctx: Weak<Ctx>,
    keys: impl Fn(&Ctx, &str) -> Vec<Key> + Send + Sync + 'static,
) -> impl Fn(Change<Partial>) + Send + Sync + 'static {
    move |change| {
        let (Change::Added(object) | Change::Deleted(object)) = change else { return };
        let (Some(queue), Some(ctx)) = (queue.upgrade(), ctx.upgrade()) else { return };
        for key in keys(&ctx, object.metadata.namespace.as_deref().unwrap_or_default()) {
            queue.add(key);
        }
    }
}
