//! Cache of the most recently written values: controllers read and overwrite these next. The values
//! are in the [index](super::index); this is the order in which they are evicted.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::index::Index;
use crate::watch::WatchEvent;

/// Least that a value is charged. An entry has about 300 bytes of its own, so that small values take less memory in
/// RocksDB's blocks, and they are quickly read from there.
const MIN_VALUE_BYTES: usize = 2 << 10;

/// Sizes of the cached values, by revision and key.
pub(crate) struct ValueCache {
    budget: usize,
    used: usize,
    sizes: BTreeMap<(i64, Bytes), usize>,
}

impl ValueCache {
    pub(crate) fn new(budget: usize) -> Self {
        Self { budget, used: 0, sizes: BTreeMap::new() }
    }

    /// Records a change that has been added to the index. The previous value is gone from there.
    pub(crate) fn record(&mut self, event: &WatchEvent) {
        let key = &event.kv.key;
        if let Some(prev) = &event.prev {
            self.used -= self.sizes.remove(&(prev.mod_revision, key.clone())).unwrap_or(0);
        }
        if !event.deleted {
            let bytes = event.bytes().max(MIN_VALUE_BYTES);
            self.used += bytes;
            self.sizes.insert((event.kv.mod_revision, key.clone()), bytes);
        }
    }

    /// Evicts the oldest values until the rest fits the budget.
    pub(crate) fn evict(&mut self, index: &Index) {
        while self.used > self.budget
            && let Some(((revision, key), bytes)) = self.sizes.pop_first()
        {
            index.evict_value(&key, revision);
            self.used -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::mvccpb::KeyValue;

    use super::*;
    use crate::state::{LATEST, Rev, index::Version};

    /// Writes these keys in turn through a cache with room for ten values; returns whether the
    /// value of key 0 is still cached.
    fn keeps_first(keys: impl Iterator<Item = u8>) -> bool {
        let event = |key: u8, mod_revision, prev| {
            let kv = KeyValue { key: vec![key].into(), mod_revision, ..KeyValue::default() };
            WatchEvent { kv: Arc::new(kv), prev, deleted: false }
        };
        let (index, mut cache) = (Index::default(), ValueCache::new(10 * MIN_VALUE_BYTES));
        let cached = |key: u8| index.get(&[key], LATEST).and_then(|found| found.kv);
        for (key, main) in keys.zip(1..) {
            let event = event(key, main, cached(key));
            let version = Version::of(Rev { main, sub: 0 }, &event.kv);
            index.add(&event.kv.key, version, Some(event.kv.clone()));
            cache.record(&event);
            cache.evict(&index);
        }
        cached(0).is_some()
    }

    #[test]
    fn the_oldest_value_is_evicted_above_the_budget() {
        assert!(keeps_first(0..10));
        assert!(!keeps_first(0..11));
    }

    #[test]
    fn a_key_that_changes_often_evicts_no_other() {
        assert!(keeps_first((0..10).chain(std::iter::repeat_n(9, 100))));
    }
}
