//! Hashes of the keys at recent compactions, which members compare.

use parking_lot::Mutex;
use std::collections::VecDeque;

/// Hash of all versions up to a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KvHash {
    pub(crate) hash: u32,
    pub(crate) revision: i64,
    /// Revision of the last compaction when it was computed.
    pub(crate) compacted: Option<i64>,
}

impl KvHash {
    /// The compacted revision as etcd's messages have it: -1 before the first compaction.
    pub(crate) fn compact_revision(&self) -> i64 {
        self.compacted.unwrap_or(-1)
    }
}

/// Stored hashes of compactions, as in etcd.
const MAX_HASHES: usize = 10;

/// Hashes of compacted revisions, newest last. They can't be computed again, because their versions
/// are gone.
#[derive(Debug, Default)]
pub(crate) struct CompactionHashes {
    hashes: Mutex<VecDeque<KvHash>>,
}

impl CompactionHashes {
    pub(crate) fn find(&self, revision: i64) -> Option<KvHash> {
        self.hashes.lock().iter().find(|hash| hash.revision == revision).copied()
    }

    pub(crate) fn keep(&self, hash: KvHash) {
        let mut hashes = self.hashes.lock();
        if hashes.len() == MAX_HASHES {
            hashes.pop_front();
        }
        hashes.push_back(hash);
    }
}
