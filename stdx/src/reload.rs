//! A value loaded from files and reloaded when they change.
//!
//! The files are checked on each access. If changed files can't be loaded, for example because a certificate's new
//! key is not written yet, the old value stays and the next access tries again.

use parking_lot::Mutex;
use std::{
    fmt,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Loads the value.
type Load<T, E> = Box<dyn Fn() -> Result<T, E> + Send + Sync>;

/// A value and the files it is loaded from.
pub struct Reload<T, E> {
    files: Vec<PathBuf>,
    load: Load<T, E>,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Arc<T>,
    generation: u64,
    versions: Vec<Version>,
    /// Versions of the files that last failed to load, so that each failure is logged once.
    failed: Option<Vec<Version>>,
}

/// Version of a file: inode, length, and modification time in seconds and nanoseconds. `None` if the file does not
/// exist.
type Version = Option<(u64, u64, i64, i64)>;

fn version(path: &Path) -> Version {
    let found = std::fs::metadata(path).ok()?;
    Some((found.ino(), found.len(), found.mtime(), found.mtime_nsec()))
}

impl<T, E: std::error::Error + 'static> Reload<T, E> {
    /// Loads the first value; fails if that fails.
    pub fn new(
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Self, E> {
        let versions = files.iter().map(|path| version(path)).collect();
        let value = Arc::new(load()?);
        let state = Mutex::new(State { value, generation: 0, versions, failed: None });
        Ok(Self { files, load: Box::new(load), state })
    }

    /// The current value, reloaded if the files have changed.
    pub fn get(&self) -> Arc<T> {
        self.get_with_generation().0
    }

    /// The current value and the number of reloads so far.
    pub fn get_with_generation(&self) -> (Arc<T>, u64) {
        let versions: Vec<Version> = self.files.iter().map(|path| version(path)).collect();
        let mut state = self.state.lock();
        if versions != state.versions {
            match (self.load)() {
                Ok(value) => {
                    state.value = Arc::new(value);
                    state.generation += 1;
                    state.versions = versions;
                    state.failed = None;
                    tracing::debug!(files = ?self.files, "files reloaded");
                }
                Err(error) if state.failed.as_ref() != Some(&versions) => {
                    let error = crate::chain(&error);
                    tracing::warn!(files = ?self.files, error, "reload failed, keeping the previous version");
                    state.failed = Some(versions);
                }
                Err(_) => {}
            }
        }
        (state.value.clone(), state.generation)
    }
}

impl<T, E> fmt::Debug for Reload<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reload").field("files", &self.files).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_file_is_reloaded_once_it_is_valid() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("number");
        std::fs::write(&path, "1").expect("a writable directory");
        let file = path.clone();
        let load = move || std::fs::read_to_string(&file).expect("the file").parse::<u32>();
        let number = Reload::new(vec![path.clone()], load).expect("a number");
        assert_eq!(*number.get(), 1);
        std::fs::write(&path, "not yet").expect("a writable directory");
        assert_eq!(*number.get(), 1);
        std::fs::write(&path, "22").expect("a writable directory");
        let (value, generation) = number.get_with_generation();
        assert_eq!((*value, generation), (22, 1));
    }
}
