//! Parameters and results of a watch.

use std::sync::Arc;

use bytes::Bytes;
use proto::mvccpb::KeyValue;

/// Range and options of a watch.
#[derive(Debug, Clone, Default)]
pub struct WatchSpec {
    pub key: Bytes,
    /// First key after the range; empty for `key` alone, a zero byte for every key from `key` on.
    pub range_end: Bytes,
    /// First revision to deliver; 0 starts after the newest one.
    pub start_revision: i64,
    /// Whether events carry the previous value.
    pub prev_kv: bool,
    /// Skips puts.
    pub no_put: bool,
    /// Skips deletions.
    pub no_delete: bool,
}

/// A delivery of a watch.
#[derive(Debug, Clone)]
pub enum WatchBatch {
    /// Events in order; revisions are always complete.
    Events {
        /// All events of the range up to this revision have been delivered with this batch.
        revision: i64,
        /// Never empty.
        events: Vec<WatchEvent>,
    },
    /// The requested history is compacted, and the watch ends. History starts at this revision.
    Compacted(i64),
}

/// Memory of an event besides its key and value: its batch, the message, and their allocations.
const EVENT_OVERHEAD_BYTES: usize = 256;

/// One change of one key. Clones share the values.
#[derive(Debug, Clone, PartialEq)]
pub struct WatchEvent {
    /// The new value; for a deletion only the key and the revision.
    pub kv: Arc<KeyValue>,
    /// The previous value, if the watch wants it, the key existed and the value isn't compacted.
    pub prev: Option<Arc<KeyValue>>,
    pub deleted: bool,
}

impl WatchEvent {
    /// Approximate memory in bytes.
    pub(crate) fn bytes(&self) -> usize {
        EVENT_OVERHEAD_BYTES + self.kv.key.len() + self.kv.value.len()
    }
}
