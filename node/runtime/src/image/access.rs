//! The stored content that a pull may use without a download.
//!
//! Digests are no secrets, and the manifest of any registry can name those of a private image. A
//! pull therefore reuses only content of images that its Pod could run anyway. It has to download
//! the rest, which proves that its own registry has it.

use super::{Record, Store};
use crate::NODE_PODS_ACCESSIBLE;
use registry::Credential;
use std::collections::HashMap;
use std::sync::Weak;

/// Key of images that all Pods of the node may use, but that are not known to be public.
pub(super) const NODE_CREDENTIAL: &str = "node-credential";

/// Access key of all Pods that have a credential.
pub fn credential_key(credential: &Credential) -> String {
    format!("credential:{}", credential.fingerprint())
}

/// The rights of a pull.
#[derive(Clone, Debug)]
pub(super) struct Access {
    /// Registry and repository.
    pub(super) repository: String,
    /// Access keys that the registry has accepted.
    pub(super) keys: Vec<String>,
}

/// A running pull.
#[derive(Debug)]
pub(super) struct ActivePull {
    pub(super) access: Access,
    /// Blob sizes by digest.
    pub(super) blobs: HashMap<String, u64>,
}

impl Access {
    pub(super) fn new(
        repository: String,
        mut keys: Vec<String>,
        credential: Option<&Credential>,
    ) -> Self {
        if let Some(credential) = credential
            && keys.iter().any(|key| key == NODE_PODS_ACCESSIBLE)
        {
            keys.extend([NODE_CREDENTIAL.to_owned(), credential_key(credential)]);
        }
        Self { repository, keys }
    }

    fn covers_image(&self, Record { image, .. }: &Record) -> bool {
        let mut repositories = image.access.keys().chain([&self.repository]);
        image.access.contains_key(&self.repository)
            || repositories.any(|repository| image.allows(repository, &self.keys))
    }

    fn covers_pull(&self, other: &Self) -> bool {
        self.repository == other.repository
            || other.keys.iter().any(|key| key == NODE_PODS_ACCESSIBLE || self.keys.contains(key))
    }
}

impl Store {
    /// Whether an unpacked layer belongs to an image to which a pull has access.
    pub(super) fn may_reuse_layer(&self, access: &Access, layer: &str) -> bool {
        let index = self.current();
        let mut own = index.records.iter().filter(|record| access.covers_image(record));
        own.any(|record| record.layers.iter().any(|one| one == layer))
    }

    /// Whether a blob belongs to an image to which a pull has access, or else to no other image or
    /// running pull, like the rest of an interrupted download.
    pub(super) fn may_reuse_blob(&self, access: &Access, digest: &str) -> bool {
        // Before the index, because a pull ends after it has added its image.
        let pulls: Vec<_> = self.active_pulls.lock().iter().filter_map(Weak::upgrade).collect();
        let index = self.current();
        let has_blob = |record: &&Record| record.blobs.iter().any(|one| one == digest);
        let mut images = index.records.iter().filter(has_blob).peekable();
        if images.peek().is_some() {
            return images.any(|record| access.covers_image(record));
        }
        let mut pulls = pulls.iter().filter(|pull| pull.blobs.contains_key(digest));
        pulls.all(|pull| access.covers_pull(&pull.access))
    }
}
