//! In-memory cache of the newest log entries: those that are not durable yet, and as many older
//! ones as fit. Replication and the state machine mostly read what has just been appended.

use std::collections::VecDeque;

use crate::types::{RaftEntry, RaftPayload};

/// Memory for durable entries.
const MAX_BYTES: usize = 2 << 20;
/// Memory of an entry besides its payload.
const ENTRY_OVERHEAD_BYTES: usize = 96;

/// Consecutive entries, the newest at the back.
#[derive(Default)]
pub(super) struct EntryCache {
    entries: VecDeque<RaftEntry>,
    bytes: usize,
    /// Entries below this index are durable.
    durable: u64,
}

impl EntryCache {
    /// Index of the oldest entry in the cache.
    pub(super) fn first(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.log_id.index)
    }

    /// Adds entries that follow the newest one.
    pub(super) fn push(&mut self, entries: &[RaftEntry]) {
        for entry in entries {
            self.bytes += cost(entry);
            self.entries.push_back(entry.clone());
        }
    }

    /// Marks entries below `next` as durable, and evicts the oldest of them that exceed the memory
    /// limit.
    pub(super) fn set_durable(&mut self, next: u64) {
        self.durable = self.durable.max(next);
        while self.bytes > MAX_BYTES {
            match self.entries.front() {
                Some(entry) if entry.log_id.index < self.durable => self.pop_front(),
                _ => break,
            }
        }
    }

    /// Removes entries from `next` on.
    pub(super) fn truncate(&mut self, next: u64) {
        while self.entries.back().is_some_and(|entry| entry.log_id.index >= next) {
            let entry = self.entries.pop_back().expect("the back was just seen");
            self.bytes -= cost(&entry);
        }
        self.durable = self.durable.min(next);
    }

    /// Removes entries up to and including `upto`.
    pub(super) fn purge(&mut self, upto: u64) {
        while self.entries.front().is_some_and(|entry| entry.log_id.index <= upto) {
            self.pop_front();
        }
    }

    /// Returns entries in `[start, end)`: at most `bytes` of them, but at least one.
    pub(super) fn range(&self, start: u64, end: u64, bytes: usize) -> Vec<RaftEntry> {
        let Some(first) = self.first() else { return Vec::new() };
        let skip = usize::try_from(start.saturating_sub(first)).unwrap_or(usize::MAX);
        let mut budget = bytes;
        let mut found = Vec::new();
        for entry in self.entries.iter().skip(skip) {
            if entry.log_id.index >= end || (budget < cost(entry) && !found.is_empty()) {
                break;
            }
            budget = budget.saturating_sub(cost(entry));
            found.push(entry.clone());
        }
        found
    }

    fn pop_front(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.bytes -= cost(&entry);
        }
    }
}

fn cost(entry: &RaftEntry) -> usize {
    ENTRY_OVERHEAD_BYTES
        + match &entry.payload {
            RaftPayload::Normal(command) => command.0.len(),
            RaftPayload::Blank | RaftPayload::Membership(_) => 0,
        }
}
