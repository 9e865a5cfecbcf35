//! Leases and the keys attached to them. Expiry isn't part of the replicated state: only the leader
//! has the timers (see [`crate::lease`]).

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use bytes::Bytes;

use super::{
    batch::Batch,
    disk::{self, Disk},
    schema::KeyKind,
};

/// A granted lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lease {
    /// Granted time to live in seconds.
    pub(crate) ttl: i64,
    /// Seconds that were left at the last checkpoint, if there was one since the last renewal.
    pub(crate) remaining: Option<i64>,
    pub(crate) keys: BTreeSet<Bytes>,
}

/// All leases, by id.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    all: BTreeMap<i64, Lease>,
}

impl Leases {
    /// Reads the leases without their keys, which come from the index.
    pub(crate) fn load(disk: &Disk) -> io::Result<Self> {
        let mut all = BTreeMap::new();
        for (key, value) in disk.all(KeyKind::Lease)? {
            let bad = || disk::invalid("invalid lease record");
            let id = i64::from_be_bytes(key[..].try_into().map_err(|_| bad())?);
            let (ttl, remaining) = value.split_first_chunk::<8>().ok_or_else(bad)?;
            let remaining = i64::from_be_bytes(remaining.try_into().map_err(|_| bad())?);
            let (ttl, remaining) = (i64::from_be_bytes(*ttl), checkpointed(remaining));
            all.insert(id, Lease { ttl, remaining, keys: BTreeSet::new() });
        }
        Ok(Self { all })
    }

    pub(crate) fn get(&self, id: i64) -> Option<&Lease> {
        self.all.get(&id)
    }

    pub(crate) fn ids(&self) -> Vec<i64> {
        self.all.keys().copied().collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (i64, &Lease)> {
        self.all.iter().map(|(id, lease)| (*id, lease))
    }

    pub(crate) fn contains(&self, id: i64) -> bool {
        self.all.contains_key(&id)
    }

    /// Adds the record of a lease to a batch; `remaining` is 0 without a checkpoint.
    pub(crate) fn put(batch: &mut Batch, id: i64, ttl: i64, remaining: i64) {
        let value = [ttl.to_be_bytes(), remaining.to_be_bytes()].concat();
        batch.put(KeyKind::Lease, &id.to_be_bytes(), &value);
    }

    pub(crate) fn grant(&mut self, batch: &mut Batch, id: i64, ttl: i64) {
        Self::put(batch, id, ttl, 0);
        self.all.insert(id, Lease { ttl, remaining: None, keys: BTreeSet::new() });
    }

    /// Records the seconds that a lease has left; 0 clears the record after a renewal.
    pub(crate) fn checkpoint(&mut self, batch: &mut Batch, id: i64, remaining: i64) {
        if let Some(lease) = self.all.get_mut(&id) {
            lease.remaining = checkpointed(remaining);
            Self::put(batch, id, lease.ttl, remaining);
        }
    }

    /// Removes a lease; the caller deletes its keys.
    pub(crate) fn remove(&mut self, batch: &mut Batch, id: i64) -> Option<Lease> {
        batch.delete(KeyKind::Lease, &id.to_be_bytes());
        self.all.remove(&id)
    }

    pub(crate) fn attach(&mut self, id: i64, key: Bytes) {
        if let Some(lease) = self.all.get_mut(&id) {
            lease.keys.insert(key);
        }
    }

    pub(crate) fn detach(&mut self, id: i64, key: &[u8]) {
        if let Some(lease) = self.all.get_mut(&id) {
            lease.keys.remove(key);
        }
    }
}

/// The remaining seconds of a record or log entry, where 0 means that there is no checkpoint.
fn checkpointed(remaining: i64) -> Option<i64> {
    (remaining > 0).then_some(remaining)
}
