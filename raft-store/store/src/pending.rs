//! Proposals of this member that wait to be applied, and their results.

use parking_lot::Mutex;
use proto::etcdserverpb::{
    AlarmResponse, CompactionResponse, DeleteRangeResponse, LeaseGrantResponse, PutResponse,
    TxnResponse,
};
use std::{
    collections::HashMap,
    sync::atomic::{AtomicU64, Ordering},
};
use tokio::sync::oneshot;

use crate::Error;

/// Limit of proposals in flight per member; further ones fail with [`Error::TooManyRequests`].
const MAX_PENDING: usize = 10_000;

/// Result of applying a log entry.
#[derive(Debug)]
pub(crate) enum Applied {
    Put(PutResponse),
    DeleteRange(DeleteRangeResponse),
    Txn(TxnResponse),
    Compaction(CompactionResponse),
    LeaseGrant(LeaseGrantResponse),
    Alarm(AlarmResponse),
    /// The authentication of a user took effect at this log index and auth revision.
    Authenticated {
        index: u64,
        revision: u64,
    },
    /// The entry has no response of its own.
    Done,
}

/// Channel to the task that waits for a proposal's result.
pub(crate) type Waiter = oneshot::Sender<Result<Applied, Error>>;

/// Proposals of this member that wait for their results, by request id.
pub(crate) struct Pending {
    waiters: Mutex<HashMap<u64, Waiter>>,
    last_id: AtomicU64,
}

impl Pending {
    /// Ids start at a random number: the log may still hold entries from before a restart.
    pub(crate) fn new() -> Self {
        let last_id = AtomicU64::new(stdx::simulated::random() >> 1);
        Self { waiters: Mutex::default(), last_id }
    }

    /// Removes and returns the waiter for an id; `None` for entries of other members.
    pub(crate) fn take(&self, id: u64) -> Option<Waiter> {
        self.waiters.lock().remove(&id)
    }

    pub(crate) fn len(&self) -> usize {
        self.waiters.lock().len()
    }

    /// Fails all waiters, because a snapshot may have skipped their entries.
    pub(crate) fn fail_all(&self, error: &Error) {
        let waiters = std::mem::take(&mut *self.waiters.lock());
        for (_, waiter) in waiters {
            respond(waiter, Err(error.clone()));
        }
    }

    pub(crate) fn register(
        &self,
    ) -> Result<(u64, oneshot::Receiver<Result<Applied, Error>>), Error> {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let (waiter, result) = oneshot::channel();
        let mut waiters = self.waiters.lock();
        if waiters.len() >= MAX_PENDING {
            return Err(Error::TooManyRequests);
        }
        waiters.insert(id, waiter);
        Ok((id, result))
    }
}

/// Sends a result to its waiter, which may have been cancelled.
pub(crate) fn respond(waiter: Waiter, result: Result<Applied, Error>) {
    let _ = waiter.send(result);
}
