//! Log compaction: drops the beginning of the log once the state that it led to is durable here.
//!
//! Some entries are kept for members that lag a little; without them those would need a snapshot.
//!
//! openraft does not decide this itself: it would drop entries that the state machine has applied
//! but not yet made durable.

use std::{sync::Arc, time::Duration};

use openraft::{RaftMetrics, async_runtime::watch::WatchReceiver, metrics::WaitError};
use tokio::{
    sync::Mutex,
    time::{sleep, timeout},
};

use crate::{
    Error,
    replica::Replica,
    types::{self, TypeConfig},
};

/// Time for one compaction, and delay after one that failed.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for openraft to act on a request, before it is repeated.
const STEP_TIMEOUT: Duration = Duration::from_millis(500);
/// Minimum time between checks of the applied position: entries come by the thousand a second.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Compacts the log.
pub(crate) struct LogCompactor {
    replica: Arc<Replica>,
    /// Entries kept behind the durable state.
    keep_entries: u64,
    /// Held during a compaction.
    compacting: Mutex<()>,
}

impl LogCompactor {
    pub(crate) fn new(replica: Arc<Replica>, keep_entries: u64) -> Self {
        Self { replica, keep_entries, compacting: Mutex::default() }
    }

    /// Compacts whenever the log has grown to one and a half times the entries to keep, until the
    /// member ends.
    pub(crate) async fn run(self: Arc<Self>) {
        let stop = &self.replica.stop;
        let mut failures = stdx::FailureLog::new("log compaction");
        while stop.guard(self.wait_until_due()).await == Some(true) {
            let compact = async {
                let outcome = self.compact().await;
                failures.record(&outcome);
                if outcome.is_err() {
                    sleep(COMPACTION_TIMEOUT).await;
                }
            };
            if stop.guard(compact).await.is_none() {
                return;
            }
        }
    }

    /// Returns false when openraft has stopped.
    async fn wait_until_due(&self) -> bool {
        let metrics = self.replica.raft.metrics();
        let purged = types::index(metrics.borrow_watched().purged.as_ref());
        let due = purged + self.keep_entries + (self.keep_entries / 2).max(1);
        let mut applied = self.replica.watch_applied();
        while types::index(applied.borrow_and_update().as_ref()) < due {
            if applied.changed().await.is_err() {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }

    /// Makes the state durable, then purges the entries that it covers, except those to keep.
    ///
    /// openraft ignores a request for a snapshot while it builds one, and postpones purging entries
    /// that are being sent to a follower. So each request is repeated until the metrics show its
    /// effect.
    pub(crate) async fn compact(&self) -> Result<(), Error> {
        let steps = async {
            let _guard = self.compacting.lock().await;
            let target = types::index(self.replica.applied().as_ref());
            let Some(purge_to) = target.checked_sub(self.keep_entries) else { return Ok(()) };
            let raft = &self.replica.raft;
            loop {
                raft.trigger().snapshot().await.map_err(|_| Error::Stopped)?;
                if self.becomes(|m| types::index(m.snapshot.as_ref()) >= target).await? {
                    break;
                }
            }
            let mut is_purged = purge_to == 0;
            while !is_purged {
                raft.trigger().purge_log(purge_to).await.map_err(|_| Error::Stopped)?;
                is_purged = self.becomes(|m| types::index(m.purged.as_ref()) >= purge_to).await?;
            }
            tracing::debug!(purged = purge_to, "log compacted");
            Ok(())
        };
        timeout(COMPACTION_TIMEOUT, steps).await.unwrap_or(Err(Error::Timeout))
    }

    /// Whether a condition becomes true within [`STEP_TIMEOUT`].
    async fn becomes(
        &self,
        condition: impl Fn(&RaftMetrics<TypeConfig>) -> bool + Send,
    ) -> Result<bool, Error> {
        let wait = self.replica.raft.wait(Some(STEP_TIMEOUT));
        match wait.metrics(condition, "log compaction").await {
            Ok(_) => Ok(true),
            Err(WaitError::Timeout(..)) => Ok(false),
            Err(WaitError::ShuttingDown) => Err(Error::Stopped),
        }
    }
}
