//! Snapshots that the leader sends to this member. A snapshot whose stream has broken is kept, so
//! that the leader can continue it on another stream.

use std::{
    io,
    num::NonZeroU64,
    path::PathBuf,
    sync::atomic::{AtomicU64, Ordering},
};

use parking_lot::Mutex;
use stdx::FailureLog;

use crate::snapshot::{Progress, Receiver, blocking};

/// Receives snapshots into a directory.
pub(crate) struct IncomingSnapshots {
    dir: PathBuf,
    received: AtomicU64,
    /// The last snapshot whose stream has broken.
    partial: Mutex<Option<Partial>>,
    pub(crate) verifications: Mutex<FailureLog>,
}

struct Partial {
    id: NonZeroU64,
    receiver: Receiver,
}

impl IncomingSnapshots {
    pub(crate) fn new(dir: PathBuf) -> Self {
        let verifications = Mutex::new(FailureLog::new("verification of the leader's snapshot"));
        Self { dir, verifications, received: AtomicU64::new(0), partial: Mutex::new(None) }
    }

    /// Continues a snapshot that was [kept](Self::keep), or begins a new one. Without an id it
    /// cannot be continued.
    pub(crate) async fn receive(&self, id: Option<NonZeroU64>) -> io::Result<Receiver> {
        let partial = self.partial.lock().take_if(|partial| Some(partial.id) == id);
        if let Some(partial) = partial {
            return Ok(partial.receiver);
        }
        let number = self.received.fetch_add(1, Ordering::Relaxed);
        let dir = self.dir.join(format!("in-{number}"));
        blocking(move || Receiver::create(dir)).await
    }

    /// Keeps a snapshot whose stream has broken.
    pub(crate) fn keep(&self, id: Option<NonZeroU64>, receiver: Receiver) {
        if let Some(id) = id {
            *self.partial.lock() = Some(Partial { id, receiver });
        }
    }

    /// Progress of a snapshot that was [kept](Self::keep).
    pub(crate) fn progress(&self, id: Option<NonZeroU64>) -> Progress {
        let partial = self.partial.lock();
        let partial = partial.as_ref().filter(|partial| Some(partial.id) == id);
        partial.map_or(Progress::default(), |partial| partial.receiver.progress())
    }
}
