//! Reads objects for admission plugins from the store.

use api::status::Status;
use bytes::Bytes;
use serde_json::Value;
use std::sync::Arc;

use crate::document;
use crate::rest::Call;
use crate::storage::{Item, Range, keys};

/// Number of parsed objects that are kept.
const CACHED_OBJECTS: usize = 256;
/// Size of the largest stored object that is kept.
const MAX_CACHED_BYTES: usize = 8 << 10;

/// Parsed objects by key and revision: every Pod needs the same Namespace, ServiceAccount and PriorityClasses.
pub(crate) struct LookupCache(quick_cache::sync::Cache<(Bytes, i64), Arc<Value>>);

impl Default for LookupCache {
    fn default() -> Self {
        Self(quick_cache::sync::Cache::new(CACHED_OBJECTS))
    }
}

impl LookupCache {
    fn decode(&self, item: &Item) -> Result<Arc<Value>, Status> {
        let key = (Bytes::copy_from_slice(&item.key), item.revision);
        if let Some(object) = self.0.get(&key) {
            return Ok(object);
        }
        let object = document::decode(&item.value, item.revision);
        let object = Arc::new(object.map_err(|error| Status::internal(&error.to_string()))?);
        if item.value.len() <= MAX_CACHED_BYTES {
            self.0.insert(key, object.clone());
        }
        Ok(object)
    }
}

/// Reads an object by name: from this replica at first, linearizably if it is missing there.
pub(super) async fn object(
    call: &Call,
    group: &str,
    plural: &str,
    namespace: &str,
    name: &str,
) -> Result<Option<Arc<Value>>, Status> {
    let key = keys::object(&keys::folder(group, plural), namespace, name);
    let item = call.read(&key, false).await?;
    item.map(|item| call.server.lookups.decode(&item)).transpose()
}

/// Lists a resource in one namespace, or in all if `namespace` is empty.
pub(super) async fn all(
    call: &Call,
    group: &str,
    plural: &str,
    namespace: &str,
) -> Result<Vec<Arc<Value>>, Status> {
    let start = keys::prefix(&keys::folder(group, plural), Some(namespace));
    let end = keys::prefix_end(&start);
    let range = Range { start, end, ..Range::default() };
    let page = call.server.storage.range(range).await?;
    page.items.iter().map(|item| call.server.lookups.decode(item)).collect()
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
