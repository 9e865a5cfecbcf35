//! The replicated state: equal on all members at the same log index.
//!
//! Only the apply loop writes it, through a [`Writer`](write::Writer). Readers never wait for the
//! writer: versions are immutable, so a read at a published revision always returns the same, until
//! that revision is compacted.

pub(crate) mod alarms;
pub(crate) mod batch;
pub(crate) mod compaction;
pub(crate) mod compare;
mod deferred_writes;
pub(crate) mod digest;
pub(crate) mod directory;
pub(crate) mod disk;
pub(crate) mod index;
pub(crate) mod leases;
pub(crate) mod read;
pub(crate) mod schema;
pub(crate) mod txn;
pub(crate) mod value_cache;
pub(crate) mod view;
pub(crate) mod write;

#[cfg(test)]
pub(crate) mod tests;

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use consensus::Reserve;
use parking_lot::{Mutex, RwLock};
use prost::Message as _;
use proto::{
    etcdserverpb::{ResponseOp, TxnResponse, response_op::Response},
    membershippb::Attributes,
};

use crate::{auth::Auth, compaction_hashes::CompactionHashes};
use alarms::Alarms;
use digest::Digest;
use disk::Disk;
use index::{Index, Version};
pub(crate) use index::{KeyRange, LATEST, Rev};
use leases::Leases;
use schema::{COMPACTED, COMPACTED_ON_DISK, KeyKind, REVISION};
use value_cache::ValueCache;

/// Counters for metrics, since the start of the process.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) ranges: AtomicU64,
    /// Transactions of more than one operation.
    pub(crate) txns: AtomicU64,
    /// Versions that compactions have removed.
    pub(crate) compacted_versions: AtomicU64,
    /// Unix time of the last compaction on this disk, as etcd's metric has it: 0 before the first.
    pub(crate) compacted_at: AtomicU64,
}

impl Counts {
    pub(crate) fn record_txn(&self, response: &TxnResponse) {
        if operations(response) > 1 {
            self.txns.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Number of executed operations, with those of nested transactions.
fn operations(response: &TxnResponse) -> usize {
    let count = |operation: &ResponseOp| match &operation.response {
        Some(Response::ResponseTxn(nested)) => operations(nested),
        _ => 1,
    };
    response.responses.iter().map(count).sum()
}

/// An optional revision that readers load while the apply loop stores it.
struct AtomicRevision(AtomicI64);

impl AtomicRevision {
    /// Stands for `None`: no revision is negative.
    const NONE: i64 = -1;

    fn new(revision: Option<i64>) -> Self {
        Self(AtomicI64::new(revision.unwrap_or(Self::NONE)))
    }

    fn load(&self) -> Option<i64> {
        let revision = self.0.load(Ordering::Acquire);
        (revision != Self::NONE).then_some(revision)
    }

    /// Stores a revision unless a later one is there.
    fn raise(&self, revision: Option<i64>) {
        self.0.fetch_max(revision.unwrap_or(Self::NONE), Ordering::AcqRel);
    }
}

/// The current state and its history back to the compacted revision.
pub(crate) struct State {
    pub(crate) disk: Disk,
    pub(crate) index: Index,
    /// The newest revision that readers see.
    revision: AtomicI64,
    compacted: AtomicRevision,
    compacted_on_disk: AtomicRevision,
    pub(crate) leases: RwLock<Leases>,
    pub(crate) alarms: RwLock<Alarms>,
    /// Users and roles.
    pub(crate) auth: RwLock<Auth>,
    /// Names and client URLs that members have published, by member id.
    pub(crate) members: RwLock<BTreeMap<u64, Attributes>>,
    pub(crate) digest: Mutex<Digest>,
    pub(crate) value_cache: Mutex<ValueCache>,
    pub(crate) counts: Counts,
    pub(crate) hashes: CompactionHashes,
}

impl State {
    /// Opens the state below `root`, or creates an empty one.
    pub(crate) fn open(root: &Path, cache_bytes: usize, reserve: &Reserve) -> io::Result<Self> {
        Self::load(Disk::open(root, reserve)?, cache_bytes)
    }

    /// Reads into memory what is kept there: the index, leases, alarms, users and members.
    pub(crate) fn load(disk: Disk, cache_bytes: usize) -> io::Result<Self> {
        let revision = disk.number(REVISION)?.unwrap_or(1);
        let compacted = disk.number(COMPACTED)?;
        let compacted_on_disk = disk.number(COMPACTED_ON_DISK)?;
        let index = Index::default();
        disk.visit(0, |rev, deleted, _, value| {
            let kv = disk::decode(bytes::Bytes::copy_from_slice(value))?;
            let version = if deleted { Version::tombstone(rev) } else { Version::of(rev, &kv) };
            index.load(&kv.key, version);
            Ok(true)
        })?;
        let mut leases = Leases::load(&disk)?;
        index.visit_newest(|key, version| {
            if let Some(lease) = version.live.and_then(|live| live.lease) {
                leases.attach(lease.get(), key.clone());
            }
        });
        let alarms = Alarms::load(&disk)?;
        let auth = Auth::load(&disk)?;
        let members = members(&disk)?;
        let digest = Mutex::new(Digest::load(&disk)?);
        Ok(Self {
            disk,
            index,
            digest,
            revision: AtomicI64::new(revision),
            compacted: AtomicRevision::new(compacted),
            compacted_on_disk: AtomicRevision::new(compacted_on_disk),
            leases: RwLock::new(leases),
            alarms: RwLock::new(alarms),
            auth: RwLock::new(auth),
            members: RwLock::new(members),
            value_cache: Mutex::new(ValueCache::new(cache_bytes)),
            counts: Counts::default(),
            hashes: CompactionHashes::default(),
        })
    }

    /// The newest revision.
    pub(crate) fn revision(&self) -> i64 {
        self.revision.load(Ordering::Acquire)
    }

    /// Makes this state diverge from the other members'.
    #[cfg(test)]
    pub(crate) fn skip_revision(&self) {
        self.revision.fetch_add(1, Ordering::AcqRel);
    }

    /// Revision of the last compaction, `None` before the first. Below it, only the newest version
    /// of each key is kept.
    pub(crate) fn compacted(&self) -> Option<i64> {
        self.compacted.load()
    }

    /// Whether a compaction has removed the history at a revision, so that it can't be read.
    pub(crate) fn is_compacted(&self, revision: i64) -> bool {
        Some(revision) < self.compacted()
    }

    /// Revision of the last compaction that is finished on disk.
    pub(crate) fn compacted_on_disk(&self) -> Option<i64> {
        self.compacted_on_disk.load()
    }
}

/// Reads the names and client URLs that members have published, by member id.
pub(crate) fn members(disk: &Disk) -> io::Result<BTreeMap<u64, Attributes>> {
    let mut members = BTreeMap::new();
    for (key, value) in disk.all(KeyKind::Member)? {
        let Ok(id) = <[u8; 8]>::try_from(&key[..]) else {
            return Err(disk::invalid("member attributes with an invalid key"));
        };
        let attributes = Attributes::decode(&value[..]).map_err(io::Error::other)?;
        members.insert(u64::from_be_bytes(id), attributes);
    }
    Ok(members)
}

/// The state in use; installing a snapshot replaces it as a whole.
pub(crate) struct CurrentState {
    state: ArcSwap<State>,
}

impl CurrentState {
    pub(crate) fn new(state: State) -> Self {
        Self { state: ArcSwap::from_pointee(state) }
    }

    /// Shares a state with a test fixture.
    #[cfg(test)]
    pub(crate) fn shared(state: Arc<State>) -> Self {
        Self { state: ArcSwap::from(state) }
    }

    pub(crate) fn load(&self) -> Arc<State> {
        self.state.load_full()
    }

    pub(crate) fn replace(&self, state: State) {
        self.state.store(Arc::new(state));
    }
}
