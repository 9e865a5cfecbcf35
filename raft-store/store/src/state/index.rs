//! The index: where each key's versions are, in memory and ordered by key, so that reads find the
//! version for a revision without touching the disk.
//!
//! The apply loop adds versions, compaction removes them, and any number of readers run beside
//! both: the map is lock-free, and a key's versions are behind a lock that is held for nanoseconds.
//!
//! ```text
//! put a=1 (rev 2) · put a=2 (rev 3) · delete a (rev 4) · put a=3 (rev 6)
//! "a" ─▶ 2 (version 1, created 2) · 3 (version 2, created 2) · 4 ✝ · 6 (version 1, created 6)
//! read at 3 → 3; at 4 or 5 → nothing; latest → 6.   compacted at 4 → 4 ✝ · 6;  at 5 → 6
//! ```

use std::{
    num::{NonZeroI64, NonZeroU64},
    ops::{Bound, ControlFlow},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use crossbeam_epoch as epoch;
use crossbeam_skiplist::base::{Entry, SkipList};
use parking_lot::Mutex;
use proto::mvccpb::KeyValue;

/// Identifies a version: the store's revision, and the change's position within that revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct Rev {
    pub(crate) main: i64,
    /// Position among the changes of one transaction.
    pub(crate) sub: u32,
}

/// One version of a key, without its value. `live` is `None` for a tombstone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) rev: Rev,
    pub(crate) live: Option<Live>,
}

/// Metadata of a version that isn't a tombstone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Live {
    /// Revision that created the key, after its last deletion if there was one.
    pub(crate) create: i64,
    /// Number of the version, counted from 1 since the key was created.
    version: NonZeroU64,
    pub(crate) lease: Option<NonZeroI64>,
}

impl Live {
    pub(crate) fn version(&self) -> i64 {
        self.version.get().cast_signed()
    }

    /// The lease id as etcd's messages have it: 0 without a lease.
    pub(crate) fn lease_id(&self) -> i64 {
        self.lease.map_or(0, NonZeroI64::get)
    }
}

impl Version {
    /// The version that a stored value belongs to.
    pub(crate) fn of(rev: Rev, kv: &KeyValue) -> Self {
        // The marker that `--bump-revision` leaves has no version number, but is no tombstone.
        let version = u64::try_from(kv.version).ok().and_then(NonZeroU64::new);
        let version = version.unwrap_or(NonZeroU64::MIN);
        let lease = NonZeroI64::new(kv.lease);
        Self { rev, live: Some(Live { create: kv.create_revision, version, lease }) }
    }

    pub(crate) fn tombstone(rev: Rev) -> Self {
        Self { rev, live: None }
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        self.live.is_none()
    }
}

/// A live version that a read has found.
#[derive(Debug, Clone)]
pub(crate) struct Found {
    pub(crate) rev: Rev,
    pub(crate) live: Live,
    /// The value, if it is cached.
    pub(crate) kv: Option<Arc<KeyValue>>,
}

/// A live version in the index, borrowed while its key is locked.
#[derive(Clone, Copy)]
pub(crate) struct FoundRef<'a> {
    rev: Rev,
    live: Live,
    kv: Option<&'a Arc<KeyValue>>,
}

impl From<FoundRef<'_>> for Found {
    fn from(found: FoundRef<'_>) -> Self {
        Self { rev: found.rev, live: found.live, kv: found.kv.cloned() }
    }
}

/// The versions of one key. Most keys have one version, and most reads want the newest, so that one
/// is stored inline.
#[derive(Default)]
struct KeyVersions {
    newest: Option<Version>,
    /// Versions before the newest, oldest first.
    older: Vec<Version>,
    /// The newest version's value, if it is cached.
    kv: Option<Arc<KeyValue>>,
    /// Set when the key has been removed from the map: versions must go into a new entry.
    is_removed: bool,
}

impl KeyVersions {
    /// The version that a read at `revision` finds.
    fn at(&self, revision: i64) -> Option<FoundRef<'_>> {
        let newest = self.newest.as_ref()?;
        let (version, kv) = if newest.rev.main <= revision {
            (newest, self.kv.as_ref())
        } else {
            let count = self.older.partition_point(|version| version.rev.main <= revision);
            (self.older[..count].last()?, None)
        };
        version.live.map(|live| FoundRef { rev: version.rev, live, kv })
    }

    fn push(&mut self, version: Version) {
        self.older.extend(self.newest.replace(version));
    }

    /// Number of versions, from the oldest, that a compaction at `revision` removes. It keeps the
    /// newest version at that revision, unless that is a tombstone from before.
    fn compactable(&self, revision: i64) -> usize {
        let is_dead = |version: &Version| version.is_tombstone() && version.rev.main < revision;
        match &self.newest {
            Some(newest) if newest.rev.main <= revision => {
                self.older.len() + usize::from(is_dead(newest))
            }
            _ => {
                let count = self.older.partition_point(|version| version.rev.main <= revision);
                match self.older[..count].last() {
                    Some(last) if !is_dead(last) => count - 1,
                    _ => count,
                }
            }
        }
    }

    /// Removes the oldest `count` versions.
    fn drain(&mut self, count: usize, removed: &mut Vec<Version>) {
        let is_all = count > self.older.len();
        removed.extend(self.older.drain(..count.min(self.older.len())));
        if self.older.len() * 4 < self.older.capacity() {
            self.older.shrink_to_fit();
        }
        if is_all {
            removed.extend(self.newest.take());
        }
    }
}

/// A range of keys as etcd's requests write it: an empty `end` is the single key, a zero byte is
/// every key from `key` on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyRange<'a> {
    pub(crate) key: &'a [u8],
    /// First key after the range, or one of the two special values.
    pub(crate) end: &'a [u8],
}

impl<'a> KeyRange<'a> {
    pub(crate) fn new(key: &'a [u8], end: &'a [u8]) -> Self {
        Self { key, end }
    }

    pub(crate) fn is_single(self) -> bool {
        self.end.is_empty()
    }

    pub(crate) fn contains(self, key: &[u8]) -> bool {
        match self.end {
            [] => key == self.key,
            [0] => key >= self.key,
            end => key >= self.key && key < end,
        }
    }

    fn bounds(self) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
        let end = match self.end {
            [0] => Bound::Unbounded,
            end => Bound::Excluded(end),
        };
        (Bound::Included(self.key), end)
    }

    fn is_empty(self) -> bool {
        !self.end.is_empty() && self.end != [0] && self.key >= self.end
    }
}

/// All keys and their versions. Readers pin the map's memory (crossbeam's epochs) instead of
/// counting references per key: contended counters would dominate the cost of a scan.
pub(crate) struct Index {
    keys: SkipList<Bytes, Mutex<KeyVersions>>,
    /// Number of keys that exist at the newest revision.
    live_keys: AtomicUsize,
}

/// The place of a key, which spares a put a second search.
pub(crate) struct Slot<'a> {
    index: &'a Index,
    entry: Option<Entry<'a, 'a, Bytes, Mutex<KeyVersions>>>,
}

impl Slot<'_> {
    /// The key's shared bytes, its newest version, and that version again unless it is a tombstone.
    pub(crate) fn newest(&self) -> Option<(Bytes, Version, Option<Found>)> {
        let entry = self.entry.as_ref()?;
        let versions = entry.value().lock();
        Some((entry.key().clone(), versions.newest?, versions.at(LATEST).map(Found::from)))
    }

    /// [`Index::add`] for this key, which a compaction may have removed since it was found.
    pub(crate) fn add(self, key: &Bytes, version: Version, kv: Arc<KeyValue>) {
        let versions = self.entry.as_ref().map(|entry| entry.value().lock());
        let Some(mut versions) = versions.filter(|versions| !versions.is_removed) else {
            return self.index.add(key, version, Some(kv));
        };
        self.index.push(&mut versions, version);
        versions.kv = Some(kv);
    }
}

/// Revision of a read that wants the newest state, unpublished changes included.
pub(crate) const LATEST: i64 = i64::MAX;

impl Default for Index {
    fn default() -> Self {
        let keys = SkipList::new(epoch::default_collector().clone());
        Self { keys, live_keys: AtomicUsize::new(0) }
    }
}

impl Index {
    /// The version of a key at a revision; `None` if the key doesn't exist there.
    pub(crate) fn get(&self, key: &[u8], revision: i64) -> Option<Found> {
        let guard = epoch::pin();
        let entry = self.keys.get(key, &guard)?;
        let versions = entry.value().lock();
        versions.at(revision).map(Found::from)
    }

    /// Finds a key in order to add a version to it. `guard` is from [`epoch::pin`].
    pub(crate) fn slot<'a>(&'a self, key: &[u8], guard: &'a epoch::Guard) -> Slot<'a> {
        Slot { index: self, entry: self.keys.get(key, guard) }
    }

    /// Visits the keys of a range that exist at a revision, in order. Each key is locked while it
    /// is visited.
    pub(crate) fn visit(
        &self,
        range: KeyRange<'_>,
        revision: i64,
        mut visit: impl FnMut(&Bytes, FoundRef<'_>) -> ControlFlow<()>,
    ) {
        let guard = epoch::pin();
        let mut one = |entry: Entry<'_, '_, Bytes, Mutex<KeyVersions>>| {
            let versions = entry.value().lock();
            let found = versions.at(revision);
            found.map_or(ControlFlow::Continue(()), |found| visit(entry.key(), found))
        };
        if range.is_single() {
            let _ = self.keys.get(range.key, &guard).map(one);
            return;
        }
        if range.is_empty() {
            return;
        }
        for entry in self.keys.range::<[u8], _>(range.bounds(), &guard) {
            if one(entry).is_break() {
                return;
            }
        }
    }

    /// Adds a version that is newer than all others of its key; `kv` is its value, if that is to be
    /// cached.
    pub(crate) fn add(&self, key: &Bytes, version: Version, kv: Option<Arc<KeyValue>>) {
        let guard = epoch::pin();
        loop {
            let entry = self.keys.get_or_insert_with(key.clone(), Mutex::default, &guard);
            let mut versions = entry.value().lock();
            let is_removed = versions.is_removed;
            if !is_removed {
                self.push(&mut versions, version);
                versions.kv.clone_from(&kv);
            }
            drop(versions);
            if is_removed {
                entry.remove(&guard);
            }
            entry.release(&guard);
            if !is_removed {
                return;
            }
        }
    }

    /// Adds a version from disk; the versions of a key come oldest first.
    pub(crate) fn load(&self, key: &[u8], version: Version) {
        let guard = epoch::pin();
        if let Some(entry) = self.keys.get(key, &guard) {
            return self.push(&mut entry.value().lock(), version);
        }
        let key = Bytes::copy_from_slice(key);
        let entry = self.keys.get_or_insert_with(key, Mutex::default, &guard);
        self.push(&mut entry.value().lock(), version);
        entry.release(&guard);
    }

    fn push(&self, versions: &mut KeyVersions, version: Version) {
        let was_live = versions.newest.is_some_and(|newest| !newest.is_tombstone());
        match (was_live, !version.is_tombstone()) {
            (false, true) => self.live_keys.fetch_add(1, Ordering::Relaxed),
            (true, false) => self.live_keys.fetch_sub(1, Ordering::Relaxed),
            _ => 0,
        };
        versions.push(version);
    }

    /// Number of keys that exist at the newest revision.
    pub(crate) fn live_keys(&self) -> usize {
        self.live_keys.load(Ordering::Relaxed)
    }

    /// Drops a cached value, if it is still its key's newest and of this revision.
    pub(crate) fn evict_value(&self, key: &[u8], revision: i64) {
        let guard = epoch::pin();
        if let Some(entry) = self.keys.get(key, &guard) {
            let mut versions = entry.value().lock();
            if versions.newest.is_some_and(|version| version.rev.main == revision) {
                versions.kv = None;
            }
        }
    }

    /// Compacts up to `limit` keys that follow `after`: moves versions that can't be read at
    /// `revision` or later to `removed`. Returns the last key it visited, unless that was the end.
    pub(crate) fn compact(
        &self,
        after: Option<&Bytes>,
        limit: usize,
        revision: i64,
        removed: &mut Vec<Version>,
    ) -> Option<Bytes> {
        let from = after.map_or(Bound::Unbounded, |key| Bound::Excluded(&key[..]));
        let mut visited = 0;
        let guard = epoch::pin();
        for entry in self.keys.range::<[u8], _>((from, Bound::Unbounded), &guard) {
            let is_removed = {
                let mut versions = entry.value().lock();
                let count = versions.compactable(revision);
                versions.drain(count, removed);
                versions.is_removed = versions.newest.is_none();
                versions.is_removed
            };
            if is_removed {
                entry.remove();
            }
            visited += 1;
            if visited == limit {
                return Some(entry.key().clone());
            }
        }
        None
    }

    /// Whether a version is still there after a compaction at `compacted`.
    pub(crate) fn is_kept(&self, key: &[u8], rev: Rev, compacted: i64) -> bool {
        let guard = epoch::pin();
        let Some(entry) = self.keys.get(key, &guard) else { return false };
        let versions = entry.value().lock();
        let all = versions.older.iter().chain(&versions.newest);
        all.skip(versions.compactable(compacted)).any(|version| version.rev == rev)
    }

    /// Visits every key's newest version, tombstones included.
    pub(crate) fn visit_newest(&self, mut visit: impl FnMut(&Bytes, Version)) {
        let guard = epoch::pin();
        for entry in self.keys.iter(&guard) {
            let newest = entry.value().lock().newest;
            if let Some(version) = newest {
                visit(entry.key(), version);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A live version, or a tombstone for version 0.
    fn version(main: i64, create_revision: i64, version: i64) -> Version {
        let rev = Rev { main, sub: 0 };
        let kv = KeyValue { create_revision, version, ..KeyValue::default() };
        if version == 0 { Version::tombstone(rev) } else { Version::of(rev, &kv) }
    }

    fn example() -> Index {
        let index = Index::default();
        let key = Bytes::from("a");
        for version in [version(2, 2, 1), version(3, 2, 2), version(4, 0, 0), version(6, 6, 1)] {
            index.add(&key, version, None);
        }
        index
    }

    fn main_at(index: &Index, revision: i64) -> Option<i64> {
        index.get(b"a", revision).map(|found| found.rev.main)
    }

    #[test]
    fn a_read_finds_the_newest_version_at_its_revision() {
        let index = example();
        let found: Vec<_> = (1..=7).map(|revision| main_at(&index, revision)).collect();
        assert_eq!(found, [None, Some(2), Some(3), None, None, Some(6), Some(6)]);
    }

    #[test]
    fn compaction_keeps_versions_that_are_readable_at_its_revision_or_later() {
        let mut removed = Vec::new();
        let index = example();
        assert_eq!(index.compact(None, 10, 4, &mut removed), None);
        assert_eq!(removed.len(), 2);
        assert_eq!(index.slot(b"a", &epoch::pin()).newest().unwrap().1, version(6, 6, 1));
        assert!(index.is_kept(b"a", Rev { main: 4, sub: 0 }, 4));
        index.compact(None, 10, 5, &mut removed);
        assert_eq!(removed.len(), 3);
        index.compact(None, 10, 9, &mut removed);
        assert_eq!(removed.len(), 3);
        assert_eq!(main_at(&index, 9), Some(6));
    }

    #[test]
    fn a_version_is_added_to_a_key_that_a_compaction_removes_meanwhile() {
        let (index, key, guard) = (example(), Bytes::from("a"), epoch::pin());
        index.add(&key, version(7, 0, 0), None);
        let slot = index.slot(&key, &guard);
        index.compact(None, 10, 8, &mut Vec::new());
        slot.add(&key, version(9, 9, 1), Arc::default());
        assert_eq!((main_at(&index, 9), index.live_keys()), (Some(9), 1));
    }

    #[test]
    fn reads_and_compactions_match_a_plain_list_of_versions() {
        let versions = [
            version(2, 2, 1),
            version(3, 0, 0),
            version(5, 5, 1),
            version(6, 5, 2),
            version(8, 0, 0),
        ];
        for length in 1..=versions.len() {
            let all = &versions[..length];
            for compacted in 1..10 {
                let index = Index::default();
                all.iter().for_each(|version| index.add(&Bytes::from("a"), *version, None));
                let mut removed = Vec::new();
                index.compact(None, 10, compacted, &mut removed);
                // The newest version at that revision stays, unless it is a tombstone from before.
                let is_kept = |at: usize| {
                    let next = all.get(at + 1).map_or(i64::MAX, |next| next.rev.main);
                    let is_dead = all[at].is_tombstone() && all[at].rev.main < compacted;
                    next > compacted && !is_dead
                };
                let gone: Vec<_> =
                    (0..length).filter(|at| !is_kept(*at)).map(|at| all[at]).collect();
                assert_eq!(removed, gone, "{length} versions compacted at {compacted}");
                for (at, version) in all.iter().enumerate() {
                    assert_eq!(index.is_kept(b"a", version.rev, 0), is_kept(at));
                }
                for revision in compacted..10 {
                    let last = all.iter().rfind(|version| version.rev.main <= revision);
                    let wanted = last.filter(|version| !version.is_tombstone());
                    assert_eq!(main_at(&index, revision), wanted.map(|wanted| wanted.rev.main));
                }
            }
        }
    }

    #[test]
    fn compacting_a_tombstone_removes_its_key_and_the_key_can_return() {
        let index = Index::default();
        let key = Bytes::from("a");
        index.add(&key, version(2, 2, 1), None);
        index.add(&key, version(3, 0, 0), None);
        index.compact(None, 10, 5, &mut Vec::new());
        assert!(index.slot(b"a", &epoch::pin()).newest().is_none());
        index.add(&key, version(6, 6, 1), None);
        assert_eq!(main_at(&index, LATEST), Some(6));
    }

    #[test]
    fn a_range_end_is_empty_for_one_key_and_zero_for_all_following() {
        let single = KeyRange::new(b"b", b"");
        assert!(single.contains(b"b") && !single.contains(b"ba"));
        let all = KeyRange::new(b"\0", b"\0");
        assert!(all.contains(b"\xff\xff") && all.contains(b"\0"));
        let part = KeyRange::new(b"b", b"d");
        assert!(part.contains(b"c") && !part.contains(b"d"));
        let index = Index::default();
        for (at, key) in ["a", "b", "c", "d"].into_iter().enumerate() {
            index.add(&Bytes::from(key), version(at as i64 + 2, 2, 1), None);
        }
        let mut seen = Vec::new();
        index.visit(part, LATEST, |key, _| {
            seen.push(key.clone());
            ControlFlow::Continue(())
        });
        assert_eq!(seen, ["b", "c"]);
        index.visit(KeyRange::new(b"d", b"b"), LATEST, |_, _| panic!("an inverted range is empty"));
    }
}
