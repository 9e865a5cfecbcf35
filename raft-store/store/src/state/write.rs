//! Changes of the state, collected over a group of log entries: visible to later entries of the
//! group at once, and to readers when the group is committed.

use std::{
    io, mem,
    ops::ControlFlow,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use prost::Message as _;
use proto::{
    etcdserverpb::{
        DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, ResponseHeader,
    },
    mvccpb::KeyValue,
};

use super::{
    KeyRange, LATEST, Rev, State,
    batch::Batch,
    compaction::{Compaction, Previous},
    disk,
    index::{Found, Version},
    read::header,
    schema::{APPLIED, COMPACTED, KeyKind, REVISION},
    view::View,
};
use crate::{
    Error,
    watch::{EventBatch, WatchEvent},
};

/// Reason why a change was not applied.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The request is invalid, on every member alike: the entry has no effect.
    Rejected(Error),
    /// This member's disk failed, or its data contradicts itself: the member must stop.
    Disk(io::Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Rejected(error)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Disk(error)
    }
}

/// Write access to the state, for the apply loop only.
pub(crate) struct Writer<'a> {
    pub(crate) state: &'a State,
    pub(crate) batch: Batch,
    /// The newest finished revision.
    revision: i64,
    compacted: Option<i64>,
    /// The last compaction of this group of entries.
    compaction: Option<Compaction>,
    /// Events of the current transaction.
    events: Vec<WatchEvent>,
    /// Events of finished revisions that are not committed yet.
    finished: Vec<Arc<EventBatch>>,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(state: &'a State) -> Self {
        Self {
            state,
            batch: Batch::default(),
            revision: state.revision(),
            compacted: state.compacted(),
            compaction: None,
            events: Vec::new(),
            finished: Vec::new(),
        }
    }

    /// The newest revision, without the current transaction.
    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// Revision of the last compaction, `None` before the first.
    pub(crate) fn compacted(&self) -> Option<i64> {
        self.compacted
    }

    /// The last compaction among the entries applied so far.
    pub(crate) fn compaction(&self) -> Option<Compaction> {
        self.compaction
    }

    /// Finished revisions of this group.
    pub(crate) fn finished(&self) -> &[Arc<EventBatch>] {
        &self.finished
    }

    /// The revision that a read within the current transaction reports.
    pub(crate) fn current(&self) -> i64 {
        self.revision + i64::from(!self.events.is_empty())
    }

    /// The state with all changes so far.
    pub(crate) fn view(&self) -> View<'_> {
        self.view_at(LATEST)
    }

    /// The state at a revision. Changes of the current transaction are visible at [`LATEST`] only.
    pub(crate) fn view_at(&self, at: i64) -> View<'_> {
        View { state: self.state, at, unwritten: &self.finished }
    }

    fn value(&self, found: &Found) -> io::Result<Arc<KeyValue>> {
        self.view().value(found)
    }

    /// Rejects a put that can't be applied, before any part of its transaction is.
    pub(crate) fn check_put(&self, request: &PutRequest) -> Result<(), Error> {
        if request.lease != 0 && !self.state.leases.read().contains(request.lease) {
            return Err(Error::LeaseNotFound);
        }
        let keeps = request.ignore_value || request.ignore_lease;
        if keeps && self.view().get(&request.key).is_none() {
            return Err(Error::KeyNotFound);
        }
        Ok(())
    }

    pub(crate) fn put(&mut self, request: PutRequest) -> Result<PutResponse, Failure> {
        self.check_put(&request)?;
        let guard = crossbeam_epoch::pin();
        let slot = self.state.index.slot(&request.key, &guard);
        let newest = slot.newest();
        let found = newest.as_ref().and_then(|(.., found)| found.as_ref());
        let old = found.map(|found| self.value(found)).transpose()?;
        let lease = match &old {
            Some(old) if request.ignore_lease => old.lease,
            _ => request.lease,
        };
        let value = match &old {
            Some(old) if request.ignore_value => old.value.clone(),
            _ => request.value,
        };
        let rev = self.next_rev(newest.as_ref().map(|(_, version, _)| version.rev))?;
        let kv = KeyValue {
            key: newest.map_or_else(|| Bytes::copy_from_slice(&request.key), |(key, ..)| key),
            create_revision: old.as_ref().map_or(rev.main, |old| old.create_revision),
            mod_revision: rev.main,
            version: old.as_ref().map_or(1, |old| old.version + 1),
            value,
            lease,
        };
        let version = Version::of(rev, &kv);
        let encoded = Bytes::from(kv.encode_to_vec());
        self.batch.put_version(rev, false, encoded.clone());
        // The cached value must not keep the whole log message alive.
        let stored = disk::decode(encoded)?;
        let kv = Arc::new(KeyValue { key: kv.key, ..stored });
        slot.add(&kv.key, version, kv.clone());
        self.move_lease(&kv.key, old.as_ref().map_or(0, |old| old.lease), lease);
        let prev_kv = old.as_ref().filter(|_| request.prev_kv).map(|old| KeyValue::clone(old));
        self.events.push(WatchEvent { kv, prev: old, deleted: false });
        Ok(PutResponse { header: Some(header(rev.main)), prev_kv })
    }

    pub(crate) fn delete_range(
        &mut self,
        request: &DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Failure> {
        let range = KeyRange::new(&request.key, &request.range_end);
        let mut keys = Vec::new();
        self.state.index.visit(range, LATEST, |key, _| {
            keys.push(key.clone());
            ControlFlow::Continue(())
        });
        let mut response = DeleteRangeResponse::default();
        for key in keys {
            let Some(old) = self.delete(key)? else { continue };
            response.deleted += 1;
            if request.prev_kv {
                response.prev_kvs.push(KeyValue::clone(&old));
            }
        }
        response.header = Some(header(self.current()));
        Ok(response)
    }

    /// Deletes one key; returns its previous value if it existed.
    pub(crate) fn delete(&mut self, key: Bytes) -> Result<Option<Arc<KeyValue>>, Failure> {
        let Some(found) = self.view().get(&key) else { return Ok(None) };
        let old = self.value(&found)?;
        let rev = self.next_rev(Some(found.rev))?;
        let tombstone = KeyValue { key: key.clone(), ..KeyValue::default() };
        self.batch.put_version(rev, true, tombstone.encode_to_vec().into());
        self.state.index.add(&key, Version::tombstone(rev), None);
        self.move_lease(&key, old.lease, 0);
        let kv = Arc::new(KeyValue { mod_revision: rev.main, ..tombstone });
        self.events.push(WatchEvent { kv, prev: Some(old.clone()), deleted: true });
        Ok(Some(old))
    }

    fn move_lease(&self, key: &Bytes, from: i64, to: i64) {
        if from == to {
            return;
        }
        let mut leases = self.state.leases.write();
        if from != 0 {
            leases.detach(from, key);
        }
        if to != 0 {
            leases.attach(to, key.clone());
        }
    }

    /// Identifier of the next version of a key. Fails unless it is above that of the key's newest
    /// version: a member on which revisions don't rise must stop.
    fn next_rev(&self, newest: Option<Rev>) -> io::Result<Rev> {
        let sub = u32::try_from(self.events.len()).map_err(io::Error::other)?;
        let rev = Rev { main: self.revision + 1, sub };
        if newest >= Some(rev) {
            return Err(disk::invalid(&format!(
                "revision {rev:?} does not follow the newest version, {newest:?}"
            )));
        }
        Ok(rev)
    }

    /// Compacts history before a revision: at once for readers, [later](super::compaction) on disk.
    pub(crate) fn compact(&mut self, revision: i64) -> Result<ResponseHeader, Error> {
        if Some(revision) <= self.compacted {
            return Err(Error::Compacted);
        }
        if revision > self.revision {
            return Err(Error::FutureRevision);
        }
        let previous = Previous::Known(self.compacted.replace(revision));
        self.compaction = Some(Compaction { revision, previous });
        self.batch.put_number(COMPACTED, revision);
        Ok(header(self.revision))
    }

    /// Ends the current transaction; it gets a revision if it changed anything.
    pub(crate) fn finish(&mut self) {
        if self.events.is_empty() {
            return;
        }
        self.revision += 1;
        let events = mem::take(&mut self.events);
        self.finished.push(Arc::new(EventBatch::new(self.revision, events)));
    }

    /// Writes the group with the applied position of consensus, publishes it to readers, and
    /// returns its events.
    pub(crate) fn commit(mut self, applied: &[u8]) -> io::Result<Vec<Arc<EventBatch>>> {
        self.batch.put(KeyKind::Meta, APPLIED.as_bytes(), applied);
        if !self.finished.is_empty() {
            self.batch.put_number(REVISION, self.revision);
        }
        self.state.disk.append(self.batch)?;
        self.state.revision.store(self.revision, Ordering::Release);
        self.state.compacted.raise(self.compacted);
        let mut values = self.state.value_cache.lock();
        for event in self.finished.iter().flat_map(|batch| &batch.events) {
            values.record(event);
        }
        values.evict(&self.state.index);
        Ok(self.finished)
    }
}
