//! Layout of the log on its disk.
//!
//! `l` + index (big endian) is an entry. `m` + name is a *note*: the vote, the committed and the
//! purged position, and values that other modules keep beside the log.

use std::{io, sync::Arc};

use prost::Message as _;
use proto::peer as pb;

use crate::{
    LogDisk, Write,
    types::{LogId, RaftEntry, Vote},
    wire,
};

const VOTE: &str = "vote";
const COMMITTED: &str = "committed";
const PURGED: &str = "purged";
const NOTE_COUNT: &str = "note-count";

/// Bytes of entries in memory while a log is checked.
const CHECK_PAGE_BYTES: usize = 4 << 20;

/// Reads and writes log records.
pub(super) struct Records {
    disk: Arc<dyn LogDisk>,
}

/// State of a log when it is opened.
pub(super) struct Saved {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    pub(super) last: Option<LogId>,
}

impl Records {
    pub(super) fn new(disk: Arc<dyn LogDisk>) -> Self {
        Self { disk }
    }

    /// Reads the log's state and verifies all its entries.
    pub(super) fn load(&self) -> io::Result<Saved> {
        let purged = self.log_id(PURGED)?;
        let last = match self.disk.last(&entry_key(u64::MAX))? {
            Some((key, value)) if key.first() == Some(&b'l') => Some(decode(&value)?.log_id),
            _ => None,
        };
        let vote = match self.note(VOTE)? {
            None => None,
            Some(bytes) => {
                let vote = pb::Vote::decode(bytes.as_slice()).map_err(io::Error::other)?;
                Some(wire::to_vote(Some(vote))?)
            }
        };
        self.check(purged.map_or(0, |log| log.index + 1), last)?;
        let last = last.max(purged);
        // An unsynced log may end before the committed position that was written with it.
        let committed = self.log_id(COMMITTED)?.min(last);
        Ok(Saved { vote, committed, purged, last })
    }

    /// Reads every entry once. A log that is damaged or has a hole in the middle must not be used.
    fn check(&self, first: u64, last: Option<LogId>) -> io::Result<()> {
        let Some(last) = last else { return Ok(()) };
        let mut next = first;
        while next <= last.index {
            let page = self.range(next, last.index + 1, CHECK_PAGE_BYTES).map_err(|error| {
                let text = format!("the log is damaged behind entry {next}: {error}");
                io::Error::new(io::ErrorKind::InvalidData, text)
            })?;
            match (page.first(), page.last()) {
                // A new member's log may begin at a later entry although nothing was purged.
                (Some(start), Some(end)) if start.log_id.index == next || first == 0 => {
                    next = end.log_id.index + 1;
                }
                _ => return Err(wire::invalid(&format!("the log has no entry {next}"))),
            }
        }
        Ok(())
    }

    pub(super) fn note(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        self.disk.get(&note_key(name))
    }

    /// Number of writes with a vote or with a note of another module.
    pub(super) fn note_count(&self) -> io::Result<u64> {
        let Some(bytes) = self.note(NOTE_COUNT)? else { return Ok(0) };
        bytes
            .try_into()
            .map(u64::from_be_bytes)
            .map_err(|_| wire::invalid("a count of the wrong length"))
    }

    /// Returns entries in `[start, end)`: at most `bytes` of them, but at least one.
    pub(super) fn range(&self, start: u64, end: u64, bytes: usize) -> io::Result<Vec<RaftEntry>> {
        let mut budget = bytes;
        let mut found: Vec<RaftEntry> = Vec::new();
        self.disk.visit(&entry_key(start), &entry_key(end), &mut |value| {
            if budget < value.len() && !found.is_empty() {
                return Ok(false);
            }
            budget = budget.saturating_sub(value.len());
            let entry = decode(value)?;
            if let Some(last) = found.last()
                && last.log_id.index + 1 != entry.log_id.index
            {
                return Err(wire::invalid("the log on disk has a hole"));
            }
            found.push(entry);
            Ok(true)
        })?;
        Ok(found)
    }

    /// Writes a batch, durably with `sync`. A batch may be written again after an error.
    pub(super) async fn write(&self, batch: &Batch, sync: bool) -> io::Result<()> {
        self.disk.write(&batch.writes, sync).await
    }

    fn log_id(&self, name: &str) -> io::Result<Option<LogId>> {
        match self.note(name)? {
            None => Ok(None),
            Some(bytes) => match <[u8; 16]>::try_from(bytes) {
                Ok(bytes) => decode_log_id(&bytes).map(Some),
                Err(_) => Err(wire::invalid("a log position of the wrong length")),
            },
        }
    }
}

/// Changes that are written together.
#[derive(Default)]
pub(super) struct Batch {
    writes: Vec<Write>,
    bytes: usize,
}

impl Batch {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn entry(&mut self, entry: RaftEntry) {
        let key = entry_key(entry.log_id.index);
        self.put(key.to_vec(), wire::entry(entry).encode_to_vec());
    }

    /// Deletes entries in `[start, end)` from the end of the log.
    pub(super) fn truncate(&mut self, start: u64, end: u64) {
        for index in start..end {
            self.writes.push(Write::Delete(entry_key(index).to_vec()));
            self.bytes += index.to_be_bytes().len();
        }
    }

    /// Deletes entries up to this one from the beginning of the log.
    pub(super) fn purge(&mut self, upto: &LogId) {
        let (from, to) = (entry_key(0).to_vec(), entry_key(upto.index + 1).to_vec());
        self.writes.push(Write::DeleteRange(from, to));
        self.note(PURGED, &encode_log_id(upto));
    }

    pub(super) fn vote(&mut self, vote: &Vote) {
        self.note(VOTE, &wire::vote(vote).encode_to_vec());
    }

    pub(super) fn note_count(&mut self, count: u64) {
        self.note(NOTE_COUNT, &count.to_be_bytes());
    }

    pub(super) fn committed(&mut self, committed: &LogId) {
        self.note(COMMITTED, &encode_log_id(committed));
    }

    pub(super) fn note(&mut self, name: &str, value: &[u8]) {
        self.put(note_key(name), value.to_vec());
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.bytes += key.len() + value.len();
        self.writes.push(Write::Put(key, value));
    }
}

fn entry_key(index: u64) -> [u8; 9] {
    let mut key = [b'l'; 9];
    key[1..].copy_from_slice(&index.to_be_bytes());
    key
}

fn note_key(name: &str) -> Vec<u8> {
    [b"m", name.as_bytes()].concat()
}

fn encode_log_id(log: &LogId) -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&log.leader_id.term.to_be_bytes());
    bytes[8..].copy_from_slice(&log.index.to_be_bytes());
    bytes
}

fn decode_log_id(bytes: &[u8; 16]) -> io::Result<LogId> {
    let (mut term, mut index) = ([0; 8], [0; 8]);
    term.copy_from_slice(&bytes[..8]);
    index.copy_from_slice(&bytes[8..]);
    let (term, index) = (u64::from_be_bytes(term), u64::from_be_bytes(index));
    wire::to_log_id(pb::LogId { term, index })
}

fn decode(value: &[u8]) -> io::Result<RaftEntry> {
    wire::to_entry(pb::Entry::decode(value).map_err(io::Error::other)?)
}
