//! Cache of the most recently written values: controllers read and overwrite these next. The values
//! are in the [index](super::index); this is the order in which they are evicted.

use std::collections::VecDeque;

use bytes::Bytes;

use super::index::Index;

/// Entries that are checked for each new one, while most of the queue is overwritten.
const CHECKS_PER_INSERT: usize = 3;

/// Cached values in write order: key, revision, bytes.
pub(crate) struct ValueCache {
    budget: usize,
    used: usize,
    queue: VecDeque<(Bytes, i64, usize)>,
}

impl ValueCache {
    pub(crate) fn new(budget: usize) -> Self {
        Self { budget, used: 0, queue: VecDeque::new() }
    }

    /// Records a value that has been added to the index, and evicts the oldest values until the
    /// rest fits the budget.
    pub(crate) fn insert(&mut self, index: &Index, key: Bytes, revision: i64, bytes: usize) {
        self.used += bytes;
        self.queue.push_back((key, revision, bytes));
        self.forget_overwritten(index);
        while self.used > self.budget
            && let Some((key, revision, bytes)) = self.queue.pop_front()
        {
            index.evict_value(&key, revision);
            self.used -= bytes;
        }
    }

    /// Overwritten values are gone from the index, but count until they leave the queue. Without
    /// this, a few keys that change often would evict all others.
    fn forget_overwritten(&mut self, index: &Index) {
        for _ in 0..CHECKS_PER_INSERT {
            if self.queue.len() <= 2 * index.live_keys() {
                return;
            }
            let Some((key, revision, bytes)) = self.queue.pop_front() else { return };
            if index.newest(&key).is_some_and(|(_, version)| version.rev.main == revision) {
                self.queue.push_back((key, revision, bytes));
            } else {
                self.used -= bytes;
            }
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
    /// value of the first is still cached.
    fn keeps_first(keys: impl Iterator<Item = usize>) -> bool {
        let (index, mut cache) = (Index::default(), ValueCache::new(10));
        for (key, main) in keys.zip(1..) {
            let kv = KeyValue { key: key.to_string().into(), version: 1, ..KeyValue::default() };
            let (key, version) = (kv.key.clone(), Version::of(Rev { main, sub: 0 }, &kv));
            index.add(&key, version, Some(Arc::new(kv)));
            cache.insert(&index, key, main, 1);
        }
        index.get(b"0", LATEST).expect("the first key").kv.is_some()
    }

    #[test]
    fn the_oldest_value_is_evicted_above_the_budget() {
        assert!(keeps_first(0..10));
        assert!(!keeps_first(0..11));
    }

    #[test]
    fn a_key_that_changes_often_evicts_no_other() {
        assert!(keeps_first(std::iter::once(0).chain(std::iter::repeat_n(1, 100))));
    }
}
