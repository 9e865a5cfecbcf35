//! Fixtures: temporary directories, an in-memory API server, and Pods in any state.

pub(crate) mod api;
pub(crate) mod pod;

use crate::volume::mount;
use std::path::Path;
use tempfile::TempDir;

/// A temporary directory. Dropping it unmounts everything below it and removes it.
pub(crate) struct Dir(TempDir);

impl Dir {
    pub(crate) fn new(name: &str) -> Self {
        Self(TempDir::with_prefix(format!("trireme-agent-{name}-")).unwrap())
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Dir {
    fn drop(&mut self) {
        // An agent's mounts outlive it. A removal would delete the files of those that stay.
        let has_mounts = mount::unmount_below(self.path()).is_err();
        self.0.disable_cleanup(has_mounts);
    }
}
