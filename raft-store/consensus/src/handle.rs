//! The handle of a running member: everything that the rest of the process can do with it.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use openraft::{Instant as _, async_runtime::watch::WatchReceiver};
use tokio::sync::{broadcast, watch};

use crate::{
    Divergence, Error, Fsyncs, Member, Role, Status, components::Components,
    config::PROPOSE_TIMEOUT, leadership, lifecycle::Outcome, membership::Change, types,
};

/// A running member. Clones share it.
#[derive(Clone)]
pub struct Handle {
    pub(crate) components: Arc<Components>,
}

/// A [`Handle`] that does not keep the member alive. The member's own
/// [`LeaderService`](crate::LeaderService) must use it instead of a handle.
#[derive(Clone)]
pub struct WeakHandle {
    components: Weak<Components>,
}

impl WeakHandle {
    /// Returns `None` when the member has ended.
    pub fn upgrade(&self) -> Option<Handle> {
        self.components.upgrade().map(|components| Handle { components })
    }
}

impl Handle {
    pub fn downgrade(&self) -> WeakHandle {
        WeakHandle { components: Arc::downgrade(&self.components) }
    }

    /// Appends an entry to the log, through the current leader, and waits until the leader has
    /// applied it. Another member learns that up to 20 ms later. Takes up to [`PROPOSE_TIMEOUT`],
    /// elections included.
    ///
    /// The result comes from the local state machine, when it applies the entry. That may be before
    /// this returns, and even if this fails; after [`Error::LeaderChanged`] it will not happen any
    /// more.
    pub async fn propose(&self, payload: Bytes) -> Result<(), Error> {
        self.components.proposals.propose(payload, PROPOSE_TIMEOUT).await
    }

    /// Appends an entry as the leader of a term, for decisions that only this leader may make.
    /// Fails with [`Error::NotLeader`], and has no effect, if this member does not lead that term.
    pub async fn propose_in_term(&self, term: u64, payload: Bytes) -> Result<(), Error> {
        self.components.proposals.propose_locally(term, payload).await
    }

    /// Returns the log index that must be applied before a linearizable read: all entries that were
    /// committed before this call are at or below it. Concurrent calls share one round of messages.
    pub async fn read_index(&self) -> Result<u64, Error> {
        self.components.read_indexes.get().await
    }

    /// Waits until the local state machine has applied this index.
    pub async fn wait_applied(&self, index: u64) -> Result<(), Error> {
        let mut applied = self.components.replica.watch_applied();
        match applied.wait_for(|last| last.is_some_and(|log| log.index >= index)).await {
            Ok(_) => Ok(()),
            Err(_) => Err(Error::Stopped),
        }
    }

    /// Index of the last entry that the local state machine has applied; 0 before the first.
    pub fn applied(&self) -> u64 {
        types::index(self.components.replica.applied().as_ref())
    }

    /// Term of the last entry that the local state machine has applied; 0 before the first.
    pub fn applied_term(&self) -> u64 {
        self.components.replica.applied().map_or(0, |log| log.leader_id.term)
    }

    /// Calls the leader's [`LeaderService`](crate::LeaderService), which may be in this process,
    /// through elections.
    ///
    /// Fails with [`Error::LeaderChanged`] when the leader was lost before it responded. It may
    /// have served the request.
    pub async fn call_leader(&self, request: Bytes) -> Result<Bytes, Error> {
        self.components.leader_client.call_leader(request).await
    }

    /// Calls the [`LeaderService`](crate::LeaderService) of a particular member, whether it leads
    /// or not.
    pub async fn ask_member(&self, id: u64, request: Bytes) -> Result<Bytes, Error> {
        self.components.leader_client.ask_member(id, request).await
    }

    /// Divergence between the states of members, once it is detected.
    pub fn divergence(&self) -> watch::Receiver<Option<Divergence>> {
        self.components.health.divergence()
    }

    /// Position and hash of the local state, see
    /// [`StateMachine::digest`](crate::StateMachine::digest).
    pub fn digest(&self) -> Option<(u64, u64)> {
        self.components.machine.digest()
    }

    /// Histogram of the log's fsyncs since the start.
    pub fn fsyncs(&self) -> Fsyncs {
        self.components.log.fsyncs()
    }

    /// Whether the cluster has a leader, as far as this member knows.
    ///
    /// If it leads itself, a majority must have answered it within `silence` and four round trips; otherwise another
    /// leader may have been elected. Another leader counts until its successor is overdue.
    pub fn has_leader(&self, silence: Duration) -> bool {
        if self.components.leader_silence.is_successor_overdue() {
            return false;
        }
        let silence = silence + self.components.peers.links.round_trip() * 4;
        let metrics = self.components.replica.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        if metrics.current_leader != Some(self.id()) || membership.voter_ids().count() == 1 {
            return metrics.current_leader.is_some();
        }
        metrics.last_quorum_acked.as_ref().is_some_and(|acked| acked.elapsed() < silence)
    }

    pub fn status(&self) -> Status {
        let raft = &self.components.replica.raft;
        let (state, leadership) = leadership::state(raft);
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        Status {
            id: self.id(),
            leader: leadership.leader,
            term: leadership.term,
            last_log: metrics.last_log_index.unwrap_or(0),
            committed: types::index(metrics.local_committed.as_ref()),
            applied: self.applied(),
            role: types::role(state, leadership.leader == Some(self.id())),
            members: types::members(metrics.membership_config.membership()),
        }
    }

    /// This member's id.
    pub fn id(&self) -> u64 {
        self.components.replica.id
    }

    /// The cluster's id; 0 until a joining member has learned it.
    pub fn cluster_id(&self) -> u64 {
        self.components.identity.cluster().unwrap_or(0)
    }

    /// Ids of the clusters that were replaced by a recovery on this member.
    pub fn predecessors(&self) -> &[u64] {
        &self.components.identity.predecessors
    }

    pub fn role(&self) -> Role {
        let (state, leadership) = leadership::state(&self.components.replica.raft);
        types::role(state, leadership.leader == Some(self.id()))
    }

    /// Whether this member leads, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.role() == Role::Leader
    }

    /// The current leader's id, as it changes.
    pub fn leader(&self) -> watch::Receiver<Option<u64>> {
        self.components.leader.clone()
    }

    /// Ids of members whose process has died, reported within milliseconds. Hosts that are down or
    /// cut off are not reported.
    pub fn peer_down(&self) -> broadcast::Receiver<u64> {
        self.components.process_deaths.deaths()
    }

    /// Time since the connection to another member was opened; `None` while there is none.
    pub fn connected_for(&self, id: u64) -> Option<Duration> {
        self.components.peers.links.get(id)?.up_since().map(|since| since.elapsed())
    }

    /// Sets whether this member's disk is short of space. If it is, the member [yields
    /// leadership](Self::yields_leadership).
    pub fn set_short_of_space(&self, is_short: bool) {
        self.components.disk_space.set_short(is_short);
    }

    /// Makes this member [yield leadership](Self::yields_leadership) from now on, because its data is damaged.
    pub fn set_damaged(&self) {
        self.components.disk_space.set_damaged();
    }

    /// Whether another member's process exists, however slow it is: its peer port accepts a connection.
    pub async fn is_listening(&self, id: u64) -> bool {
        self.components.leader_silence.is_listening(id).await
    }

    /// Whether this member leaves leadership to others: its disk is short of space, and those of a
    /// connected majority of the voters are not.
    pub fn yields_leadership(&self) -> bool {
        self.components.disk_space.yields_leadership()
    }

    /// Transfers leadership to another voter. Fails unless this member leads.
    pub async fn transfer_leader(&self, to: u64) -> Result<(), Error> {
        self.components.membership.change(Change::TransferLeader(to)).await
    }

    /// Adds a member without a vote. Unless it is marked as a `learner`, it becomes a voter once it
    /// has caught up.
    pub async fn add_learner(&self, member: Member) -> Result<(), Error> {
        self.components.membership.change(Change::Add(member)).await
    }

    /// Makes a learner that has caught up a voter.
    pub async fn promote(&self, id: u64) -> Result<(), Error> {
        self.components.membership.change(Change::Promote(id)).await
    }

    /// Removes a member permanently.
    pub async fn remove(&self, id: u64) -> Result<(), Error> {
        self.components.membership.change(Change::Remove(id)).await
    }

    /// Changes a member's name and addresses.
    pub async fn update(&self, member: Member) -> Result<(), Error> {
        self.components.membership.change(Change::Update(member)).await
    }

    /// Compacts the log now, instead of when it has grown enough.
    pub async fn compact_log(&self) -> Result<(), Error> {
        self.components.compactor.compact().await
    }

    /// Waits for the end of this member. Returns an error if it failed; the process must then end.
    pub async fn closed(&self) -> Result<(), Error> {
        self.components.lifecycle.finished().await
    }

    /// Ends this member with an error, as a failed write of its log does.
    pub fn fail(&self, reason: String) {
        self.components.lifecycle.finish(Outcome::Failed(reason));
    }

    /// Ends this member at once, as a crash of its process would: without transferring leadership
    /// or flushing.
    pub async fn kill(&self) {
        self.components.kill().await;
    }
}
