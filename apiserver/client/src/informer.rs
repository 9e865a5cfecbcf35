//! Informers: shared caches of objects, each kept up to date by one watch.
//!
//! A process has one [`Informer`] per kind and selection. It lists the objects once. Then it
//! resumes its watch at the last resource version it has seen, at any master that responds, and
//! lists again only if the server has compacted that version.
//!
//! Own writes (upstream's "expectations"): a controller that has created a Pod passes the response
//! to [`Informer::wrote`]. Before it reconciles the same key again it asks [`Informer::settled`]:
//! `false` means that the cache doesn't contain the write yet, so the controller comes back later
//! instead of creating a second Pod.
//!
//! Cached objects have no `managedFields`: readers of a cache don't need them, and they are large.
//! An update without them leaves them unchanged.

mod cache;
mod reflector;

use crate::{Client, Kind, Partial, Resource, selector::Selector, watch::METADATA};
use cache::Cache;
use parking_lot::Mutex;
use reflector::Reflector;
use std::{
    any::{Any, TypeId},
    collections::HashMap,
    sync::Arc,
};
use stdx::Shutdown;

/// Name of the index of labels.
const BY_LABEL: &str = "label";

/// Selects the objects of a kind that a watch covers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Selection {
    /// Namespace; empty for all.
    pub namespace: String,
    /// Label selector; empty for all.
    pub labels: String,
    /// Field selector; empty for all.
    pub fields: String,
}

/// Change of a cached object.
#[derive(Debug)]
pub enum Change<K> {
    Added(Arc<K>),
    Updated {
        old: Arc<K>,
        new: Arc<K>,
    },
    /// Last known state of a deleted object.
    Deleted(Arc<K>),
}

impl<K> Clone for Change<K> {
    fn clone(&self) -> Self {
        match self {
            Self::Added(object) => Self::Added(object.clone()),
            Self::Updated { old, new } => Self::Updated { old: old.clone(), new: new.clone() },
            Self::Deleted(object) => Self::Deleted(object.clone()),
        }
    }
}

impl<K> Change<K> {
    /// Current or last known state of the object.
    pub fn object(&self) -> &Arc<K> {
        match self {
            Self::Added(object) | Self::Updated { new: object, .. } | Self::Deleted(object) => {
                object
            }
        }
    }
}

/// Identity of an informer; the flag marks optional ones.
type Key = (TypeId, Resource, Selection, bool);

/// All informers of a process.
#[derive(Clone)]
pub struct Informers {
    client: Client,
    shutdown: Shutdown,
    all: Arc<Mutex<HashMap<Key, Running>>>,
}

/// A running informer.
struct Running {
    /// An `Arc<Cache<K>>` of the key's type.
    cache: Box<dyn Any + Send + Sync>,
    shutdown: Shutdown,
}

impl Informers {
    /// The informers run until `shutdown`.
    pub fn new(client: Client, shutdown: Shutdown) -> Self {
        Self { client, shutdown, all: Arc::default() }
    }

    pub fn of<K: Kind>(&self) -> Informer<K> {
        self.selected(Selection::default())
    }

    pub fn selected<K: Kind>(&self, selection: Selection) -> Informer<K> {
        self.get(K::resource(), selection, None, false)
    }

    /// Informer for a kind that the server may lack or forbid: it is empty and synced until the
    /// server serves the kind.
    pub fn optional<K: Kind>(&self, selection: Selection) -> Informer<K> {
        self.get(K::resource(), selection, None, true)
    }

    /// Informer for the metadata of all objects of any resource.
    pub fn metadata(&self, resource: &Resource) -> Informer<Partial> {
        self.get(resource.clone(), Selection::default(), Some(METADATA), false)
    }

    /// Stops the metadata informer of a resource that is no longer served.
    pub fn forget_metadata(&self, resource: &Resource) {
        let key = (TypeId::of::<Partial>(), resource.clone(), Selection::default(), false);
        if let Some(running) = self.all.lock().remove(&key) {
            running.shutdown.trigger();
        }
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    fn get<K: Kind>(
        &self,
        resource: Resource,
        selection: Selection,
        accept: Option<&'static str>,
        is_optional: bool,
    ) -> Informer<K> {
        // Upstream's API server lacks this version by default, and so do older masters.
        let is_optional =
            is_optional || (resource.group == "scheduling.k8s.io" && resource.version == "v1beta1");
        let key = (TypeId::of::<K>(), resource.clone(), selection.clone(), is_optional);
        let mut all = self.all.lock();
        if let Some(running) = all.get(&key)
            && let Some(cache) = running.cache.downcast_ref::<Arc<Cache<K>>>()
        {
            return Informer { cache: cache.clone() };
        }
        let cache = Arc::new(Cache::new());
        let shutdown = self.shutdown.child();
        let reflector =
            Reflector::new(self.client.clone(), resource, selection, accept, cache.clone());
        let stop = shutdown.clone();
        stdx::task::spawn("informer", async move {
            stop.guard(reflector.run(is_optional)).await;
        });
        all.insert(key, Running { cache: Box::new(cache.clone()), shutdown });
        Informer { cache }
    }
}

/// Shared cache of a kind's objects. Clones share the cache.
pub struct Informer<K> {
    cache: Arc<Cache<K>>,
}

impl<K> Clone for Informer<K> {
    fn clone(&self) -> Self {
        Self { cache: self.cache.clone() }
    }
}

impl<K: Kind> Informer<K> {
    /// Waits until the initial list is complete.
    pub async fn synced(&self) {
        self.cache.synced().await;
    }

    /// Whether the initial list is complete.
    pub fn has_synced(&self) -> bool {
        self.cache.has_synced()
    }

    pub fn list(&self) -> Vec<Arc<K>> {
        self.cache.list()
    }

    pub fn list_ns(&self, namespace: &str) -> Vec<Arc<K>> {
        self.cache.list_ns(namespace)
    }

    pub fn len(&self) -> usize {
        self.cache.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn get(&self, namespace: &str, name: &str) -> Option<Arc<K>> {
        self.cache.get(namespace, name)
    }

    /// Calls `f` with every later change, one at a time, after the cache has applied it. Call this
    /// first and [`Self::list`] second: a change in between may then come twice, but none is
    /// missed. `f` must not block.
    pub fn on_event(&self, f: impl Fn(Change<K>) + Send + Sync + 'static) {
        self.cache.on_event(None, Arc::new(f));
    }

    /// As [`Self::on_event`], until `shutdown`: for components that run during a leader's term.
    pub fn on_event_until(
        &self,
        shutdown: &Shutdown,
        f: impl Fn(Change<K>) + Send + Sync + 'static,
    ) {
        self.cache.on_event(Some(shutdown.clone()), Arc::new(f));
    }

    /// Adds an index by the keys that `keys` returns for an object. Does nothing if the index
    /// exists.
    pub fn index(&self, name: &'static str, keys: fn(&K) -> Vec<String>) {
        self.cache.index(name, keys);
    }

    /// Objects with a key of an index, in no order.
    pub fn by_index(&self, name: &str, key: &str) -> Vec<Arc<K>> {
        self.cache.by_index(name, key)
    }

    /// Objects of a namespace that a selector matches, in no order. The first call adds an index of labels.
    pub fn select(&self, namespace: &str, selector: &Selector) -> Vec<Arc<K>> {
        let mut found = self.candidates(namespace, selector.exact_labels());
        found.retain(|object| selector.matches(object.metadata().labels.as_ref()));
        found
    }

    /// Objects of a namespace that have the rarest of these labels; all objects if there are no labels.
    pub fn candidates<'a>(
        &self,
        namespace: &str,
        labels: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Vec<Arc<K>> {
        self.index(BY_LABEL, |object| {
            let meta = object.metadata();
            let namespace = meta.namespace.as_deref().unwrap_or_default();
            meta.labels
                .iter()
                .flatten()
                .map(|(key, value)| label_key(namespace, key, value))
                .collect()
        });
        let keys = labels.map(|(key, value)| label_key(namespace, key, value));
        match keys.min_by_key(|key| self.cache.count_by_index(BY_LABEL, key)) {
            Some(key) => self.by_index(BY_LABEL, &key),
            None => self.list_ns(namespace),
        }
    }

    /// Records an own write: the response to a create, update or patch.
    pub fn wrote(&self, object: &K) {
        self.cache.wrote(object);
    }

    /// Records an own delete.
    pub fn deleted(&self, object: &K) {
        self.cache.deleted(object);
    }

    /// Whether the cache contains the last own write to an object; `true` without one.
    pub fn settled(&self, namespace: &str, name: &str) -> bool {
        self.cache.settled(namespace, name)
    }

    /// Waits until [`Self::settled`].
    pub async fn until_settled(&self, namespace: &str, name: &str) {
        self.cache.until_settled(namespace, name).await;
    }

    /// Revision up to which the cache is complete.
    pub fn revision(&self) -> u64 {
        self.cache.revision()
    }
}

/// Key of a label in an index.
pub(crate) fn label_key(namespace: &str, key: &str, value: &str) -> String {
    [namespace, "/", key, "=", value].concat()
}

/// Revision of an object; `None` if it has none, as objects in a delete event of old servers.
pub(crate) fn revision_of<K: Kind>(object: &K) -> Option<u64> {
    object.metadata().resource_version.as_deref()?.parse().ok()
}

#[cfg(test)]
mod tests;
