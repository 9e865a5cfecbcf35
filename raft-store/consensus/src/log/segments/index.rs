//! The keys of the log in memory, with the places of their values.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::File,
    io,
    ops::Range,
    os::unix::fs::FileExt,
    sync::Arc,
};

use crc32c::crc32c;

use super::frame::{Change, Frame};
use crate::{Write, wire};

/// Key of a log entry: `l` and its index.
type EntryKey = [u8; 9];

/// An open segment file.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) file: File,
}

/// A log entry, which stays in the segment to which it was written.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) key: EntryKey,
    segment: Arc<Segment>,
    offset: u64,
    length: usize,
    checksum: u32,
}

impl Entry {
    /// Reads the value from the disk.
    pub(super) fn read(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.length];
        self.segment.file.read_exact_at(&mut bytes, self.offset)?;
        if crc32c(&bytes) != self.checksum {
            return Err(damaged(self.segment.number, self.offset));
        }
        Ok(bytes)
    }
}

/// The error about bytes of a segment that have changed.
pub(super) fn damaged(number: u64, offset: u64) -> io::Error {
    wire::invalid(&format!("segment {number} of the log is corrupt at byte {offset}"))
}

/// All keys.
#[derive(Debug, Default)]
pub(super) struct Index {
    /// Ordered by key.
    entries: VecDeque<Entry>,
    /// Everything else, with its values. Notes are small and outlive segments: each new one repeats them.
    pub(super) notes: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Index {
    /// Applies a frame of a segment.
    pub(super) fn apply(&mut self, segment: &Arc<Segment>, frame: &Frame<'_>) -> io::Result<()> {
        frame.for_each(|change| match change {
            Change::Put { key, value, offset } => match EntryKey::try_from(key) {
                Ok(key @ [b'l', ..]) => {
                    let (segment, length, checksum) = (segment.clone(), value.len(), crc32c(value));
                    self.put(Entry { key, segment, offset, length, checksum });
                }
                _ => drop(self.notes.insert(key.to_vec(), value.to_vec())),
            },
            Change::Delete(key) => self.delete(key, &after(key)),
            Change::DeleteRange(from, to) => self.delete(from, to),
        })
    }

    fn put(&mut self, entry: Entry) {
        if self.entries.back().is_none_or(|last| last.key < entry.key) {
            return self.entries.push_back(entry);
        }
        match self.entries.binary_search_by_key(&entry.key, |own| own.key) {
            Ok(at) => self.entries[at] = entry,
            Err(at) => self.entries.insert(at, entry),
        }
    }

    fn delete(&mut self, from: &[u8], to: &[u8]) {
        self.entries.drain(self.positions(from, to));
        self.notes.retain(|key, _| !(from..to).contains(&key.as_slice()));
    }

    fn positions(&self, from: &[u8], to: &[u8]) -> Range<usize> {
        let before = |key: &[u8]| self.entries.partition_point(|entry| entry.key.as_slice() < key);
        before(from)..before(to.max(from))
    }

    /// The entries with keys in `[from, to)`.
    pub(super) fn entries(
        &self,
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries.range(self.positions(from, to))
    }

    /// Returns the writes that repeat all notes.
    pub(super) fn repeat_notes(&self) -> Vec<Write> {
        self.notes.iter().map(|(key, value)| Write::Put(key.clone(), value.clone())).collect()
    }

    /// Number of the oldest segment that holds an entry.
    pub(super) fn oldest_segment(&self) -> Option<u64> {
        self.entries.iter().map(|entry| entry.segment.number).min()
    }
}

/// The first key after this one.
pub(super) fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}
