//! Linearizable reads: Raft's ReadIndex, then waiting until this member has applied that index.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::{Error, metrics};

/// Makes the local state current enough for a linearizable read.
pub(crate) struct ReadBarrier {
    consensus: consensus::Handle,
    /// ReadIndex rounds that failed.
    failures: AtomicU64,
}

impl ReadBarrier {
    pub(crate) fn new(consensus: consensus::Handle) -> Self {
        Self { consensus, failures: AtomicU64::new(0) }
    }

    /// ReadIndex rounds that failed since the start of the process.
    pub(crate) fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// Waits until this member has applied every entry that was committed before the call.
    pub(crate) async fn wait(&self) -> Result<(), Error> {
        let index = self.consensus.read_index().await;
        let index = index.inspect_err(|_| metrics::increment(&self.failures))?;
        if self.consensus.applied() >= index {
            return Ok(());
        }
        let applied = self.consensus.wait_applied(index);
        match tokio::time::timeout(consensus::PROPOSE_TIMEOUT, applied).await {
            Ok(applied) => Ok(applied?),
            Err(_) => Err(Error::TimeoutApplied),
        }
    }
}
