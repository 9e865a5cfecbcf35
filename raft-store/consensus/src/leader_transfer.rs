//! Transfer of leadership to a chosen member.

use std::{sync::Arc, time::Duration};

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, timeout};

use crate::{Error, disk_space::DiskSpace, peers::Peers, replica::Replica};

/// Time for a transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between requests to the same successor.
const TRANSFER_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Transfers leadership away from this member.
pub(crate) struct LeaderTransfers {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    disk_space: Arc<DiskSpace>,
}

impl LeaderTransfers {
    pub(crate) fn new(
        replica: Arc<Replica>,
        peers: Arc<Peers>,
        disk_space: Arc<DiskSpace>,
    ) -> Self {
        Self { replica, peers, disk_space }
    }

    /// Transfers leadership to a voter, and waits until it leads.
    pub(crate) async fn transfer_to(&self, successor: u64) -> Result<(), Error> {
        if !self.replica.voters().contains(&successor) {
            return Err(Error::Membership("bad leader transferee".to_owned()));
        }
        if successor == self.replica.id {
            return Ok(());
        }
        // A follower that lacks this leader's last entry ignores the request, so it is repeated.
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        let mut leadership = self.replica.watch_leadership();
        loop {
            // A leader accepts no proposals once a transfer has begun, even if nobody takes over.
            if self.peers.is_connected(successor)
                && self.replica.raft.trigger().transfer_leader(successor).await.is_err()
            {
                return Err(Error::Stopped);
            }
            let done = leadership.wait_for(|now| now.leader == Some(successor));
            match timeout(TRANSFER_RETRY_DELAY, done).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(_)) => return Err(Error::Stopped),
                Err(_) if Instant::now() >= deadline => return Err(Error::Timeout),
                Err(_) => tracing::debug!("leadership not transferred yet, repeating the request"),
            }
        }
    }

    /// Transfers leadership, if this member has it, to the best successor. Waits until that one's
    /// first entry is applied here, which settles all earlier [proposals](crate::proposals).
    pub(crate) async fn hand_over(&self) {
        let term = self.replica.leadership().term;
        let Some(successor) = self.successor() else { return };
        if let Err(error) = self.transfer_to(successor).await {
            tracing::warn!(error = stdx::chain(&error), "leadership not transferred");
            return;
        }
        let mut applied = self.replica.watch_applied();
        let settled = applied.wait_for(|last| last.is_some_and(|log| log.leader_id.term > term));
        if !matches!(timeout(TRANSFER_TIMEOUT, settled).await, Ok(Ok(_))) {
            tracing::debug!("new leader's first entry not applied in time");
        }
    }

    /// The connected follower with the longest log; one with enough disk space, if there is any.
    fn successor(&self) -> Option<u64> {
        let metrics = self.replica.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.current_leader != Some(self.replica.id) {
            return None;
        }
        let voters = metrics.membership_config.membership().voter_ids();
        let replication = metrics.replication.as_ref()?;
        voters.filter(|id| *id != self.replica.id && self.peers.is_connected(*id)).max_by_key(
            |id| (self.disk_space.is_sufficient(*id), replication.get(id).copied().flatten()),
        )
    }
}
