//! Cache of the protobuf messages of listed objects.

use api::facts::TypeId;
use bytes::Bytes;
use quick_cache::{Weighter, sync::Cache};

/// Memory for the objects of earlier lists.
const CACHE_BYTES: u64 = 64 << 20;

/// Memory of an entry besides its message.
const ENTRY_OVERHEAD_BYTES: u64 = 128;

/// Type of the list, and key and revision of the stored object.
type Key = (TypeId, Bytes, i64);

/// Objects as items of lists. Most objects of a list haven't changed since the previous one.
pub(crate) struct MessageCache(Cache<Key, Bytes, MessageBytes>);

#[derive(Clone)]
struct MessageBytes;

impl Weighter<Key, Bytes> for MessageBytes {
    fn weight(&self, (_, key, _): &Key, message: &Bytes) -> u64 {
        (key.len() + message.len()) as u64 + ENTRY_OVERHEAD_BYTES
    }
}

impl Default for MessageCache {
    fn default() -> Self {
        let entries = usize::try_from(CACHE_BYTES >> 12).unwrap_or_default();
        Self(Cache::with_weighter(entries, CACHE_BYTES, MessageBytes))
    }
}

impl MessageCache {
    pub(crate) fn get(&self, key: &Key) -> Option<Bytes> {
        self.0.get(key)
    }

    pub(crate) fn insert(&self, key: Key, message: Bytes) {
        self.0.insert(key, message);
    }
}
