//! This member's Raft replica as its other components see it: openraft's handle, and what openraft
//! reports about leadership, membership and applied entries.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use stdx::Shutdown;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout, timeout_at},
};

use crate::{
    Error,
    adapter::Raft,
    leadership::{Leader, Leadership},
    types::{LogId, Membership},
};

/// Delay before a leader that rejected a request gets it again, unless leadership changes earlier.
const RETRY_DELAY: Duration = Duration::from_millis(5);
/// Entries that a follower's log may be behind the leader's and still count as in sync.
const MAX_LAG_IN_SYNC: u64 = 1000;

/// The local replica.
pub(crate) struct Replica {
    pub(crate) id: u64,
    pub(crate) raft: Raft,
    /// Triggered when this member ends.
    pub(crate) stop: Shutdown,
    leadership: watch::Receiver<Leadership>,
    applied: watch::Receiver<Option<LogId>>,
}

impl Replica {
    pub(crate) fn new(
        id: u64,
        raft: Raft,
        stop: Shutdown,
        leadership: watch::Receiver<Leadership>,
        applied: watch::Receiver<Option<LogId>>,
    ) -> Self {
        Self { id, raft, stop, leadership, applied }
    }

    pub(crate) fn leadership(&self) -> Leadership {
        *self.leadership.borrow()
    }

    pub(crate) fn watch_leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.leadership().leader == Some(self.id)
    }

    /// Last entry that the state machine has applied.
    pub(crate) fn applied(&self) -> Option<LogId> {
        *self.applied.borrow()
    }

    pub(crate) fn watch_applied(&self) -> watch::Receiver<Option<LogId>> {
        self.applied.clone()
    }

    /// The newest membership in the log, committed or not.
    pub(crate) fn membership(&self) -> Membership {
        self.raft.metrics().borrow_watched().membership_config.membership().clone()
    }

    pub(crate) fn voters(&self) -> Vec<u64> {
        self.membership().voter_ids().collect()
    }

    /// Whether a follower's log is about as long as this leader's.
    pub(crate) fn is_in_sync(&self, follower: u64) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched =
            metrics.replication.as_ref().and_then(|all| all.get(&follower).copied().flatten());
        let last = metrics.last_log_index.unwrap_or(0);
        matched.is_some_and(|log| log.index + MAX_LAG_IN_SYNC >= last)
    }

    /// Sends something to the leader, through elections.
    ///
    /// Runs `attempt` with the current leader. After [`Error::NotLeader`], which must mean that the
    /// attempt had no effect, runs it again, until the deadline.
    pub(crate) async fn with_leader<T, F>(
        &self,
        deadline: Instant,
        attempt: impl Fn(Leader) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        loop {
            let leader = self.wait_for_leader(deadline).await?;
            match timeout_at(deadline, attempt(leader)).await {
                Ok(Err(Error::NotLeader)) => self.wait_to_retry(leader).await,
                Ok(outcome) => return outcome,
                Err(_) => return Err(Error::Timeout),
            }
        }
    }

    async fn wait_for_leader(&self, deadline: Instant) -> Result<Leader, Error> {
        // A stopped core reports its last leader for ever.
        if self.stop.is_triggered() {
            return Err(Error::Stopped);
        }
        let mut leadership = self.leadership.clone();
        let known = async {
            let known = leadership.wait_for(|now| now.leader.is_some()).await;
            known.ok().and_then(|now| now.known_leader())
        };
        match timeout_at(deadline, known).await {
            Ok(Some(leader)) => Ok(leader),
            Ok(None) => Err(Error::Stopped),
            Err(_) => Err(Error::NoLeader),
        }
    }

    /// Waits for [`RETRY_DELAY`], or until leadership changes.
    async fn wait_to_retry(&self, rejected_by: Leader) {
        let mut leadership = self.leadership.clone();
        let changed = leadership.wait_for(|now| now.known_leader() != Some(rejected_by));
        let has_stopped = matches!(timeout(RETRY_DELAY, changed).await, Ok(Err(_)));
        if has_stopped {
            // Leadership cannot change any more: never retry without a delay.
            sleep(RETRY_DELAY).await;
        }
    }
}
