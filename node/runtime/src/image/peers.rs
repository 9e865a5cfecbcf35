//! Peer-to-peer image distribution: blobs that other nodes may download from this one. Shares
//! images that were pulled from a registry, even while their download is running.

use super::Store;
use super::access::{ActivePull, NODE_CREDENTIAL};
use super::blobs::PARTIAL_EXTENSION;
use std::collections::BTreeSet;
use std::fs::File;
use std::sync::{Arc, Weak};

/// A blob for another node that proves to have one of the access keys.
#[derive(Debug)]
pub struct SharedBlob {
    /// File of the blob, to which the download may still append.
    pub file: File,
    /// Final size in bytes.
    pub size: u64,
    /// Access keys, as in [`crate::Image::access`].
    pub keys: BTreeSet<String>,
    pull: Option<Weak<ActivePull>>,
}

impl SharedBlob {
    /// Whether the blob is still being downloaded.
    pub fn is_partial(&self) -> bool {
        self.pull.as_ref().is_some_and(|pull| pull.strong_count() > 0)
    }
}

impl Store {
    /// Opens a blob that was pulled from a repository.
    pub fn shared_blob(&self, repository: &str, digest: &str) -> Option<SharedBlob> {
        let mut blob = self.open_pulled_blob(repository, digest)?;
        // Credentials of a node are for its own Pods, not for other nodes.
        if blob.keys.contains(NODE_CREDENTIAL) {
            blob.keys.remove(crate::NODE_PODS_ACCESSIBLE);
        }
        Some(blob)
    }

    fn open_pulled_blob(&self, repository: &str, digest: &str) -> Option<SharedBlob> {
        let path = self.blobs.path(digest).ok()?;
        let keys = {
            let index = self.current();
            let users =
                index.records.iter().filter(|one| one.blobs.iter().any(|blob| blob == digest));
            let keys = users.filter_map(|one| one.image.access.get(repository));
            keys.flatten().cloned().collect::<BTreeSet<String>>()
        };
        let complete = |keys| {
            let file = File::open(&path).ok()?;
            let size = file.metadata().ok()?.len();
            Some(SharedBlob { file, size, keys, pull: None })
        };
        if !keys.is_empty() {
            return complete(keys);
        }
        let has_blob = |pull: &Arc<ActivePull>| {
            pull.access.repository == repository && pull.blobs.contains_key(digest)
        };
        let pull = self.active_pulls.lock().iter().filter_map(Weak::upgrade).find(has_blob);
        let pull = pull.filter(|pull| self.may_reuse_blob(&pull.access, digest))?;
        let keys: BTreeSet<String> = pull.access.keys.iter().cloned().collect();
        // The partial file is tried first, because the download may complete and rename it at any
        // time.
        let Ok(file) = File::open(path.with_extension(PARTIAL_EXTENSION)) else {
            return complete(keys);
        };
        let size = *pull.blobs.get(digest)?;
        Some(SharedBlob { file, size, keys, pull: Some(Arc::downgrade(&pull)) })
    }

    /// Shares the blobs of a running pull until the returned handle is dropped.
    pub(super) fn share_active_pull(&self, pull: ActivePull) -> Arc<ActivePull> {
        let pull = Arc::new(pull);
        let mut active_pulls = self.active_pulls.lock();
        active_pulls.retain(|pull| pull.strong_count() > 0);
        active_pulls.push(Arc::downgrade(&pull));
        pull
    }
}
