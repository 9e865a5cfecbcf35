//! Cache of an informer: objects, indexes, event handlers and own writes.

use super::{Change, revision_of};
use crate::{Kind, List};
use parking_lot::{Mutex, RwLock};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::{
    any::Any,
    borrow::Cow,
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use stdx::Shutdown;
use tokio::sync::{Notify, watch};

/// Object whose kind the caller doesn't know.
pub(super) type Object = Arc<dyn Any + Send + Sync>;

/// Cache of any kind: the code that fills caches is compiled once, not per kind.
pub(super) trait Fill: Send + Sync {
    fn read(&self, json: &[u8]) -> serde_json::Result<Object>;
    /// Decodes a list into its objects and resource version.
    fn read_list(&self, json: &[u8]) -> serde_json::Result<(Vec<Object>, String)>;
    /// Resource version of an object.
    fn revision(&self, object: &Object) -> Option<String>;
    /// Records that every change up to a resource version has been applied.
    fn advance(&self, resource_version: &str);
    /// Adds or updates an object, unless the cache has a newer state.
    fn put(&self, object: Object);
    /// Ends the wait for the initial list.
    fn mark_synced(&self);
    /// Removes a deleted object.
    fn remove(&self, object: Object);
    /// Replaces all objects by the complete list at a resource version.
    fn replace(&self, fresh: Vec<Object>, resource_version: &str);
}

type Handler<K> = Arc<dyn Fn(Change<K>) + Send + Sync>;

pub(super) struct Cache<K> {
    objects: RwLock<Objects<K>>,
    handlers: RwLock<Vec<(Option<Shutdown>, Handler<K>)>>,
    /// Every change up to this revision has been applied.
    revision: AtomicU64,
    /// Notified when `revision` advances.
    advanced: Notify,
    synced: watch::Sender<bool>,
    /// Own writes that the cache doesn't contain yet.
    writes: Mutex<HashMap<(String, String), Write>>,
}

/// An own write.
enum Write {
    /// The object was written at this revision; `None` if the response had none.
    Revision(Option<u64>),
    /// The object with this uid was deleted.
    Deleted(Option<String>),
}

/// Objects by namespace and name.
struct Objects<K> {
    all: HashMap<String, HashMap<String, Arc<K>>>,
    indexes: Vec<Index<K>>,
}

/// Index of objects by the keys that a function returns for them. Objects are identified by their
/// address.
struct Index<K> {
    name: &'static str,
    keys: fn(&K) -> Vec<String>,
    found: HashMap<String, HashMap<usize, Arc<K>>>,
}

impl<K> Index<K> {
    fn add(&mut self, object: &Arc<K>) {
        for key in (self.keys)(object) {
            let address = Arc::as_ptr(object) as usize;
            self.found.entry(key).or_default().insert(address, object.clone());
        }
    }

    fn remove(&mut self, object: &Arc<K>) {
        for key in (self.keys)(object) {
            let Some(found) = self.found.get_mut(&key) else { continue };
            found.remove(&(Arc::as_ptr(object) as usize));
            if found.is_empty() {
                self.found.remove(&key);
            }
        }
    }
}

impl<K: Kind> Objects<K> {
    fn get(&self, namespace: &str, name: &str) -> Option<&Arc<K>> {
        self.all.get(namespace)?.get(name)
    }

    /// Adds an object and returns the one it replaces.
    fn put(&mut self, object: Arc<K>) -> Option<Arc<K>> {
        let (namespace, name) = name_of(&*object);
        let old = match self.all.get_mut(namespace) {
            Some(names) => names.insert(name.to_owned(), object.clone()),
            None => {
                let names = HashMap::from([(name.to_owned(), object.clone())]);
                self.all.insert(namespace.to_owned(), names);
                None
            }
        };
        for index in &mut self.indexes {
            if let Some(old) = &old {
                index.remove(old);
            }
            index.add(&object);
        }
        old
    }

    fn remove(&mut self, namespace: &str, name: &str) -> Option<Arc<K>> {
        let names = self.all.get_mut(namespace)?;
        let old = names.remove(name)?;
        if names.is_empty() {
            self.all.remove(namespace);
        }
        for index in &mut self.indexes {
            index.remove(&old);
        }
        Some(old)
    }

    fn iter(&self) -> impl Iterator<Item = &Arc<K>> {
        self.all.values().flat_map(HashMap::values)
    }
}

fn name_of<K: Kind>(object: &K) -> (&str, &str) {
    let metadata = object.metadata();
    let namespace = metadata.namespace.as_deref().unwrap_or_default();
    (namespace, metadata.name.as_deref().unwrap_or_default())
}

fn key_of<K: Kind>(object: &K) -> (String, String) {
    let (namespace, name) = name_of(object);
    (namespace.to_owned(), name.to_owned())
}

impl<K: Kind> Cache<K> {
    pub(super) fn new() -> Self {
        Self {
            objects: RwLock::new(Objects { all: HashMap::new(), indexes: Vec::new() }),
            handlers: RwLock::default(),
            revision: AtomicU64::new(0),
            advanced: Notify::new(),
            synced: watch::Sender::new(false),
            writes: Mutex::default(),
        }
    }

    pub(super) async fn synced(&self) {
        // The sender lives as long as this borrow, so waiting can't fail.
        let _ = self.synced.subscribe().wait_for(|synced| *synced).await;
    }

    pub(super) fn has_synced(&self) -> bool {
        *self.synced.borrow()
    }

    pub(super) fn list(&self) -> Vec<Arc<K>> {
        self.objects.read().iter().cloned().collect()
    }

    pub(super) fn list_ns(&self, namespace: &str) -> Vec<Arc<K>> {
        let objects = self.objects.read();
        objects
            .all
            .get(namespace)
            .map(|names| names.values().cloned().collect())
            .unwrap_or_default()
    }

    pub(super) fn len(&self) -> usize {
        self.objects.read().all.values().map(HashMap::len).sum()
    }

    pub(super) fn get(&self, namespace: &str, name: &str) -> Option<Arc<K>> {
        self.objects.read().get(namespace, name).cloned()
    }

    pub(super) fn on_event(&self, until: Option<Shutdown>, handler: Handler<K>) {
        self.handlers.write().push((until, handler));
    }

    pub(super) fn index(&self, name: &'static str, keys: fn(&K) -> Vec<String>) {
        let exists = |objects: &Objects<K>| objects.indexes.iter().any(|index| index.name == name);
        if exists(&self.objects.read()) {
            return;
        }
        let mut objects = self.objects.write();
        if exists(&objects) {
            return;
        }
        let mut index = Index { name, keys, found: HashMap::new() };
        objects.iter().for_each(|object| index.add(object));
        objects.indexes.push(index);
    }

    pub(super) fn by_index(&self, name: &str, key: &str) -> Vec<Arc<K>> {
        let objects = self.objects.read();
        let index = objects.indexes.iter().find(|index| index.name == name);
        let found = index.and_then(|index| index.found.get(key));
        found.map(|found| found.values().cloned().collect()).unwrap_or_default()
    }

    pub(super) fn count_by_index(&self, name: &str, key: &str) -> usize {
        let objects = self.objects.read();
        let index = objects.indexes.iter().find(|index| index.name == name);
        index.and_then(|index| index.found.get(key)).map_or(0, HashMap::len)
    }

    pub(super) fn wrote(&self, object: &K) {
        let revision = revision_of(object);
        let mut writes = self.writes.lock();
        match writes.get(&key_of(object)) {
            Some(Write::Revision(newer)) if *newer >= revision => {}
            _ => {
                writes.insert(key_of(object), Write::Revision(revision));
            }
        }
    }

    pub(super) fn deleted(&self, object: &K) {
        let uid = object.metadata().uid.clone();
        self.writes.lock().insert(key_of(object), Write::Deleted(uid));
    }

    pub(super) fn settled(&self, namespace: &str, name: &str) -> bool {
        let key = (namespace.to_owned(), name.to_owned());
        let mut writes = self.writes.lock();
        let Some(write) = writes.get(&key) else { return true };
        let cached = self.get(namespace, name);
        let there = match (write, &cached) {
            (Write::Revision(revision), cached) => {
                let of_object = cached.as_ref().and_then(|object| revision_of(&**object));
                of_object.max(Some(self.revision())) >= *revision
            }
            (Write::Deleted(_), None) => true,
            (Write::Deleted(uid), Some(object)) => {
                let metadata = object.metadata();
                metadata.uid != *uid || metadata.deletion_timestamp.is_some()
            }
        };
        if there {
            writes.remove(&key);
        }
        there
    }

    pub(super) async fn until_settled(&self, namespace: &str, name: &str) {
        loop {
            let mut advanced = std::pin::pin!(self.advanced.notified());
            advanced.as_mut().enable();
            if self.settled(namespace, name) {
                return;
            }
            advanced.await;
        }
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    fn advance_to(&self, revision: Option<u64>) {
        let Some(revision) = revision else { return };
        if self.revision.fetch_max(revision, Ordering::AcqRel) < revision {
            self.advanced.notify_waiters();
        }
    }
}

impl<K: Kind> Fill for Cache<K> {
    fn read(&self, json: &[u8]) -> serde_json::Result<Object> {
        Ok(compact(K::from_json(&without_managed_fields(json))?))
    }

    fn read_list(&self, json: &[u8]) -> serde_json::Result<(Vec<Object>, String)> {
        let list: List<K> = K::list_from_json(json)?;
        let revision = list.revision().to_owned();
        let objects = list.items.into_iter().map(|object| compact(object) as Object);
        let objects = objects.collect();
        Ok((objects, revision))
    }

    fn revision(&self, object: &Object) -> Option<String> {
        let object = object.downcast_ref::<K>().filter(|object| revision_of(*object).is_some())?;
        object.metadata().resource_version.clone()
    }

    fn mark_synced(&self) {
        self.synced.send_replace(true);
    }

    fn advance(&self, resource_version: &str) {
        self.advance_to(resource_version.parse().ok());
    }

    fn put(&self, object: Object) {
        let object: Arc<K> = of_this_kind(object);
        let revision = revision_of(&*object);
        let old = {
            let mut objects = self.objects.write();
            let (namespace, name) = name_of(&*object);
            let known = objects.get(namespace, name);
            let is_newer = |known: &Arc<K>| revision.is_some() && revision_of(&**known) >= revision;
            if known.is_some_and(is_newer) {
                return;
            }
            objects.put(object.clone())
        };
        self.advance_to(revision);
        self.notify(change(old, object));
    }

    fn remove(&self, object: Object) {
        let object: Arc<K> = of_this_kind(object);
        let (namespace, name) = name_of(&*object);
        let old = self.objects.write().remove(namespace, name);
        self.advance_to(revision_of(&*object));
        if let Some(old) = old {
            self.notify(Change::Deleted(old));
        }
    }

    fn replace(&self, fresh: Vec<Object>, resource_version: &str) {
        let mut changes = Vec::new();
        {
            let mut objects = self.objects.write();
            let mut gone: HashSet<_> = objects.iter().map(|object| key_of(&**object)).collect();
            for object in fresh {
                let object: Arc<K> = of_this_kind(object);
                let (namespace, name) = name_of(&*object);
                gone.remove(&(namespace.to_owned(), name.to_owned()));
                let known = objects.get(namespace, name);
                if known.is_some_and(|known| same_state(&**known, &*object)) {
                    continue;
                }
                match objects.put(object.clone()) {
                    Some(old) if old.metadata().uid != object.metadata().uid => {
                        changes.push(Change::Deleted(old));
                        changes.push(Change::Added(object));
                    }
                    old => changes.push(change(old, object)),
                }
            }
            for (namespace, name) in gone {
                changes.extend(objects.remove(&namespace, &name).map(Change::Deleted));
            }
        }
        self.advance(resource_version);
        for change in changes {
            self.notify(change);
        }
        self.synced.send_replace(true);
        self.advanced.notify_waiters();
    }
}

impl<K: Kind> Cache<K> {
    /// Calls the handlers. No lock is held meanwhile: a handler may read this cache, and may wait
    /// for a lock whose owner reads it.
    fn notify(&self, change: Change<K>) {
        let handlers = self.handlers.read();
        let mut live = Vec::with_capacity(handlers.len());
        let mut ended = false;
        for (until, handler) in handlers.iter() {
            if until.as_ref().is_some_and(Shutdown::is_triggered) {
                ended = true;
            } else {
                live.push(handler.clone());
            }
        }
        drop(handlers);
        if ended {
            let over =
                |until: &Option<Shutdown>| !until.as_ref().is_some_and(Shutdown::is_triggered);
            self.handlers.write().retain(|(until, _)| over(until));
        }
        if let Some((last, others)) = live.split_last() {
            for handler in others {
                handler(change.clone());
            }
            last(change);
        }
    }
}

/// Replaces an object's `managedFields` by null: skipping them is much faster than decoding them.
fn without_managed_fields(json: &[u8]) -> Cow<'_, [u8]> {
    #[derive(Deserialize)]
    struct Object<'a> {
        #[serde(borrow)]
        metadata: Metadata<'a>,
    }
    #[derive(Deserialize)]
    struct Metadata<'a> {
        #[serde(borrow, rename = "managedFields")]
        managed_fields: &'a RawValue,
    }
    let Ok(Object { metadata }) = serde_json::from_slice(json) else { return json.into() };
    let fields = metadata.managed_fields.get();
    let start = fields.as_ptr().addr() - json.as_ptr().addr();
    [&json[..start], b"null", &json[start + fields.len()..]].concat().into()
}

fn compact<K: Kind>(mut object: K) -> Arc<K> {
    object.metadata_mut().managed_fields = None;
    // Decoding leaves room for four elements in each list, such as a Pod's containers. A clone has no spare room.
    Arc::new(object.clone())
}

/// Downcasts an object that this cache has decoded.
fn of_this_kind<K: Kind>(object: Object) -> Arc<K> {
    object.downcast().expect("a cache gets back what it has decoded")
}

fn change<K>(old: Option<Arc<K>>, new: Arc<K>) -> Change<K> {
    match old {
        Some(old) => Change::Updated { old, new },
        None => Change::Added(new),
    }
}

/// Whether both are the same object at the same resource version.
fn same_state<K: Kind>(one: &K, other: &K) -> bool {
    let (one, other) = (one.metadata(), other.metadata());
    one.uid == other.uid && one.resource_version == other.resource_version
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_objects_own_managed_fields_are_skipped() {
        let nested = r#""spec": {"metadata": {"managedFields": [{}]}}"#;
        let object = |own: &str| format!(r#"{{{nested}, "metadata": {{{own}"name": "a"}}}}"#);
        let (with, without) = (object(r#""managedFields": [{"a": "]"}], "#), object(""));
        let skipped = object(r#""managedFields": null, "#);
        assert_eq!(without_managed_fields(with.as_bytes()), skipped.as_bytes());
        assert_eq!(without_managed_fields(without.as_bytes()), without.as_bytes());
    }
}
