//! One watch: a position in its group's queue.

use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering},
};

use tokio::sync::watch;

use super::{
    EventBatch, Hub, WatchBatch, WatchEvent, WatchSpec,
    group::{Group, QueueRead},
    history::{self, Step},
};
use crate::state::CurrentState;

/// A watch; ends when dropped.
pub struct Watcher {
    spec: Arc<WatchSpec>,
    hub: Arc<Hub>,
    current: Arc<CurrentState>,
    group: Arc<Group>,
    changed: watch::Receiver<i64>,
    /// All events below this revision have been delivered.
    next: Arc<AtomicI64>,
    /// The compacted revision, if the watch starts before it.
    compacted: Option<i64>,
    /// The compacted revision when the watch began: events up to it are delivered without previous
    /// values.
    forgotten: Option<i64>,
    /// Whether the watch had caught up before the last batch.
    is_synced: bool,
    /// Whether the last batch was delivered live, not as history.
    kept_up: bool,
    has_ended: bool,
}

impl Watcher {
    pub(crate) fn new(hub: Arc<Hub>, current: Arc<CurrentState>, spec: WatchSpec) -> Self {
        let start = match spec.start_revision {
            start if start > 0 => start,
            _ => hub.published() + 1,
        };
        let is_synced = start > hub.published();
        let (group, changed) = hub.join(&spec.key, &spec.range_end, start);
        let next = Arc::new(AtomicI64::new(start));
        let forgotten = current.load().compacted();
        let compacted = forgotten.filter(|compacted| start < *compacted);
        let spec = Arc::new(spec);
        Self {
            spec,
            hub,
            current,
            group,
            changed,
            next,
            compacted,
            forgotten,
            is_synced,
            kept_up: false,
            has_ended: false,
        }
    }

    /// The next batch; `None` after [`WatchBatch::Compacted`] and when the store ends. Cancel safe.
    pub async fn next(&mut self) -> Option<WatchBatch> {
        if let Some(compacted) = self.compacted.take() {
            self.has_ended = true;
            return Some(WatchBatch::Compacted(compacted));
        }
        while !self.has_ended && !self.hub.is_closed() {
            // In this order: events published after the read wake the watcher.
            self.changed.borrow_and_update();
            let published = self.hub.published();
            let next = self.next.load(Ordering::Relaxed);
            let found = match self.group.read(next) {
                QueueRead::Missed => self.read_history(next).await,
                QueueRead::Batches(batches, is_complete) => {
                    self.take(&batches, is_complete, published)
                }
                QueueRead::Empty => {
                    self.is_synced = true;
                    self.changed.changed().await.ok()?;
                    None
                }
            };
            if found.is_some() {
                return found;
            }
        }
        None
    }

    /// A revision that changes with each event of the range, delivered or not; `None` while reads see a revision whose
    /// events are not published yet.
    pub fn last_change(&self) -> Option<i64> {
        let revision = self.current.load().revision();
        (self.hub.published() >= revision).then(|| self.group.last_change())
    }

    /// The revision up to which everything has been delivered, unless events are pending.
    pub fn progress(&self) -> Option<i64> {
        self.tracker().progress()
    }

    /// Whether the last batch was delivered live; otherwise the watch was behind, and it was
    /// history.
    pub(crate) fn kept_up(&self) -> bool {
        self.kept_up
    }

    pub(crate) fn tracker(&self) -> WatchProgress {
        WatchProgress { hub: self.hub.clone(), group: self.group.clone(), next: self.next.clone() }
    }

    /// Turns queued events into a batch.
    fn take(
        &mut self,
        batches: &[Arc<EventBatch>],
        is_complete: bool,
        published: i64,
    ) -> Option<WatchBatch> {
        self.kept_up = self.is_synced && is_complete;
        self.is_synced = is_complete;
        let last = batches.last()?.revision;
        let revision = if is_complete { last.max(published) } else { last };
        let events = batches.iter().flat_map(|batch| &batch.events);
        let events: Vec<_> = events.filter(|event| self.wants(event)).cloned().collect();
        self.deliver(revision, events)
    }

    async fn read_history(&mut self, next: i64) -> Option<WatchBatch> {
        let (state, spec) = (self.current.load(), self.spec.clone());
        let to = self.hub.published().min(state.revision());
        let reading = move || history::read(&state, &spec, next, to);
        match stdx::simulated::blocking(reading).await {
            Ok(Ok(Step::Events(revision, mut events))) => {
                self.kept_up = false;
                self.is_synced = revision == to;
                events.retain(|event| self.wants(event));
                self.deliver(revision, events)
            }
            Ok(Ok(Step::Compacted(revision))) => {
                self.has_ended = true;
                Some(WatchBatch::Compacted(revision))
            }
            Ok(Err(error)) => {
                tracing::error!(%error, "watch history not readable, watch cancelled");
                self.has_ended = true;
                None
            }
            Err(_) => {
                self.has_ended = true;
                None
            }
        }
    }

    fn wants(&self, event: &WatchEvent) -> bool {
        if event.deleted { !self.spec.no_delete } else { !self.spec.no_put }
    }

    fn deliver(&mut self, revision: i64, mut events: Vec<WatchEvent>) -> Option<WatchBatch> {
        self.next.fetch_max(revision + 1, Ordering::Relaxed);
        if events.is_empty() {
            return None;
        }
        for event in &mut events {
            if !self.spec.prev_kv || Some(event.kv.mod_revision) <= self.forgotten {
                event.prev = None;
            }
        }
        Some(WatchBatch::Events { revision, events })
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.hub.leave(&self.group);
    }
}

/// Progress of a watch, for tasks that don't own it.
pub(crate) struct WatchProgress {
    hub: Arc<Hub>,
    group: Arc<Group>,
    next: Arc<AtomicI64>,
}

impl WatchProgress {
    /// The revision up to which everything has been delivered. `None` while events are pending, and
    /// for a watch that starts at a future revision.
    pub(crate) fn progress(&self) -> Option<i64> {
        let published = self.hub.published();
        let next = self.next.load(Ordering::Relaxed);
        if next > published + 1 {
            return None;
        }
        self.group.is_drained(next).then_some(published)
    }
}
