//! Container logs in the CRI format: one record per line of output, with time, stream and a tag.
//!
//! `2026-11-24T10:00:00.123456789Z stdout F hello` is a full line. Tag `P` (partial) instead of `F`
//! means that the line continues in the next record of the same stream, because it was too long or
//! the process exited without a line feed.

mod reader;
#[cfg(test)]
mod tests;

pub use reader::{Query, follow, tail};

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Maximum bytes of output in one record; longer lines are split.
pub const MAX_RECORD_BYTES: usize = 16 << 10;

/// Output stream of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    Stdout,
    Stderr,
}

impl Stream {
    /// Name of the stream in a record.
    fn name(self) -> &'static str {
        match self {
            Self::Stdout => "stdout",
            Self::Stderr => "stderr",
        }
    }
}

/// Appends to a log file and rotates it.
pub struct Writer {
    path: PathBuf,
    max_bytes: u64,
    max_files: usize,
    file: File,
    written: u64,
    /// Incomplete last lines of both streams.
    pending: [Vec<u8>; 2],
}

impl Writer {
    /// Opens a log file for appending. Creates its directory if missing.
    pub fn open(path: &Path, max_bytes: u64, max_files: usize) -> io::Result<Self> {
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        let file = open_for_append(path)?;
        let written = file.metadata()?.len();
        let path = path.to_owned();
        Ok(Self { path, max_bytes, max_files, file, written, pending: Default::default() })
    }

    /// Appends output of a stream.
    pub fn write(&mut self, stream: Stream, bytes: &[u8]) -> io::Result<()> {
        let mut records = Vec::with_capacity(bytes.len() + 64);
        let time = timestamp();
        let pending = &mut self.pending[stream as usize];
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let (text, ended) = match piece.split_last() {
                Some((b'\n', text)) => (text, true),
                _ => (piece, false),
            };
            let mut text = text;
            while pending.len() + text.len() > MAX_RECORD_BYTES {
                let (part, rest) = text.split_at(MAX_RECORD_BYTES - pending.len());
                pending.extend_from_slice(part);
                append_record(&mut records, &time, stream, 'P', pending);
                pending.clear();
                text = rest;
            }
            pending.extend_from_slice(text);
            if ended {
                append_record(&mut records, &time, stream, 'F', pending);
                pending.clear();
            }
        }
        self.append(&records)
    }

    /// Appends a line, or a part of one, that an engine has received at `time`.
    pub fn write_record(
        &mut self,
        stream: Stream,
        time: jiff::Timestamp,
        text: &[u8],
    ) -> io::Result<()> {
        let (tag, text) = text.strip_suffix(b"\n").map_or(('P', text), |line| ('F', line));
        let mut record = Vec::new();
        append_record(&mut record, &format!("{time:.9}"), stream, tag, text);
        self.append(&record)
    }

    /// Writes the incomplete last line at the end of a stream.
    pub fn finish(&mut self, stream: Stream) -> io::Result<()> {
        let rest = std::mem::take(&mut self.pending[stream as usize]);
        if rest.is_empty() {
            return Ok(());
        }
        let mut records = Vec::new();
        append_record(&mut records, &timestamp(), stream, 'P', &rest);
        self.append(&records)
    }

    /// Appends complete records. Rotates the file first if they would exceed its maximum size.
    fn append(&mut self, records: &[u8]) -> io::Result<()> {
        if records.is_empty() {
            return Ok(());
        }
        if self.written > 0 && self.written + records.len() as u64 > self.max_bytes {
            self.rotate()?;
        }
        self.file.write_all(records)?;
        self.written += records.len() as u64;
        Ok(())
    }

    /// Renames the current file and deletes the oldest ones.
    fn rotate(&mut self) -> io::Result<()> {
        rename_current(&self.path)?;
        self.file = open_for_append(&self.path)?;
        self.written = 0;
        remove_oldest(&self.path, self.max_files)
    }
}

/// Makes the current file of a log a rotated one; returns its new path.
pub(crate) fn rename_current(path: &Path) -> io::Result<PathBuf> {
    let stamp = jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S%.6f").to_string();
    let mut rotated_path = path.as_os_str().to_owned();
    rotated_path.push(format!(".{stamp}"));
    fs::rename(path, &rotated_path)?;
    Ok(rotated_path.into())
}

/// Deletes rotated files until the log has at most `max_files`, the current one included.
pub(crate) fn remove_oldest(path: &Path, max_files: usize) -> io::Result<()> {
    let (old, keep) = (rotated(path), max_files.saturating_sub(1));
    old.iter().take(old.len().saturating_sub(keep)).try_for_each(fs::remove_file)
}

/// Rotated files of a log, oldest first.
pub fn rotated(path: &Path) -> Vec<PathBuf> {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Vec::new() };
    let prefix = format!("{}.", name.to_string_lossy());
    let mut found: Vec<PathBuf> = fs::read_dir(parent)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix))
        .map(|entry| entry.path())
        .collect();
    found.sort();
    found
}

fn open_for_append(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).open(path)
}

/// Current time in the format of a record.
fn timestamp() -> String {
    format!("{:.9}", jiff::Timestamp::now())
}

/// Appends one record with tag `F` or `P`.
fn append_record(records: &mut Vec<u8>, time: &str, stream: Stream, tag: char, text: &[u8]) {
    records.extend_from_slice(format!("{time} {} {tag} ", stream.name()).as_bytes());
    records.extend_from_slice(text);
    records.push(b'\n');
}
