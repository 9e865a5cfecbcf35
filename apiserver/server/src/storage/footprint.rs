//! Record of what a request has read from this replica, and of whether it has written.
//!
//! A write starts from this replica's objects, which may lag: its transaction fails if they have changed. A request
//! that ends without a transaction, rejected or with nothing to change, has no such check. It is confirmed here.

use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{Error, Item, Reader, Shared};

#[derive(Default)]
pub(crate) struct Footprint {
    /// Revisions by key, of objects that may be outdated.
    reads: Mutex<BTreeMap<Bytes, i64>>,
    has_written: AtomicBool,
    is_in_doubt: AtomicBool,
}

impl Footprint {
    /// Reads a key like [`get_for_update`](crate::storage::Storage::get_for_update), and records its revision.
    pub(crate) async fn read(
        &self,
        storage: Reader<'_>,
        key: &Bytes,
        retry: bool,
    ) -> Result<Option<Item>, Error> {
        let item = storage.get_for_update(key, retry).await?;
        match item.as_ref().filter(|_| !retry) {
            Some(item) => self.reads.lock().insert(key.clone(), item.revision),
            None => self.reads.lock().remove(key),
        };
        Ok(item)
    }

    /// Records the revision of an object that was read from a cache of this replica.
    pub(crate) fn record(&self, key: &Bytes, revision: i64) {
        self.reads.lock().insert(key.clone(), revision);
    }

    /// Records that the request has committed a transaction.
    pub(crate) fn set_written(&self) {
        self.has_written.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_written(&self) -> bool {
        self.has_written.load(Ordering::Relaxed)
    }

    /// Records that a transaction has ended with an error, and may have been committed.
    pub(crate) fn set_in_doubt(&self) {
        self.is_in_doubt.store(true, Ordering::Relaxed);
    }

    /// Whether the request has certainly written nothing.
    pub(crate) fn is_repeatable(&self) -> bool {
        !self.has_written() && !self.is_in_doubt.load(Ordering::Relaxed)
    }

    /// Whether the request has written nothing, and has read an object that the cluster has changed since. The replica
    /// has then caught up.
    pub(crate) async fn is_outdated(&self, storage: &Shared) -> Result<bool, Error> {
        let reads = std::mem::take(&mut *self.reads.lock());
        if reads.is_empty() || self.has_written() {
            return Ok(false);
        }
        storage.barrier().await?;
        for (key, revision) in reads {
            if storage.get_local(&key).await?.item.is_none_or(|item| item.revision != revision) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
