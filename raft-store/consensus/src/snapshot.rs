//! Transfer of a snapshot, which is a directory of files: file by file, in chunks with checksums,
//! into a new directory of the receiver.

use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom, Write},
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use proto::peer::{self as pb, snapshot_chunk::Part};
use tokio::sync::mpsc;

use crate::{StateMachine, wire};

/// Bytes of a file in one message.
const CHUNK_BYTES: usize = 1 << 20;
/// Chunks in memory that wait for the network.
pub(crate) const READ_AHEAD_CHUNKS: usize = 4;

/// A directory with a copy of the state, which is deleted when this is dropped; or a snapshot
/// without a copy, see [`adapter`](crate::adapter).
#[derive(Debug)]
pub(crate) struct Checkpoint {
    dir: Option<PathBuf>,
}

impl Checkpoint {
    pub(crate) fn at(dir: PathBuf) -> Self {
        Self { dir: Some(dir) }
    }

    pub(crate) fn none() -> Self {
        Self { dir: None }
    }

    pub(crate) fn dir(&self) -> Option<&Path> {
        self.dir.as_deref()
    }

    /// Returns the copy if the state machine finds it intact. The checksums of chunks cover only the transfer.
    pub(crate) async fn verified(self, machine: Arc<dyn StateMachine>) -> io::Result<Self> {
        blocking(move || {
            machine.verify(dir_of(&self)?)?;
            Ok(self)
        })
        .await
    }
}

impl Drop for Checkpoint {
    /// Deletes on the blocking pool: large files would stall [Raft's task](crate::task_group).
    fn drop(&mut self) {
        let Some(dir) = self.dir.take() else { return };
        let remove = move || {
            if let Err(error) = fs::remove_dir_all(&dir)
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(dir = %dir.display(), %error, "snapshot directory not deleted");
            }
        };
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) if !stdx::simulated::is_on() => drop(runtime.spawn_blocking(remove)),
            _ => remove(),
        }
    }
}

/// The part of a snapshot that the receiver has. Files are sent in the order of their names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Progress {
    /// Complete files.
    pub(crate) files: u64,
    /// Bytes of the next file.
    pub(crate) offset: u64,
}

/// Reads what the receiver lacks of a copy into messages. Ends early when the receiver of the
/// messages is gone.
pub(crate) async fn send_chunks(
    checkpoint: Arc<Checkpoint>,
    start: pb::SnapshotStart,
    received: Progress,
    out: mpsc::Sender<pb::SnapshotChunk>,
) -> io::Result<()> {
    let mut part = Part::Start(start);
    let mut reader = blocking(move || Reader::open(checkpoint, received)).await?;
    loop {
        let is_end = matches!(part, Part::End(_));
        let chunk = pb::SnapshotChunk { part: Some(part) };
        if out.send(chunk).await.is_err() || is_end {
            return Ok(());
        }
        let read = move || {
            let part = reader.next()?;
            Ok((reader, part))
        };
        (reader, part) = blocking(read).await?;
    }
}

/// Reads the files of a copy. All calls block.
struct Reader {
    checkpoint: Arc<Checkpoint>,
    names: std::vec::IntoIter<String>,
    file: Option<(String, File, u64)>,
    /// Skipped.
    received: Progress,
    total: pb::SnapshotEnd,
}

impl Reader {
    fn open(checkpoint: Arc<Checkpoint>, received: Progress) -> io::Result<Self> {
        let names = file_names(dir_of(&checkpoint)?)?.into_iter();
        Ok(Self { checkpoint, names, file: None, received, total: pb::SnapshotEnd::default() })
    }

    fn next(&mut self) -> io::Result<Part> {
        if self.file.is_none() {
            self.file = self.next_file()?;
        }
        let Some((name, mut file, offset)) = self.file.take() else {
            return Ok(Part::End(self.total));
        };
        let data = read_up_to(&mut file, CHUNK_BYTES)?;
        let last = data.len() < CHUNK_BYTES;
        let next = offset + data.len() as u64;
        let crc32c = crc32c::crc32c(&data);
        let part = pb::SnapshotData { file: name.clone(), offset, data, crc32c, last };
        if last {
            self.total.files += 1;
            self.total.bytes += next;
        } else {
            self.file = Some((name, file, next));
        }
        Ok(Part::Data(part))
    }

    /// Opens the next file that the receiver lacks, where it has to continue.
    fn next_file(&mut self) -> io::Result<Option<(String, File, u64)>> {
        let dir = dir_of(&self.checkpoint)?;
        for name in self.names.by_ref() {
            let mut file = File::open(dir.join(&name))?;
            if self.total.files < self.received.files {
                self.total.files += 1;
                self.total.bytes += file.metadata()?.len();
                continue;
            }
            let offset =
                if self.total.files == self.received.files { self.received.offset } else { 0 };
            file.seek(SeekFrom::Start(offset))?;
            return Ok(Some((name, file, offset)));
        }
        Ok(None)
    }
}

fn dir_of(checkpoint: &Checkpoint) -> io::Result<&Path> {
    checkpoint.dir().ok_or_else(|| io::Error::other("a snapshot without files cannot be sent"))
}

fn read_up_to(file: &mut File, limit: usize) -> io::Result<Bytes> {
    let mut data = Vec::with_capacity(limit);
    file.take(limit as u64).read_to_end(&mut data)?;
    Ok(data.into())
}

/// Relative paths of all files below a directory, sorted.
fn file_names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    let mut open = vec![String::new()];
    while let Some(prefix) = open.pop() {
        for entry in fs::read_dir(dir.join(&prefix))? {
            let entry = entry?;
            let name = entry.file_name().into_string().map_err(|_| {
                io::Error::new(io::ErrorKind::InvalidData, "a file name that is not UTF-8")
            })?;
            let name = if prefix.is_empty() { name } else { format!("{prefix}/{name}") };
            if entry.file_type()?.is_dir() {
                open.push(name);
            } else {
                names.push(name);
            }
        }
    }
    names.sort();
    Ok(names)
}

/// Writes received chunks into a directory. All calls block.
pub(crate) struct Receiver {
    checkpoint: Checkpoint,
    file: Option<(String, File, u64)>,
    total: pb::SnapshotEnd,
}

impl Receiver {
    pub(crate) fn create(dir: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&dir)?;
        let total = pb::SnapshotEnd::default();
        Ok(Self { checkpoint: Checkpoint::at(dir), file: None, total })
    }

    pub(crate) fn progress(&self) -> Progress {
        let offset = self.file.as_ref().map_or(0, |(_, _, offset)| *offset);
        Progress { files: self.total.files, offset }
    }

    pub(crate) fn write(&mut self, chunk: &pb::SnapshotData) -> io::Result<()> {
        if crc32c::crc32c(&chunk.data) != chunk.crc32c {
            return Err(wire::invalid("a snapshot chunk with a wrong checksum"));
        }
        if self.file.is_none() {
            let path = self.path(&chunk.file)?;
            if let Some(parent) = path.parent() {
                fs::create_dir_all(parent)?;
            }
            let file = File::options().write(true).create_new(true).open(path)?;
            self.file = Some((chunk.file.clone(), file, 0));
        }
        let Some((name, file, offset)) = &mut self.file else {
            return Err(wire::invalid("no file is open"));
        };
        if *name != chunk.file || *offset != chunk.offset {
            return Err(wire::invalid("snapshot chunks out of order"));
        }
        file.write_all(&chunk.data)?;
        *offset += chunk.data.len() as u64;
        if chunk.last {
            file.sync_all()?;
            self.total.files += 1;
            self.total.bytes += *offset;
            self.file = None;
        }
        Ok(())
    }

    pub(crate) fn finish(self, end: &pb::SnapshotEnd) -> io::Result<Checkpoint> {
        if self.file.is_some() || self.total != *end {
            return Err(wire::invalid("an incomplete snapshot"));
        }
        if let Some(dir) = self.checkpoint.dir() {
            File::open(dir)?.sync_all()?;
        }
        Ok(self.checkpoint)
    }

    /// Path for a received file. Rejects names that lead out of the directory.
    fn path(&self, name: &str) -> io::Result<PathBuf> {
        let relative = Path::new(name);
        let plain = relative.components().all(|part| matches!(part, Component::Normal(_)));
        match self.checkpoint.dir() {
            Some(dir) if plain && !name.is_empty() => Ok(dir.join(relative)),
            _ => Err(wire::invalid("a snapshot file with an invalid name")),
        }
    }
}

/// Runs blocking work on tokio's pool of blocking threads.
pub(crate) async fn blocking<T, F>(work: F) -> io::Result<T>
where
    T: Send + 'static,
    F: FnOnce() -> io::Result<T> + Send + 'static,
{
    stdx::simulated::blocking(work).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_received_file_stays_in_its_directory_and_replaces_none() {
        let root = tempfile::tempdir().unwrap();
        let mut receiver = Receiver::create(root.path().join("in")).unwrap();
        let mut write = |name: &str| {
            receiver.write(&pb::SnapshotData {
                file: name.into(),
                last: true,
                ..Default::default()
            })
        };
        write("once").unwrap();
        let absolute = root.path().join("out");
        for name in ["once", "", ".", "../out", "a/../../out", absolute.to_str().unwrap()] {
            assert!(write(name).is_err(), "{name}");
        }
        assert_eq!(file_names(root.path()).unwrap(), ["in/once"]);
    }
}
