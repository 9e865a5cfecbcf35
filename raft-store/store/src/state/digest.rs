//! A digest of everything that log entries have changed in the state. Members compare digests, and
//! so find out within a second that one of them has diverged.
//!
//! The digest starts again with the first entry of each term, from the revisions at that point. It
//! covers what an entry changed, not what it requested: if two members apply the same entry
//! differently, their digests differ from then on. It doesn't cover data on disk; [`crate::hash`]
//! does.

use std::{collections::VecDeque, io};

use super::{
    batch::Batch,
    disk::{self, Disk},
    schema::{DIGEST, KeyKind},
};
use crate::watch::WatchEvent;

/// Stored digests of earlier log indexes, for members that lag behind each other.
const HISTORY_LENGTH: usize = 4096;
/// Odd, with well-spread bits.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// Digests of the newest and earlier log indexes.
#[derive(Debug, Default)]
pub(crate) struct Digest {
    history: VecDeque<(u64, u64)>,
    /// Digest of the entries applied so far; `None` before the first term begins.
    current: Option<u64>,
}

impl Digest {
    /// Reads the digest that was written with the state.
    pub(crate) fn load(disk: &Disk) -> io::Result<Self> {
        let mut digest = Self::default();
        let Some(bytes) = disk.meta(DIGEST)? else { return Ok(digest) };
        let bad = || disk::invalid("invalid digest");
        let (index, hash) = bytes.split_first_chunk::<8>().ok_or_else(bad)?;
        let hash = u64::from_be_bytes(hash.try_into().map_err(|_| bad())?);
        digest.current = Some(hash);
        digest.history.push_back((u64::from_be_bytes(*index), hash));
        Ok(digest)
    }

    /// The newest log index and its digest.
    pub(crate) fn newest(&self) -> Option<(u64, u64)> {
        self.history.back().copied()
    }

    pub(crate) fn at(&self, index: u64) -> Option<u64> {
        let place = self.history.binary_search_by_key(&index, |(index, _)| *index).ok()?;
        Some(self.history[place].1)
    }

    /// Starts the digest again with a new leader's first entry.
    pub(crate) fn begin_term(&mut self, term: u64, revision: i64, compacted: Option<i64>) {
        self.current = Some(MULTIPLIER);
        // Members exchange digests, so "never compacted" stays what it always was in them.
        let compacted = compacted.unwrap_or(-1);
        for number in [term, revision.cast_unsigned(), compacted.cast_unsigned()] {
            self.fold(number);
        }
    }

    /// Adds the outcome of an entry, and the revision after it.
    pub(crate) fn record_entry(&mut self, is_done: bool, revision: i64) {
        self.fold(revision.cast_unsigned() << 1 | u64::from(is_done));
    }

    /// Adds a changed key.
    pub(crate) fn record_event(&mut self, event: &WatchEvent) {
        if self.current.is_none() {
            return;
        }
        let kv = &event.kv;
        for bytes in [&kv.key, &kv.value] {
            let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
            self.fold(u64::from(crc32c::crc32c(bytes)) ^ length << 32);
        }
        for number in [kv.create_revision, kv.mod_revision, kv.version, kv.lease] {
            self.fold(number.cast_unsigned());
        }
        self.fold(u64::from(event.deleted));
    }

    /// Stores the digest at a log index.
    pub(crate) fn finish_entry(&mut self, index: u64) {
        let Some(hash) = self.current else { return };
        if self.history.len() == HISTORY_LENGTH {
            self.history.pop_front();
        }
        self.history.push_back((index, hash));
    }

    /// Adds the newest digest to the state's next batch.
    pub(crate) fn save(&self, batch: &mut Batch) {
        if let Some((index, hash)) = self.newest() {
            let bytes = [index.to_be_bytes(), hash.to_be_bytes()].concat();
            batch.put(KeyKind::Meta, DIGEST.as_bytes(), &bytes);
        }
    }

    fn fold(&mut self, number: u64) {
        if let Some(hash) = &mut self.current {
            let mixed = (*hash ^ number).wrapping_mul(MULTIPLIER);
            *hash = (mixed ^ mixed >> 29).max(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::mvccpb::KeyValue;

    use super::*;

    fn event(value: &'static str) -> WatchEvent {
        let kv = KeyValue { key: "k".into(), value: value.into(), ..KeyValue::default() };
        WatchEvent { kv: Arc::new(kv), prev: None, deleted: false }
    }

    fn digest(values: &[&'static str]) -> Digest {
        let mut digest = Digest::default();
        digest.begin_term(2, 1, None);
        digest.finish_entry(4);
        for (at, value) in (5..).zip(values) {
            digest.record_event(&event(value));
            digest.record_entry(true, at);
            digest.finish_entry(at.cast_unsigned());
        }
        digest
    }

    #[test]
    fn digests_stay_different_after_one_difference() {
        let (one, other) = (digest(&["a", "b", "c"]), digest(&["a", "x", "c"]));
        let same: Vec<_> = (4..=8).map(|at| one.at(at) == other.at(at)).collect();
        assert_eq!(same, [true, true, false, false, true]);
        assert_eq!(one.at(8), None);
        assert_eq!(one.newest().unwrap().0, 7);
    }

    #[test]
    fn there_is_no_digest_before_the_first_term() {
        let mut digest = Digest::default();
        digest.record_entry(true, 9);
        digest.finish_entry(7);
        assert_eq!(digest.newest(), None);
    }
}
