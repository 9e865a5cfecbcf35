//! Reads objects for admission plugins from the store.

use api::status::Status;
use arc_swap::{ArcSwap, Guard};
use bytes::Bytes;
use quick_cache::sync::Cache;
use serde_json::Value;
use std::sync::Arc;

use crate::document;
use crate::kind::Kinds;
use crate::storage::{Item, Range, Reader, footprint::Footprint, keys};

/// Number of parsed objects that are kept, and of results of lookups.
const CACHED_OBJECTS: usize = 256;
/// Size of the largest stored object or result that is kept.
const MAX_CACHED_BYTES: usize = 8 << 10;
/// Resources that every new Pod needs, and that seldom change.
const STABLE: [(&str, &str); 5] = [
    ("", "namespaces"),
    ("", "serviceaccounts"),
    ("", "limitranges"),
    ("", "resourcequotas"),
    ("scheduling.k8s.io", "priorityclasses"),
];

/// A stored object.
#[derive(Clone)]
pub(super) struct Found {
    pub key: Bytes,
    pub revision: i64,
    pub lease: i64,
    pub object: Arc<Value>,
}

/// Arguments of a lookup of a [stable](STABLE) resource, with the [last change](crate::storage::Storage::last_change)
/// of that resource before it.
#[derive(PartialEq, Eq, Hash, Clone)]
struct LookupKey {
    resource: usize,
    last_change: i64,
    namespace: String,
    name: Option<String>,
}

pub(crate) struct LookupCache {
    /// Parsed objects by key and revision.
    objects: Cache<(Bytes, i64), Arc<Value>>,
    results: Cache<LookupKey, Arc<[Found]>>,
    /// Key prefixes of the stable resources.
    prefixes: [Bytes; STABLE.len()],
}

impl Default for LookupCache {
    fn default() -> Self {
        let prefixes =
            STABLE.map(|(group, plural)| keys::prefix(&keys::folder(group, plural), None));
        Self { objects: Cache::new(CACHED_OBJECTS), results: Cache::new(CACHED_OBJECTS), prefixes }
    }
}

impl LookupCache {
    fn decode(&self, item: &Item) -> Result<Found, Status> {
        let Item { revision, lease, .. } = *item;
        let id = (Bytes::copy_from_slice(&item.key), revision);
        if let Some(object) = self.objects.get(&id) {
            return Ok(Found { key: id.0, revision, lease, object });
        }
        let object = document::decode(&item.value, revision);
        let object = Arc::new(object.map_err(|error| Status::internal(&error.to_string()))?);
        if item.value.len() <= MAX_CACHED_BYTES {
            self.objects.insert(id.clone(), object.clone());
        }
        Ok(Found { key: id.0, revision, lease, object })
    }

    /// Decodes the result of a lookup, and keeps it for the same lookup.
    fn decode_result(
        &self,
        cacheable: Option<LookupKey>,
        items: &[Item],
    ) -> Result<Arc<[Found]>, Status> {
        let found: Arc<[Found]> =
            items.iter().map(|item| self.decode(item)).collect::<Result<_, _>>()?;
        let bytes: usize = items.iter().map(|item| item.value.len()).sum();
        if let Some(cacheable) = cacheable.filter(|_| bytes <= MAX_CACHED_BYTES) {
            self.results.insert(cacheable, found.clone());
        }
        Ok(found)
    }
}

/// Reads of one request's admission, in place of upstream's listers and RESTMapper.
pub(crate) struct Lister<'a> {
    storage: Reader<'a>,
    kinds: &'a ArcSwap<Kinds>,
    cache: &'a LookupCache,
    footprint: &'a Footprint,
}

impl<'a> Lister<'a> {
    pub(crate) fn new(
        storage: Reader<'a>,
        kinds: &'a ArcSwap<Kinds>,
        cache: &'a LookupCache,
        footprint: &'a Footprint,
    ) -> Self {
        Self { storage, kinds, cache, footprint }
    }

    /// The kinds that are served now.
    pub(super) fn kinds(&self) -> Guard<Arc<Kinds>> {
        self.kinds.load()
    }

    /// Waits until reads see everything that was committed before.
    pub(super) async fn catch_up(&self) -> Result<(), Status> {
        self.storage.barrier().await?;
        Ok(())
    }

    /// `None` unless the result can be cached.
    fn lookup_key(
        &self,
        resource: (&str, &str),
        namespace: &str,
        name: Option<&str>,
    ) -> Option<LookupKey> {
        let resource = STABLE.iter().position(|stable| *stable == resource)?;
        let last_change = self.storage.last_change(&self.cache.prefixes[resource])?;
        let (namespace, name) = (namespace.to_owned(), name.map(str::to_owned));
        Some(LookupKey { resource, last_change, namespace, name })
    }

    /// Reads an object by name: from this replica at first, linearizably if it is missing there.
    pub(super) async fn object(
        &self,
        group: &str,
        plural: &str,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Arc<Value>>, Status> {
        let cache = self.cache;
        let cacheable = self.lookup_key((group, plural), namespace, Some(name));
        if let Some([found]) = cacheable.as_ref().and_then(|key| cache.results.get(key)).as_deref()
        {
            self.footprint.record(&found.key, found.revision);
            return Ok(Some(found.object.clone()));
        }
        let key = keys::object(&keys::folder(group, plural), namespace, name);
        let Some(item) = self.footprint.read(self.storage, &key, false).await? else {
            return Ok(None);
        };
        Ok(cache.decode_result(cacheable, &[item])?.first().map(|found| found.object.clone()))
    }

    /// Reads a Node from this replica only, for plugins that can do without it.
    pub(super) async fn known_node(&self, name: &str) -> Result<Option<Arc<Value>>, Status> {
        let key = keys::object(&keys::folder("", "nodes"), "", name);
        let item = self.storage.get_local(&key).await?.item;
        item.map(|item| Ok(self.cache.decode(&item)?.object)).transpose()
    }

    /// Lists a resource in one namespace, or in all if `namespace` is empty.
    pub(super) async fn all(
        &self,
        group: &str,
        plural: &str,
        namespace: &str,
    ) -> Result<Vec<Arc<Value>>, Status> {
        let found = self.all_stored(group, plural, namespace).await?;
        Ok(found.iter().map(|found| found.object.clone()).collect())
    }

    /// [`all`](Self::all) with keys and revisions.
    pub(super) async fn all_stored(
        &self,
        group: &str,
        plural: &str,
        namespace: &str,
    ) -> Result<Arc<[Found]>, Status> {
        let cache = self.cache;
        let cacheable = self.lookup_key((group, plural), namespace, None);
        let found = if let Some(found) = cacheable.as_ref().and_then(|key| cache.results.get(key)) {
            found
        } else {
            let start = keys::prefix(&keys::folder(group, plural), Some(namespace));
            let range = Range { end: keys::prefix_end(&start), start, ..Range::default() };
            cache.decode_result(cacheable, &self.storage.range(range).await?.items)?
        };
        if STABLE.contains(&(group, plural)) {
            found.iter().for_each(|one| self.footprint.record(&one.key, one.revision));
        }
        Ok(found)
    }
}

/// Checks that a name can be that of an object, in the words of upstream's client.
pub(super) fn check_name(name: &str) -> Result<(), String> {
    let messages = api::meta::path_segment(name);
    if messages.is_empty() {
        Ok(())
    } else {
        Err(format!("invalid resource name {name:?}: [{}]", messages.join(" ")))
    }
}
