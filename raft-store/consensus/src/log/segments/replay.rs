//! Builds the [index](super::index) from the intact frames, and decides whether the log needs the others.
//!
//! A *gap* is damage before an intact frame. A crash can't cause one, because each frame is synced before the next is
//! written. The log needs nothing up to a gap if both of these were written behind it:
//!
//! * all notes, which the first frame of a segment and each purge repeat;
//! * the first entry that isn't purged, or an earlier one. Entries are written in order, so all later ones follow it.

use std::{io, sync::Arc};

use super::{
    frame::{Change, Frame, SALT_BYTES},
    index::{Index, Segment, damaged},
};

/// Key range of the notes. A frame that deletes it repeats them all.
pub(super) const NOTES: (&[u8], &[u8]) = (b"m", b"n");

/// A log that is being read.
#[derive(Default)]
pub(super) struct Replay {
    index: Index,
    /// Key of the first entry that isn't purged.
    first_needed: Vec<u8>,
    gap: Option<Gap>,
}

/// The last gap, and the content of the frames behind it.
struct Gap {
    error: io::Error,
    has_notes: bool,
    first_entry: Option<Vec<u8>>,
}

impl Replay {
    /// Applies the intact frames of the next segment.
    pub(super) fn apply(&mut self, segment: &Arc<Segment>, frames: &[Frame<'_>]) -> io::Result<()> {
        let mut end = SALT_BYTES as u64;
        for frame in frames {
            if frame.start != end {
                self.skip(segment, end);
            }
            end = frame.end;
            self.index.apply(segment, frame)?;
            let Some(gap) = &mut self.gap else { continue };
            gap.has_notes |= frame.start == SALT_BYTES as u64;
            frame.for_each(|change| match change {
                Change::DeleteRange(from, to) if (from, to) == NOTES => gap.has_notes = true,
                Change::DeleteRange(_, to) => self.first_needed = to.to_vec(),
                Change::Put { key: key @ [b'l', ..], .. } => {
                    gap.first_entry.get_or_insert_with(|| key.to_vec());
                }
                Change::Put { .. } | Change::Delete(_) => {}
            })?;
        }
        Ok(())
    }

    /// Records a gap. It may have deleted or replaced anything before it.
    pub(super) fn skip(&mut self, segment: &Segment, offset: u64) {
        let error = damaged(segment.number, offset);
        self.index = Index::default();
        self.gap = Some(Gap { error, has_notes: false, first_entry: None });
    }

    pub(super) fn finish(self) -> io::Result<Index> {
        if let Some(Gap { error, has_notes, first_entry }) = self.gap {
            if !has_notes || first_entry.is_none_or(|first| first > self.first_needed) {
                return Err(error);
            }
            tracing::warn!(%error, "purged part of the log is damaged; nothing is lost, but check the disk");
        }
        Ok(self.index)
    }
}
