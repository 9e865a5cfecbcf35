//! The *acknowledged position*: the last log entry that this member has reported as durable.
//!
//! After a crash, the end of the log may be missing or torn. If its entries were never
//! acknowledged, it may be cut off: no quorum counted on them. If they were, the log has lost data
//! and must be refused. This position, kept in a small file beside the log, tells the two apart.
//!
//! It is written after each sync of the log, and synced itself only once in a while. A crash of the
//! process loses none of it. After a power failure it may be too low, never too high: before the
//! log is truncated, the position is lowered and synced.
//!
//! Writes alternate between two slots with checksums, so that one of them is always intact.
//!
//! Votes and other notes have no position, so the log counts their writes, and a second pair of slots has that count.
//! Versions that don't know the count leave it unchanged in both places.

use std::{fs::File, io, os::unix::fs::FileExt, path::Path, time::Duration};

use tokio::time::Instant;

use crate::types::LogId;

/// Bytes of a slot: sequence number, term, index, checksum, padding.
const SLOT_BYTES: usize = 32;
/// Minimum time between syncs of the file.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The open file.
pub(super) struct Acknowledged {
    file: File,
    /// Offset of the first slot.
    offset: u64,
    /// Sequence number of the newest slot.
    number: u64,
    position: Option<LogId>,
    synced: Instant,
}

/// The acknowledged count of writes with notes.
pub(super) struct AcknowledgedNotes {
    slots: Acknowledged,
    pub(super) count: u64,
}

impl AcknowledgedNotes {
    /// Refuses a log whose `count` is too low: with a lost vote, the member could vote twice in a term.
    pub(super) fn open(path: &Path, count: u64) -> io::Result<Self> {
        let slots = Acknowledged::open_at(path, 2 * SLOT_BYTES as u64)?;
        if slots.position.is_some_and(|acknowledged| acknowledged.index > count) {
            let text =
                "the log lacks a vote or note that was acknowledged: its end is damaged or missing";
            return Err(crate::wire::invalid(text));
        }
        Ok(Self { slots, count })
    }

    /// Records that another write is durable.
    pub(super) fn increment(&mut self) -> io::Result<()> {
        self.slots.raise(LogId::new_term_index(0, self.count + 1))?;
        self.count += 1;
        Ok(())
    }
}

impl Acknowledged {
    /// Opens the file, or creates an empty one.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Self::open_at(path, 0)
    }

    fn open_at(path: &Path, offset: u64) -> io::Result<Self> {
        let file =
            File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        let mut newest = (0, None);
        for slot in 0..2u64 {
            let mut bytes = [0; SLOT_BYTES];
            match file.read_exact_at(&mut bytes, offset + slot * SLOT_BYTES as u64) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => continue,
                Err(error) => return Err(error),
            }
            if let Some((number, position)) = decode(&bytes)
                && number > newest.0
            {
                newest = (number, Some(position));
            }
        }
        let (number, position) = newest;
        Ok(Self { file, offset, number, position, synced: Instant::now() })
    }

    pub(super) fn position(&self) -> Option<LogId> {
        self.position
    }

    /// Records that the log is durable up to a higher position than before.
    pub(super) fn raise(&mut self, to: LogId) -> io::Result<()> {
        self.write(to)?;
        if self.synced.elapsed() >= SYNC_INTERVAL {
            self.file.sync_data()?;
            self.synced = Instant::now();
        }
        Ok(())
    }

    /// Lowers the position durably, before the log is truncated to entries below `end`.
    pub(super) fn lower(&mut self, end: u64) -> io::Result<()> {
        if self.position.is_none_or(|now| now.index < end) {
            return Ok(());
        }
        // Both slots: a torn one must not bring the old position back.
        match end.checked_sub(1) {
            Some(last) => {
                let position = LogId::new_term_index(0, last);
                self.write(position)?;
                self.write(position)?;
            }
            None => {
                self.position = None;
                self.file.write_all_at(&[0; 2 * SLOT_BYTES], self.offset)?;
            }
        }
        self.file.sync_data()
    }

    fn write(&mut self, position: LogId) -> io::Result<()> {
        self.number += 1;
        self.position = Some(position);
        let bytes = encode(self.number, &position);
        self.file.write_all_at(&bytes, self.offset + (self.number % 2) * SLOT_BYTES as u64)
    }
}

fn encode(number: u64, position: &LogId) -> [u8; SLOT_BYTES] {
    let mut bytes = [0; SLOT_BYTES];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    bytes[8..16].copy_from_slice(&position.leader_id.term.to_be_bytes());
    bytes[16..24].copy_from_slice(&position.index.to_be_bytes());
    let sum = crc32c::crc32c(&bytes[..24]);
    bytes[24..28].copy_from_slice(&sum.to_be_bytes());
    bytes
}

fn decode(bytes: &[u8; SLOT_BYTES]) -> Option<(u64, LogId)> {
    let number = |at: usize| Some(u64::from_be_bytes(bytes.get(at..at + 8)?.try_into().ok()?));
    let sum = u32::from_be_bytes(bytes.get(24..28)?.try_into().ok()?);
    if crc32c::crc32c(&bytes[..24]) != sum {
        return None;
    }
    Some((number(0)?, LogId::new_term_index(number(8)?, number(16)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: u64) -> LogId {
        LogId::new_term_index(3, index)
    }

    /// Damages the newest slot.
    fn tear(file: &Acknowledged) {
        file.file.write_all_at(&[0xff; 4], (file.number % 2) * SLOT_BYTES as u64).unwrap();
    }

    #[test]
    fn a_torn_slot_leaves_the_position_before_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("acknowledged");
        let mut file = Acknowledged::open(&path).unwrap();
        assert_eq!(file.position(), None);
        file.raise(at(5)).unwrap();
        file.raise(at(9)).unwrap();
        assert_eq!(Acknowledged::open(&path).unwrap().position(), Some(at(9)));
        tear(&file);
        assert_eq!(Acknowledged::open(&path).unwrap().position(), Some(at(5)));
    }

    #[test]
    fn a_lowered_position_survives_a_torn_slot() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("acknowledged");
        let mut file = Acknowledged::open(&path).unwrap();
        file.raise(at(9)).unwrap();
        file.lower(3).unwrap();
        tear(&file);
        let position = Acknowledged::open(&path).unwrap().position();
        assert_eq!(position.map(|log| log.index), Some(2));
    }

    #[test]
    fn truncating_the_whole_log_clears_the_position() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("acknowledged");
        let mut file = Acknowledged::open(&path).unwrap();
        file.raise(at(0)).unwrap();
        file.lower(0).unwrap();
        assert_eq!(Acknowledged::open(&path).unwrap().position(), None);
    }
}
