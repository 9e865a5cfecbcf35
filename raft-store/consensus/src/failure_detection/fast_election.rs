//! Elections that do not wait for the election timeout, see the [module above](super).

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::future::join_all;
use openraft::{Instant as _, async_runtime::watch::WatchReceiver, raft::TransferLeaderRequest};
use proto::peer as pb;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    disk_space::DiskSpace,
    peers::Peers,
    replica::Replica,
    types::{LogId, Vote},
    wire,
};

// The times between members hold for one network segment. Round trips are added where they are used.

/// Time for the survivors to say whether they have lost the leader, too.
const QUERY_TIMEOUT: Duration = Duration::from_millis(50);
/// Delay before they are asked again: they may notice a little later.
const QUERY_INTERVAL: Duration = Duration::from_millis(3);
/// Additional delay of a candidate for each better one.
const CANDIDATE_STAGGER: Duration = Duration::from_millis(25);
/// Time for a campaign, before the next one begins.
const CAMPAIGN_TIMEOUT: Duration = Duration::from_millis(60);
/// Campaigns against one leader. After them the ordinary election timeout applies.
const MAX_CAMPAIGNS: u32 = 4;
/// Time after the start of a member in which it may hasten the first election.
const FIRST_ELECTION_WINDOW: Duration = Duration::from_secs(5);
/// Additional delay at the first election for each connected voter with a smaller id.
const FIRST_ELECTION_STAGGER: Duration = Duration::from_millis(40);
/// Time for a candidate that has this member's vote to win the first election.
const SUPPORT_TIMEOUT: Duration = Duration::from_millis(300);

/// Starts elections.
pub(crate) struct FastElections {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    disk_space: Arc<DiskSpace>,
    started: Instant,
    /// Whether this member has hastened the first election.
    has_hastened: AtomicBool,
}

impl FastElections {
    pub(crate) fn new(
        replica: Arc<Replica>,
        peers: Arc<Peers>,
        disk_space: Arc<DiskSpace>,
    ) -> Self {
        let has_hastened = AtomicBool::new(false);
        Self { replica, peers, disk_space, started: Instant::now(), has_hastened }
    }

    /// Elects a new leader if the lost member led.
    pub(crate) async fn replace(&self, lost: u64) {
        let old = self.replica.leadership();
        let is_voter = self.replica.voters().contains(&self.replica.id);
        if old.leader != Some(lost) || !is_voter || self.disk_space.yields_leadership() {
            return;
        }
        let mut leadership = self.replica.watch_leadership();
        for campaign in 0..MAX_CAMPAIGNS {
            let (vote, last_log) = self.vote_and_log();
            let round_trip = self.peers.links.round_trip();
            let mut limit = CAMPAIGN_TIMEOUT;
            match self.ask_survivors(lost, &vote, last_log).await {
                None => sleep(QUERY_INTERVAL).await,
                Some(better) => {
                    if better > 0 || campaign > 0 {
                        let rank = u32::try_from(better).unwrap_or(u32::MAX);
                        sleep((CANDIDATE_STAGGER + round_trip * 2).saturating_mul(rank)).await;
                    }
                    let now = self.replica.leadership();
                    if now.term > old.term && now.leader.is_some_and(|leader| leader != lost) {
                        return;
                    }
                    self.campaign(vote, better).await;
                    limit += round_trip * 4;
                }
            }
            let elected = leadership.wait_for(|now| {
                now.leader.is_some_and(|leader| leader != lost) && now.term > old.term
            });
            if timeout(limit, elected).await.is_ok() {
                return;
            }
        }
    }

    /// The election timeout has passed: ends the lease on the leader, if one is known, and requests pre-votes.
    pub(super) async fn time_out(&self, leader: Option<u64>, limit: Duration) {
        let (raft, (vote, _)) = (&self.replica.raft, self.vote_and_log());
        // The core may have just voted: metrics lag while the vote is being saved.
        let voted = raft.with_raft_state(openraft::RaftState::vote_last_modified).await;
        if voted.ok().flatten().is_some_and(|at| at.elapsed() < limit) {
            return;
        }
        // A transfer to another member only ends the lease.
        if let Some(leader) = leader.filter(|leader| *leader == vote.leader_id.voted_for) {
            let request = TransferLeaderRequest::new(vote, leader, None);
            if raft.handle_transfer_leader(request).await.is_err() {
                return;
            }
        }
        // openraft elects a single voter without a timeout.
        if self.replica.voters() != [self.replica.id]
            && !self.disk_space.yields_leadership()
            && let Err(fatal) = raft.trigger().elect(true).await
        {
            tracing::debug!(%fatal, "the core has stopped");
        }
    }

    /// Requests votes in spite of the lease on the lost leader.
    async fn campaign(&self, vote: Vote, better: usize) {
        let (now, _) = self.vote_and_log();
        if now != vote && better > 0 {
            // A better candidate has requested this member's vote meanwhile, and may win.
            return;
        }
        tracing::info!(term = now.leader_id.term + 1, "requesting votes: leader is lost");
        let request = TransferLeaderRequest::new(now, self.replica.id, None);
        match self.replica.raft.handle_transfer_leader(request).await {
            Ok(Ok(())) => {}
            Ok(Err(refusal)) => tracing::info!(%refusal, "election not started"),
            Err(fatal) => tracing::debug!(%fatal, "election not started: the core has stopped"),
        }
    }

    /// Asks the survivors whether they have lost the leader, too.
    ///
    /// Returns `None` unless a majority of the voters has. Otherwise returns the number of better
    /// candidates: survivors with a longer log, or an equal one and a smaller id.
    async fn ask_survivors(
        &self,
        lost: u64,
        vote: &Vote,
        last_log: Option<LogId>,
    ) -> Option<usize> {
        let own_id = self.replica.id;
        let voters = self.replica.voters();
        let next = Vote::new(vote.leader_id.term + 1, own_id);
        let request = pb::VoteRequest {
            vote: Some(wire::vote(&next)),
            last_log: last_log.as_ref().map(wire::log_id),
            transfer: true,
            pre: true,
        };
        let survivors = voters.iter().filter(|id| **id != own_id && **id != lost);
        let links: Vec<_> = survivors.filter_map(|id| self.peers.links.get(*id)).collect();
        let limit = QUERY_TIMEOUT + self.peers.links.round_trip() * 2;
        let queries =
            links.iter().map(|link| async { (link.id, link.request_vote(request, limit).await) });
        let mut agreeing = 1;
        let mut better = 0;
        for (id, response) in join_all(queries).await {
            let Ok(response) = response else { continue };
            let Ok(their_log) = wire::to_position(response.last_log) else { continue };
            agreeing += usize::from(response.granted);
            let is_better = their_log > last_log || (their_log == last_log && id < own_id);
            better += usize::from(is_better);
        }
        (agreeing > voters.len() / 2).then_some(better)
    }

    /// This member's vote, and the last entry of its log.
    fn vote_and_log(&self) -> (Vote, Option<LogId>) {
        let vote = self.replica.raft.metrics().borrow_watched().vote;
        let last_log = self.replica.raft.data_metrics().borrow_watched().last_log;
        (vote, last_log)
    }

    /// A peer is connected: sends it the log without delay, and may elect the first leader.
    pub(crate) async fn peer_connected(&self, id: u64) {
        if let Err(fatal) = self.replica.raft.trigger().reset_backoff([id]).await {
            tracing::debug!(%fatal, "the core has stopped");
            return;
        }
        self.hasten_first_election().await;
    }

    /// Starts an election as soon as a member that was just started is connected to a majority.
    pub(crate) async fn hasten_first_election(&self) {
        let own_id = self.replica.id;
        let voters = self.replica.voters();
        let is_up = |id: &u64| *id == own_id || self.peers.is_connected(*id);
        let connected = voters.iter().filter(|id| is_up(id)).count();
        if connected <= voters.len() / 2
            || !voters.contains(&own_id)
            || self.started.elapsed() > FIRST_ELECTION_WINDOW
            || self.has_hastened.swap(true, Ordering::AcqRel)
        {
            return;
        }
        let rank = voters.iter().filter(|id| **id < own_id && is_up(id)).count();
        let rank = u32::try_from(rank).unwrap_or(u32::MAX);
        let round_trip = self.peers.links.round_trip();
        sleep((FIRST_ELECTION_STAGGER + round_trip * 2).saturating_mul(rank)).await;
        if self.supports_a_candidate().await {
            // A campaign in the next term would depose it just after its election.
            let mut leadership = self.replica.watch_leadership();
            let elected = leadership.wait_for(|now| now.leader.is_some());
            if timeout(SUPPORT_TIMEOUT + round_trip * 4, elected).await.is_ok() {
                return;
            }
        }
        if self.replica.leadership().leader.is_none()
            && let Err(fatal) = self.replica.raft.trigger().elect(true).await
        {
            tracing::debug!(%fatal, "the core has stopped");
        }
    }

    /// Whether this member has voted for another one that it doesn't know to be elected. Asks the core: metrics lag
    /// while the vote is being saved.
    async fn supports_a_candidate(&self) -> bool {
        let vote = self.replica.raft.with_raft_state(|state| *state.vote_ref()).await;
        vote.is_ok_and(|vote| !vote.committed && vote.leader_id.voted_for != self.replica.id)
    }
}
