//! The log on the file system, in stored format 2.
//!
//! # Definitions
//!
//! * A *frame* holds the changes of one write, with [checksums](frame). It is synced before the next one is written.
//! * A *segment* is a numbered file of frames. The *tail* is the newest segment, the only one that is written.
//! * *Padding* is zeros behind the last frame. A frame that overwrites padding changes neither the length of the file
//!   nor its blocks, so the file system needn't record them in its sync.
//!
//! # Example
//!
//! Segments 4 and 5 hold the entries 100 to 300, and segment 5 is full. The next write cuts off its padding and creates
//! segment 6, whose first frame repeats the vote and the other notes. Then the entries up to 220 are purged, which
//! leaves none in segment 4. A frame records that 5 is now the oldest, and the file of 4 is deleted.
//!
//! # After a crash
//!
//! All frames are read again to build the [index]. Only the last frame of the tail can be torn; it is cut off. Any other
//! frame that isn't intact makes the log unusable, [unless it is obsolete](replay), and so does a missing segment. Damage
//! to the last frame looks like a torn write, and a missing tail like a shorter log: the
//! [acknowledged position](super::acknowledged) detects both.

mod frame;
#[cfg(test)]
pub(crate) mod fuzz;
mod index;
mod replay;
#[cfg(test)]
mod tests;

use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
    thread::JoinHandle,
};

use futures::{
    FutureExt,
    future::{self, BoxFuture},
};
use parking_lot::Mutex;

use crate::{LogDisk, Visit, Write, is_full, wire};
use frame::{Content, Frame, SALT_BYTES, Salt};
use index::{Index, Segment, after, damaged};
use replay::{NOTES, Replay};

/// Length from which a segment gets no more frames.
const SEGMENT_BYTES: u64 = 8 << 20;
/// Padding that is added at once.
const PADDING_BYTES: u64 = 256 << 10;
/// Length of a frame for which writing its space twice would cost more than the file system's metadata.
const LARGE_FRAME_BYTES: usize = 64 << 10;
/// Padding is written in pages: the kernel caches larger writes in larger units, which are dearer to sync.
const PAGE_BYTES: usize = 4 << 10;
const EXTENSION: &str = ".segment";

/// An open log.
#[derive(Debug)]
pub(super) struct Segments {
    index: Mutex<Index>,
    /// Missing if the log is only read.
    tail: Option<Mutex<Tail>>,
}

/// The writing side of a log.
#[derive(Debug)]
struct Tail {
    dir: PathBuf,
    segment: Arc<Segment>,
    salt: Salt,
    /// Offset of the next frame.
    end: u64,
    /// Length of the file with its padding. Unknown until the first write cuts off a torn end: a log that is refused
    /// keeps its bytes.
    length: Option<u64>,
    /// Number of the oldest segment that is needed.
    oldest: u64,
    /// Deletes obsolete segments, which can take longer than a write may wait.
    deleting: Option<JoinHandle<()>>,
    _lock: Arc<File>,
}

impl Segments {
    /// Creates the files of an empty log.
    pub(super) fn create(dir: &Path) -> io::Result<()> {
        create_segment(dir, 1, 1, &[]).map(drop)
    }

    /// Opens a log. `lock` is held until the log is closed.
    pub(super) fn open(dir: &Path, lock: Arc<File>) -> io::Result<Self> {
        let segment = open_segment(dir, newest(dir)?, true)?;
        let bytes = read(&segment)?;
        let content = decode(&segment, &bytes)?;
        let (index, oldest) = build_index(dir, &segment, &content.frames)?;
        // The last frame, or the name of the tail, may not be durable. After a failed sync the kernel even takes the
        // frame's pages for written, so it is written again.
        let (start, last) = content.last_frame;
        segment.file.write_all_at(last, start)?;
        segment.file.sync_all()?;
        File::open(dir)?.sync_all()?;
        delete_before(dir, oldest)?;
        let (dir, Content { salt, end, .. }) = (dir.to_owned(), content);
        let tail =
            Tail { dir, segment, salt, end, length: None, oldest, deleting: None, _lock: lock };
        Ok(Self { index: Mutex::new(index), tail: Some(Mutex::new(tail)) })
    }

    /// Opens a log as it is now, which another process may be writing.
    pub(super) fn open_read_only(dir: &Path) -> io::Result<Self> {
        let segment = open_segment(dir, newest(dir)?, false)?;
        let bytes = read(&segment)?;
        let content = decode(&segment, &bytes)?;
        // Frames that were written during the read can look like a gap.
        let (index, _) = build_index(dir, &segment, &content.frames)
            .or_else(|_| build_index(dir, &segment, content.before_gap()))?;
        Ok(Self { index: Mutex::new(index), tail: None })
    }

    /// Writes changes durably. Blocks. After an error only the same changes may be written.
    pub(super) fn append(&self, writes: &[Write]) -> io::Result<()> {
        let mut tail = self.tail.as_ref().ok_or(io::ErrorKind::ReadOnlyFilesystem)?.lock();
        if tail.end >= SEGMENT_BYTES {
            let notes = self.index.lock().repeat_notes();
            tail.start_segment(&notes)?;
        }
        let (offset, oldest) = (tail.end, tail.oldest);
        let purges = writes.iter().any(|write| matches!(write, Write::DeleteRange(..)));
        let bytes = if purges {
            let mut all = vec![Write::DeleteRange(NOTES.0.to_vec(), NOTES.1.to_vec())];
            all.extend(self.index.lock().repeat_notes());
            all.extend_from_slice(writes);
            tail.write(oldest, &all)?
        } else {
            tail.write(oldest, writes)?
        };
        self.index.lock().apply(&tail.segment, &Frame::encoded(offset, &bytes))?;
        if purges {
            let oldest = self.index.lock().oldest_segment().unwrap_or(tail.segment.number);
            tail.drop_before(oldest)?;
        }
        Ok(())
    }
}

impl Tail {
    /// Appends a frame and syncs it. Returns its bytes.
    fn write(&mut self, oldest: u64, writes: &[Write]) -> io::Result<Vec<u8>> {
        let bytes = frame::encode(self.salt, self.end, oldest, writes)?;
        let mut length = self.length.map_or_else(|| self.cut(), Ok)?;
        self.segment.file.write_all_at(&bytes, self.end)?;
        let end = self.end + bytes.len() as u64;
        if end > length {
            length = if bytes.len() < LARGE_FRAME_BYTES { self.pad(end)? } else { end };
        }
        self.segment.file.sync_data()?;
        (self.end, self.length, self.oldest) = (end, Some(length), oldest);
        Ok(bytes)
    }

    /// Writes padding from an offset on, as far as the disk has space. Returns its end.
    fn pad(&self, from: u64) -> io::Result<u64> {
        let mut end = from;
        while end < from + PADDING_BYTES {
            let used = usize::try_from(end % PAGE_BYTES as u64).map_err(io::Error::other)?;
            let zeros = &[0; PAGE_BYTES][used..];
            match self.segment.file.write_all_at(zeros, end) {
                Ok(()) => end += zeros.len() as u64,
                Err(error) if is_full(&error) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(end)
    }

    /// Cuts off whatever follows the last frame. Returns the length of the file.
    fn cut(&self) -> io::Result<u64> {
        self.segment.file.set_len(self.end)?;
        self.segment.file.sync_all()?;
        Ok(self.end)
    }

    /// Continues in a new segment.
    fn start_segment(&mut self, notes: &[Write]) -> io::Result<()> {
        self.cut()?;
        let number = self.segment.number + 1;
        let (salt, end) = create_segment(&self.dir, number, self.oldest, notes)?;
        self.segment = open_segment(&self.dir, number, true)?;
        (self.salt, self.end, self.length) = (salt, end, Some(end));
        Ok(())
    }

    /// Records that the segments before `oldest` aren't needed, and begins to delete them.
    fn drop_before(&mut self, oldest: u64) -> io::Result<()> {
        if oldest <= self.oldest {
            return Ok(());
        }
        self.write(oldest, &[])?;
        let (dir, earlier) = (self.dir.clone(), self.deleting.take());
        let delete = move || {
            join(earlier);
            if let Err(error) = delete_before(&dir, oldest) {
                tracing::warn!(%error, "obsolete segments of the log not deleted");
            }
        };
        match std::thread::Builder::new().name("raft-purge".into()).spawn(delete) {
            Ok(thread) => self.deleting = Some(thread),
            Err(error) => tracing::warn!(%error, "obsolete segments of the log not deleted yet"),
        }
        Ok(())
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        join(self.deleting.take());
    }
}

fn join(deleting: Option<JoinHandle<()>>) {
    if deleting.is_some_and(|thread| thread.join().is_err()) {
        tracing::warn!("deleting segments of the log panicked");
    }
}

impl LogDisk for Segments {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.index.lock().notes.get(key).cloned())
    }

    fn last(&self, upto: &[u8]) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        let last = self.index.lock().entries(&[], &after(upto)).next_back().cloned();
        last.map(|entry| Ok((entry.key.to_vec(), entry.read()?))).transpose()
    }

    fn visit(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
        // A copy: the writer doesn't wait while the disk is read.
        let entries: Vec<_> = self.index.lock().entries(from, to).cloned().collect();
        for entry in entries {
            if !visit(&entry.read()?)? {
                break;
            }
        }
        Ok(())
    }

    fn write<'a>(&'a self, writes: &'a [Write], _sync: bool) -> BoxFuture<'a, io::Result<()>> {
        future::ready(self.append(writes)).boxed()
    }
}

/// Replays the segments that the tail's last frame needs. Returns the number of the oldest, too.
fn build_index(dir: &Path, tail: &Arc<Segment>, last: &[Frame<'_>]) -> io::Result<(Index, u64)> {
    let oldest = last.last().map_or(tail.number, |frame| frame.oldest);
    let mut replay = Replay::default();
    // All at once: the log's writer may be about to delete some.
    let older = (oldest..tail.number).map(|number| open_segment(dir, number, false));
    for segment in older.collect::<io::Result<Vec<_>>>()? {
        let bytes = read(&segment)?;
        let content = decode(&segment, &bytes)?;
        replay.apply(&segment, &content.frames)?;
        if !content.rest.is_empty() {
            replay.skip(&segment, content.end);
        }
    }
    replay.apply(tail, last)?;
    Ok((replay.finish()?, oldest))
}

fn decode<'a>(segment: &Segment, bytes: &'a [u8]) -> io::Result<Content<'a>> {
    Content::decode(bytes).ok_or_else(|| damaged(segment.number, 0))
}

fn open_segment(dir: &Path, number: u64, is_written: bool) -> io::Result<Arc<Segment>> {
    let path = dir.join(name(number));
    match File::options().read(true).write(is_written).open(&path) {
        Ok(file) => Ok(Arc::new(Segment { number, file })),
        Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
    }
}

/// Reads all of a segment that has just been opened.
fn read(segment: &Segment) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    (&segment.file).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Creates a segment with its first frame. Returns its salt and its length.
fn create_segment(
    dir: &Path,
    number: u64,
    oldest: u64,
    notes: &[Write],
) -> io::Result<(Salt, u64)> {
    let salt: Salt = rand::random();
    let bytes = [&salt[..], &frame::encode(salt, SALT_BYTES as u64, oldest, notes)?].concat();
    create_file(&dir.join(name(number)), &bytes)?;
    Ok((salt, bytes.len() as u64))
}

/// Creates or replaces a file durably, and in one step.
pub(super) fn create_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    stdx::file::replace(path, bytes, 0o600)?;
    File::open(stdx::file::parent(path))?.sync_all()
}

fn delete_before(dir: &Path, oldest: u64) -> io::Result<()> {
    let mut obsolete = numbers(dir)?.into_iter().filter(|number| *number < oldest);
    obsolete.try_for_each(|number| fs::remove_file(dir.join(name(number))))
}

fn newest(dir: &Path) -> io::Result<u64> {
    numbers(dir)?.into_iter().max().ok_or_else(|| wire::invalid("the log's segments are missing"))
}

fn numbers(dir: &Path) -> io::Result<Vec<u64>> {
    let numbers = fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_str().and_then(number)));
    numbers.filter_map(Result::transpose).collect()
}

fn name(number: u64) -> String {
    format!("{number:010}{EXTENSION}")
}

fn number(name: &str) -> Option<u64> {
    name.strip_suffix(EXTENSION)?.parse().ok()
}

/// Whether a file name is that of a segment.
pub(super) fn is_segment(name: &str) -> bool {
    number(name).is_some()
}
