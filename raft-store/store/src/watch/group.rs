//! Groups: the watchers of the same range, and the range's recent events.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::EventBatch;
use crate::state::KeyRange;

/// Events after which a batch for a watcher is complete.
const MAX_BATCH_EVENTS: usize = 1000;
/// Bytes after which a batch for a watcher is complete.
const MAX_BATCH_BYTES: usize = 1 << 20;

pub(crate) struct Group {
    pub(crate) key: Bytes,
    /// End of the range, as in requests.
    pub(crate) end: Bytes,
    queue: Mutex<Queue>,
    /// Revision of the last event, to wait for changes.
    latest: watch::Sender<i64>,
}

struct Queue {
    /// Oldest first.
    batches: VecDeque<Arc<EventBatch>>,
    /// The queue has all events above this revision.
    floor: i64,
}

/// Result of reading the queue from a revision on.
pub(crate) enum QueueRead {
    /// There are no events yet.
    Empty,
    /// The queue doesn't reach back to the revision.
    Missed,
    /// Events, and whether these are all.
    Batches(Vec<Arc<EventBatch>>, bool),
}

impl Group {
    /// A group whose events above `floor` will be pushed.
    pub(super) fn new(key: Bytes, end: Bytes, floor: i64) -> Self {
        let queue = Mutex::new(Queue { batches: VecDeque::new(), floor });
        Self { key, end, queue, latest: watch::Sender::new(0) }
    }

    pub(super) fn range(&self) -> KeyRange<'_> {
        KeyRange::new(&self.key, &self.end)
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<i64> {
        self.latest.subscribe()
    }

    /// The events of a revision that belong to this group.
    pub(super) fn part(&self, batch: &Arc<EventBatch>) -> Option<Arc<EventBatch>> {
        let range = self.range();
        let count = batch.events.iter().filter(|event| range.contains(&event.kv.key)).count();
        match count {
            0 => None,
            count if count == batch.events.len() => Some(batch.clone()),
            _ => {
                let events = batch.events.iter().filter(|event| range.contains(&event.kv.key));
                Some(Arc::new(EventBatch::new(batch.revision, events.cloned().collect())))
            }
        }
    }

    pub(super) fn push(&self, batch: Arc<EventBatch>) {
        self.queue.lock().batches.push_back(batch);
    }

    /// Prepends older events, so that the queue has all events above `floor`.
    pub(super) fn extend_back(&self, older: Vec<Arc<EventBatch>>, floor: i64) {
        let mut queue = self.queue.lock();
        for batch in older.into_iter().rev() {
            queue.batches.push_front(batch);
        }
        queue.floor = floor;
    }

    /// Drops events up to a revision. Watchers in ranges without events don't fall behind.
    pub(super) fn trim(&self, upto: i64) {
        let mut queue = self.queue.lock();
        while let Some(old) = queue.batches.pop_front_if(|batch| batch.revision <= upto) {
            queue.floor = queue.floor.max(old.revision);
        }
    }

    /// Drops all events: the queue starts again above a revision.
    pub(super) fn reset(&self, floor: i64) {
        let mut queue = self.queue.lock();
        queue.batches.clear();
        queue.floor = floor;
    }

    /// The queue has all events above this revision.
    pub(super) fn floor(&self) -> i64 {
        self.queue.lock().floor
    }

    /// Revision of the newest event, or the floor if the queue has none.
    pub(super) fn last_change(&self) -> i64 {
        let queue = self.queue.lock();
        queue.batches.back().map_or(queue.floor, |batch| batch.revision)
    }

    pub(super) fn wake(&self, revision: i64) {
        self.latest.send_replace(revision);
    }

    /// Events from a revision on, as many as fit one batch.
    pub(super) fn read(&self, next: i64) -> QueueRead {
        let queue = self.queue.lock();
        if next <= queue.floor {
            return QueueRead::Missed;
        }
        let start = queue.batches.partition_point(|batch| batch.revision < next);
        let (mut found, mut events, mut bytes) = (Vec::new(), 0, 0);
        for batch in queue.batches.range(start..) {
            if events >= MAX_BATCH_EVENTS || bytes >= MAX_BATCH_BYTES {
                return QueueRead::Batches(found, false);
            }
            events += batch.events.len();
            bytes += batch.bytes;
            found.push(batch.clone());
        }
        if found.is_empty() { QueueRead::Empty } else { QueueRead::Batches(found, true) }
    }

    /// Whether the queue reaches back to a revision and has no events from there on.
    pub(super) fn is_drained(&self, next: i64) -> bool {
        let queue = self.queue.lock();
        let newest = queue.batches.back().map_or(i64::MIN, |batch| batch.revision);
        next > queue.floor && newest < next
    }
}
