//! Blobs by digest: manifests, configurations and compressed layers. Used for exports, for other
//! nodes, and to resume interrupted downloads.

use crate::error::Doing;
use crate::{Error, Result};
use bytes::Bytes;
use nix::fcntl::{Flock, FlockArg};
use registry::name_digest;
use registry::reference::is_digest;
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tokio::sync::mpsc::Receiver;

/// File extension of an incomplete download.
pub(super) const PARTIAL_EXTENSION: &str = "partial";

#[derive(Clone, Debug)]
pub(super) struct Blobs {
    dir: PathBuf,
}

impl Blobs {
    /// Uses `dir`, which is created with the first blob.
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir }
    }

    /// Path of a blob. Fails if the digest is invalid.
    pub(super) fn path(&self, digest: &str) -> Result<PathBuf> {
        if !is_digest(digest) {
            return Err(Error::Invalid(format!("{digest:?} is not a sha256 digest")));
        }
        Ok(self.dir.join(digest.replacen(':', "-", 1)))
    }

    /// Reads a small blob; `None` if it is missing or damaged.
    pub(super) fn read(&self, digest: &str) -> Option<Vec<u8>> {
        let bytes = fs::read(self.path(digest).ok()?).ok()?;
        (super::digest(&bytes) == digest).then_some(bytes)
    }

    /// Stores a small blob. Returns its digest.
    pub(super) fn write(&self, bytes: &[u8]) -> Result<String> {
        let digest = super::digest(bytes);
        let path = self.path(&digest)?;
        stdx::file::replace(&path, bytes, super::FILE_MODE)
            .doing(|| format!("write {}", path.display()))?;
        Ok(digest)
    }

    /// Stores a file of an archive. `owned` files are hard-linked, others copied, because they may
    /// be modified later.
    pub(super) fn store_file(&self, digest: &str, file: &Path, owned: bool) -> Result<()> {
        let path = self.path(digest)?;
        if path.exists() {
            return Ok(());
        }
        fs::create_dir_all(&self.dir).doing(|| format!("create {}", self.dir.display()))?;
        let sync = |path: &Path| File::open(path)?.sync_all();
        if owned && sync(file).and_then(|()| fs::hard_link(file, &path)).is_ok() {
            return Ok(());
        }
        let copied = tempfile::NamedTempFile::new_in(&self.dir).and_then(|copy| {
            fs::copy(file, &copy)?;
            sync(copy.path())?;
            Ok(copy.into_temp_path().persist(&path)?)
        });
        copied.doing(|| format!("store {}", path.display()))
    }

    /// Opens a blob to read or download it. Blocks while another pull downloads it.
    pub(super) fn open_for_download(&self, digest: &str) -> Result<PendingBlob> {
        let path = self.path(digest)?;
        let partial = path.with_extension(PARTIAL_EXTENSION);
        fs::create_dir_all(&self.dir).doing(|| format!("create {}", self.dir.display()))?;
        let opening = || format!("open {}", partial.display());
        loop {
            if let Ok(file) = File::open(&path) {
                let stored = file.metadata().doing(opening)?.len();
                return Ok(PendingBlob {
                    stored,
                    file: BlobFile::Complete(file),
                    path,
                    digest: digest.into(),
                });
            }
            let mut options = File::options();
            let file =
                options.read(true).append(true).create(true).open(&partial).doing(opening)?;
            let file = Flock::lock(file, FlockArg::LockExclusive).map_err(|(_, error)| error);
            let file = file.doing(|| format!("lock {}", partial.display()))?;
            let meta = file.metadata().doing(opening)?;
            // The previous lock holder may have completed or deleted the file.
            if fs::metadata(&partial).is_ok_and(|found| found.ino() == meta.ino()) {
                let (stored, file) = (meta.len(), BlobFile::Partial(file));
                return Ok(PendingBlob { stored, file, path, digest: digest.into() });
            }
        }
    }

    /// Deletes blobs for which neither `needed` nor `is_new` returns `true`.
    pub(super) fn retain(&self, needed: impl Fn(&str) -> bool, is_new: impl Fn(&Path) -> bool) {
        for entry in fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().replacen('-', ":", 1);
            if !needed(&name) && !is_new(&entry.path()) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }
}

/// File of a blob.
enum BlobFile {
    Complete(File),
    Partial(Flock<File>),
    /// The blob is stored, but not read: the download is only verified.
    Withheld,
}

/// A blob that may have to be downloaded.
pub(super) struct PendingBlob {
    /// Number of bytes that are stored already.
    pub(super) stored: u64,
    file: BlobFile,
    path: PathBuf,
    digest: String,
}

impl PendingBlob {
    /// Makes all bytes come from the download, for a pull that has no right to the stored ones.
    pub(super) fn withhold(&mut self) -> Result<()> {
        self.stored = 0;
        if let BlobFile::Partial(file) = &self.file {
            return file.set_len(0).doing(|| format!("restart the download of {}", self.digest));
        }
        self.file = BlobFile::Withheld;
        Ok(())
    }

    /// Returns a reader of the whole blob. Missing bytes come from `chunks` and are stored.
    pub(super) fn into_reader(self, size: u64, chunks: Receiver<Bytes>) -> BlobReader {
        let hasher = Sha256::new();
        BlobReader {
            blob: self,
            size,
            position: 0,
            chunks,
            chunk: Bytes::new(),
            hasher,
            verified: false,
        }
    }
}

/// Reader of a blob during its download. Fails at the end if the digest is wrong.
pub(super) struct BlobReader {
    blob: PendingBlob,
    size: u64,
    position: u64,
    chunks: Receiver<Bytes>,
    chunk: Bytes,
    hasher: Sha256,
    verified: bool,
}

impl Read for BlobReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = if self.position < self.blob.stored {
            match &mut self.blob.file {
                BlobFile::Complete(file) => file.read(buffer)?,
                BlobFile::Partial(file) => file.read(buffer)?,
                BlobFile::Withheld => 0,
            }
        } else {
            if self.chunk.is_empty()
                && let Some(chunk) = self.chunks.blocking_recv()
            {
                if let BlobFile::Partial(file) = &mut self.blob.file {
                    file.write_all(&chunk)?;
                }
                self.chunk = chunk;
            }
            let count = buffer.len().min(self.chunk.len());
            buffer[..count].copy_from_slice(&self.chunk.split_to(count));
            count
        };
        self.hasher.update(&buffer[..count]);
        self.position += count as u64;
        if count == 0 && !buffer.is_empty() && !self.verified {
            self.verify()?;
        }
        Ok(count)
    }
}

impl BlobReader {
    /// Verifies size and digest at the end of the blob.
    fn verify(&mut self) -> io::Result<()> {
        if self.position < self.size {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let found = name_digest(&self.hasher.finalize_reset());
        let partial = self.blob.path.with_extension(PARTIAL_EXTENSION);
        if found != self.blob.digest {
            // The next attempt starts from the beginning.
            match self.blob.file {
                BlobFile::Complete(_) => fs::remove_file(&self.blob.path)?,
                BlobFile::Partial(_) => fs::remove_file(&partial)?,
                BlobFile::Withheld => {}
            }
            let reason = format!("blob {} has digest {found}", self.blob.digest);
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        self.verified = true;
        match &self.blob.file {
            BlobFile::Partial(file) => {
                file.sync_all().and_then(|()| fs::rename(partial, &self.blob.path))
            }
            BlobFile::Complete(_) | BlobFile::Withheld => Ok(()),
        }
    }
}
