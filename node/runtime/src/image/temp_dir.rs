//! Temporary directories. The process that uses one holds a lock on it, which distinguishes it from
//! leftovers of a killed process.

use crate::Result;
use crate::error::Doing;
use crate::mounts::remove_tree;
use nix::fcntl::{Flock, FlockArg};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// Name prefix of temporary directories.
const PREFIX: &str = ".import-";

/// A temporary directory. It is deleted on drop, unless it has been moved to its final path.
pub(super) struct TempDir {
    path: PathBuf,
    _lock: Flock<File>,
}

impl TempDir {
    /// Creates a temporary directory in `parent`.
    pub(super) fn new(parent: &Path) -> Result<Self> {
        loop {
            let path = parent.join(format!("{PREFIX}{:016x}", rand::random::<u64>()));
            fs::create_dir_all(&path).doing(|| format!("create {}", path.display()))?;
            // Another process may have deleted the directory before it was locked.
            let Ok(lock) = lock(&path) else { continue };
            if path.exists() {
                return Ok(Self { path, _lock: lock });
            }
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Moves the directory to its final path. An existing directory there has the same content and
    /// is kept.
    pub(super) fn move_to(self, to: &Path) -> Result<()> {
        match fs::rename(&self.path, to) {
            Err(_) if to.is_dir() => Ok(()),
            moved => moved.doing(|| format!("create {}", to.display())),
        }
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // After a failure it is removed as a leftover.
        let _ = remove_tree(&self.path);
    }
}

fn lock(path: &Path) -> std::io::Result<Flock<File>> {
    let dir = File::open(path)?;
    Flock::lock(dir, FlockArg::LockExclusiveNonblock).map_err(|(_, error)| error.into())
}

/// Deletes a directory atomically: other processes take it for complete as long as it has its name.
/// Succeeds if it does not exist.
pub(super) fn remove_atomically(path: &Path) -> Result<()> {
    let name = format!("{PREFIX}{:016x}", rand::random::<u64>());
    let renamed = path.with_file_name(name);
    let removed = fs::rename(path, &renamed).and_then(|()| remove_tree(&renamed));
    match removed {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed.doing(|| format!("remove {}", path.display())),
    }
}

/// Deletes temporary directories of killed processes.
pub(super) fn remove_leftovers(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && let Ok(_lock) = lock(&entry.path())
        {
            let _ = remove_tree(&entry.path());
        }
    }
}
