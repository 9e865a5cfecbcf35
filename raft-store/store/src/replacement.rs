//! Replacement of a stopped member's directories: all or nothing, even across a power failure.
//!
//! The new member is built in `recovering/new` of the data directory. Then a *journal* is written, which names the
//! directory for the old member, `raft` and `store` are exchanged by four renames, and the journal is deleted. A journal
//! that is still there makes [`undo_interrupted`] reverse the renames, as each start of a member does.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
};

/// Directories of a member in its data directory.
pub const MEMBER_DIRS: [&str; 2] = ["raft", "store"];
const WORK_DIR: &str = "recovering";
const NEW_DIR: &str = "recovering/new";
const JOURNAL: &str = "recovering/journal";

/// Exclusive right to replace the member of a data directory, which can't start meanwhile. Dropping it undoes
/// everything that was not committed.
#[derive(Debug)]
pub struct Replacement {
    data_dir: PathBuf,
    _lock: File,
}

impl Replacement {
    /// Fails while another replacement runs.
    pub fn begin(data_dir: &Path) -> io::Result<Self> {
        fs::create_dir_all(data_dir)?;
        let lock = lock(data_dir)?;
        undo(data_dir)?;
        stdx::file::create_private_dir(&data_dir.join(WORK_DIR))?;
        Ok(Self { data_dir: data_dir.to_owned(), _lock: lock })
    }

    /// Data directory of the member that is replaced.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Private directory for temporary files.
    pub fn work_dir(&self) -> PathBuf {
        self.data_dir.join(WORK_DIR)
    }

    /// Data directory in which the new member is to be built.
    pub fn new_dir(&self) -> PathBuf {
        self.data_dir.join(NEW_DIR)
    }

    /// Moves the old member to the subdirectory `aside` of the data directory, and the new one to its place.
    pub fn commit(self, aside: &str) -> io::Result<()> {
        let dir = &self.data_dir;
        if !MEMBER_DIRS.iter().all(|name| self.new_dir().join(name).is_dir()) {
            return Err(io::Error::other("the new member is incomplete"));
        }
        stdx::file::create_private_dir(&dir.join(aside))?;
        stdx::file::replace(&dir.join(JOURNAL), aside.as_bytes(), 0o600)?;
        [&self.new_dir(), &self.work_dir(), dir].into_iter().try_for_each(|dir| sync(dir))?;
        for (from, to) in renames(dir, aside).iter().filter(|(from, _)| exists(from)) {
            rename(from, to)?;
        }
        // Succeeds only if there was no old member.
        let _ = fs::remove_dir(dir.join(aside));
        remove_journal(dir)
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        if let Err(error) = undo(&self.data_dir) {
            tracing::warn!(dir = %self.work_dir().display(), %error, "files of the recovery not removed");
        }
    }
}

/// Puts back the member whose replacement was interrupted, if any. Fails while a replacement runs.
pub fn undo_interrupted(data_dir: &Path) -> io::Result<()> {
    if !exists(&data_dir.join(WORK_DIR)) {
        return Ok(());
    }
    let _lock = lock(data_dir)?;
    tracing::warn!("a recovery was interrupted; removing its unfinished work");
    undo(data_dir)
}

fn lock(data_dir: &Path) -> io::Result<File> {
    let dir = File::open(data_dir)?;
    match dir.try_lock() {
        Ok(()) => Ok(dir),
        Err(TryLockError::WouldBlock) => {
            Err(io::Error::other("a recovery of this member is running"))
        }
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn renames(dir: &Path, aside: &str) -> Vec<(PathBuf, PathBuf)> {
    let of = |name: &str| {
        [
            (dir.join(name), dir.join(aside).join(name)),
            (dir.join(NEW_DIR).join(name), dir.join(name)),
        ]
    };
    MEMBER_DIRS.into_iter().flat_map(of).collect()
}

fn undo(dir: &Path) -> io::Result<()> {
    if dir.join(JOURNAL).try_exists()? {
        let aside = fs::read_to_string(dir.join(JOURNAL))?;
        for (from, to) in renames(dir, &aside).iter().rev() {
            if !exists(from) && exists(to) {
                rename(to, from)?;
            }
        }
        let _ = fs::remove_dir(dir.join(aside));
        // Before the new member goes: another undo would take the old one for it.
        remove_journal(dir)?;
    }
    match fs::remove_dir_all(dir.join(WORK_DIR)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn remove_journal(dir: &Path) -> io::Result<()> {
    fs::remove_file(dir.join(JOURNAL))?;
    sync(&dir.join(WORK_DIR))
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to).map_err(|error| {
        let (from, to) = (from.display(), to.display());
        io::Error::other(format!(
            "renaming {from} to {to}, of which neither may be a mount point: {error}"
        ))
    })?;
    [from, to].into_iter().try_for_each(|path| sync(stdx::file::parent(path)))
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}
