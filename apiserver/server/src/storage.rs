//! Storage interface of the API server, in etcd's terms: ordered keys with revisions, paged ranges, watches, leases,
//! and one transaction per write.
//!
//! Implementations are the store inside this process ([`embedded`]) and etcd endpoints ([`etcd`]); the code above
//! doesn't distinguish them. [`encryption`] is in front of either.

pub mod embedded;
pub mod encryption;
pub mod etcd;
pub(crate) mod follow;
pub(crate) mod footprint;
pub(crate) mod keys;
pub mod memory;
pub mod offline;
pub(crate) mod pages;
mod reader;
mod shared_lease;

use async_trait::async_trait;
use bytes::Bytes;
use std::sync::Arc;

pub(crate) use self::reader::Reader;

/// Error of a storage request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The requested revision was compacted.
    #[error("required revision has been compacted")]
    Compacted,
    /// The requested revision is in the future.
    #[error("required revision is a future revision")]
    Future,
    /// The request exceeds the store's size limit.
    #[error("{0}")]
    TooLarge(String),
    /// Nothing was written: there is no leader, or a read timed out. Retrying may help.
    #[error("{0}")]
    Unavailable(String),
    /// The outcome of a write is unknown: it may have happened, or may still happen.
    #[error("{0}")]
    Timeout(String),
    /// Any other error.
    #[error("{0}")]
    Other(String),
}

/// Stored key with its value.
#[derive(Debug, Clone)]
pub struct Item {
    pub key: Bytes,
    /// JSON without `metadata.resourceVersion`.
    pub value: Bytes,
    /// Revision of the last change; the object's resourceVersion.
    pub revision: i64,
    /// Store lease that deletes the key when it expires; 0 is none.
    pub lease: i64,
}

impl Item {
    pub(crate) fn lease(&self) -> Option<i64> {
        (self.lease != 0).then_some(self.lease)
    }
}

/// Result of reading one key.
#[derive(Debug, Clone)]
pub struct Got {
    /// `None` if the key doesn't exist.
    pub item: Option<Item>,
    /// Revision of the store when the key was read.
    pub revision: i64,
}

/// Range request.
#[derive(Debug, Clone, Default)]
pub struct Range {
    /// First key.
    pub start: Bytes,
    /// First key after the range.
    pub end: Bytes,
    /// Maximum number of items; 0 is no limit.
    pub limit: usize,
    /// Revision to read at; 0 is the latest.
    pub revision: i64,
    /// Return the number of keys and no items.
    pub count_only: bool,
}

/// Response to a range request.
#[derive(Debug, Clone, Default)]
pub struct Page {
    /// Items in key order.
    pub items: Vec<Item>,
    /// Revision at which the range was read.
    pub revision: i64,
    /// Whether the limit has cut off further items.
    pub more: bool,
    /// Number of keys in the whole range.
    pub count: usize,
}

/// Condition of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Compare {
    /// The key's last change has this revision; 0 means that the key doesn't exist.
    Revision(Bytes, i64),
    /// The key has this value.
    Value(Bytes, Bytes),
}

impl Compare {
    /// The key doesn't exist.
    pub(crate) fn absent(key: Bytes) -> Self {
        Self::Revision(key, 0)
    }

    /// The key is as it was read: at the item's revision, or absent.
    pub(crate) fn unchanged(key: Bytes, read: Option<&Item>) -> Self {
        match read {
            Some(item) => Self::Revision(key, item.revision),
            None => Self::absent(key),
        }
    }

    /// Whether the condition holds for the current item of its key.
    pub(crate) fn holds(&self, current: Option<&Item>) -> bool {
        match self {
            Self::Revision(_, wanted) => current.map_or(0, |item| item.revision) == *wanted,
            Self::Value(_, wanted) => current.is_some_and(|item| item.value == *wanted),
        }
    }

    pub fn key(&self) -> &Bytes {
        match self {
            Self::Revision(key, _) | Self::Value(key, _) => key,
        }
    }
}

/// Atomic write.
#[derive(Debug, Clone, Default)]
pub struct Txn {
    /// Conditions, all of which must hold.
    pub compares: Vec<Compare>,
    /// Keys, values and store leases (0 is none) to write.
    pub puts: Vec<(Bytes, Bytes, i64)>,
    /// Keys to delete.
    pub deletes: Vec<Bytes>,
}

impl Txn {
    /// Adds a write of a key, which ends with the store lease if there is one.
    pub(crate) fn put(&mut self, key: Bytes, value: Bytes, lease: Option<i64>) {
        self.puts.push((key, value, lease.unwrap_or(0)));
    }
}

/// Result of a transaction.
#[derive(Debug, Clone)]
pub enum Outcome {
    /// Committed at this revision.
    Committed(i64),
    /// A condition failed; the items at the compared keys, in the order of the conditions.
    Failed(Vec<Option<Item>>),
}

/// Change of one key.
#[derive(Debug, Clone)]
pub struct Event {
    pub key: Bytes,
    pub revision: i64,
    /// New value; `None` for a deletion.
    pub value: Option<Bytes>,
    /// Previous value and its revision.
    pub previous: Option<(Bytes, i64)>,
}

/// Message of a watch.
#[derive(Debug, Clone)]
pub enum Batch {
    /// Events in order. All changes up to `revision` are then delivered.
    Events {
        /// Revision up to which the watch is complete.
        revision: i64,
        /// Empty in progress notifications.
        events: Vec<Event>,
    },
    /// The watch's start revision was compacted.
    Compacted,
}

/// Open watch; dropping it cancels it.
#[async_trait]
pub trait Watch: Send {
    /// Next message; `None` when the store shuts down. Cancel-safe.
    async fn next(&mut self) -> Option<Batch>;

    /// Revision up to which [`next`](Self::next) has delivered all changes, if known.
    fn progress(&self) -> Option<i64> {
        None
    }
}

/// Key-value store with etcd's semantics.
#[async_trait]
pub trait Storage: Send + Sync + 'static {
    /// Establishes a linearization point: later reads see everything committed before this call. Returns the revision
    /// reached.
    async fn barrier(&self) -> Result<i64, Error>;
    /// Latest revision that reads of this replica see.
    fn revision(&self) -> i64;
    /// A number that changes when a key with this prefix changes on this replica; `None` if the storage
    /// can't tell. For a few prefixes only: each is watched from its first call on.
    fn last_change(&self, _prefix: &Bytes) -> Option<i64> {
        None
    }
    /// Reads a key from this replica, which may lag behind the leader.
    async fn get_local(&self, key: &Bytes) -> Result<Got, Error>;
    /// Reads a key linearizably.
    async fn get_latest(&self, key: &Bytes) -> Result<Got, Error> {
        self.barrier().await?;
        self.get_local(key).await
    }
    /// Reads a key that is expected to exist: from this replica at first, linearizably if it is missing there. A client
    /// may have created it through another replica just before.
    async fn get_expected(&self, key: &Bytes) -> Result<Option<Item>, Error> {
        self.get_for_update(key, false).await
    }
    /// Reads a key that a transaction is going to compare: from this replica at first, linearizably when the key is
    /// missing or a previous attempt had a conflict (`retry`).
    async fn get_for_update(&self, key: &Bytes, retry: bool) -> Result<Option<Item>, Error> {
        if !retry && let Some(item) = self.get_local(key).await?.item {
            return Ok(Some(item));
        }
        Ok(self.get_latest(key).await?.item)
    }
    /// Reads a range.
    async fn range(&self, range: Range) -> Result<Page, Error>;
    /// Reads a range, and need not count the keys beyond its limit.
    async fn scan(&self, range: Range) -> Result<Page, Error> {
        self.range(range).await
    }
    /// Reads those of some keys that exist at a revision.
    async fn get_many(&self, keys: &[Bytes], revision: i64) -> Result<Vec<Item>, Error> {
        let mut items = Vec::with_capacity(keys.len());
        for key in keys {
            let range =
                Range { start: key.clone(), end: keys::after(key), revision, ..Range::default() };
            items.extend(self.scan(range).await?.items);
        }
        Ok(items)
    }
    /// Commits a transaction if its conditions hold.
    async fn txn(&self, txn: Txn) -> Result<Outcome, Error>;
    /// Watches the keys `start..end` from a revision on, inclusively.
    async fn watch(&self, start: Bytes, end: Bytes, from: i64) -> Result<Box<dyn Watch>, Error>;
    /// Grants a lease with this TTL. Its keys expire a little later.
    async fn lease(&self, seconds: i64) -> Result<i64, Error>;
    /// Renews a lease; fails if it has expired.
    async fn lease_keep_alive(&self, id: i64) -> Result<(), Error>;
    /// Revokes a lease and deletes its keys; succeeds if it has already expired.
    async fn lease_revoke(&self, id: i64) -> Result<(), Error>;
    /// Whether this replica's member is the store's leader.
    fn leading(&self) -> tokio::sync::watch::Receiver<bool>;
    /// Key under which the store has the value of a key.
    fn stored_key(&self, key: &Bytes) -> Bytes {
        key.clone()
    }
    /// Whether a value is encrypted in another way than it would be now, so that it must be written again.
    async fn is_stale(&self, _key: &Bytes) -> Result<bool, Error> {
        Ok(false)
    }
    /// Id of this replica's store member; 0 with an external store.
    fn member(&self) -> u64;
    /// Whether another member's process exists, however slow it is, if the store can tell.
    async fn is_listening(&self, _member: u64) -> bool {
        false
    }
    /// Describes known damage to the data of this replica's store member.
    fn damage(&self) -> Option<String> {
        None
    }
    /// Members whose process is proven dead, if the store detects that.
    fn peer_down(&self) -> Option<tokio::sync::broadcast::Receiver<u64>> {
        None
    }
}

pub type Shared = Arc<dyn Storage>;
