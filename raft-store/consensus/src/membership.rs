//! Changes of the membership, one at a time, made by the leader.
//!
//! A new member always joins as a learner, so that the cluster never waits for a vote that cannot
//! come. Unless it was added to stay a learner, the leader promotes it once it has caught up.
//!
//! A change of voters takes two entries: a *joint* membership, which needs majorities of the old and the new voters, then
//! the new voters alone. openraft writes the second only for a caller that still waits. So a leader that finds a joint
//! membership completes it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::{
    ChangeMembers,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
};
use proto::peer::{
    Change as WireChange, Member as WireMember, change::Kind, forward_request::Request,
};
use stdx::FailureLog;
use tokio::{sync::Semaphore, time::Instant};

use crate::{
    Error, Member,
    leader_transfer::LeaderTransfers,
    leadership::Leader,
    peers::{Peers, check_response},
    replica::Replica,
    types::{LogId, Membership, Node, TypeConfig},
};

/// Time for a change, elections and other changes included.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between checks for an interrupted change, and for learners that can be promoted.
const PROMOTION_INTERVAL: Duration = Duration::from_millis(200);

/// One change.
#[derive(Debug, Clone)]
pub(crate) enum Change {
    Add(Member),
    Promote(u64),
    Remove(u64),
    Update(Member),
    TransferLeader(u64),
}

impl Change {
    /// Whether a membership is the joint one of this change.
    fn is_begun_in(&self, membership: &Membership) -> bool {
        match (self, membership.get_joint_config().as_slice()) {
            (Self::Promote(id), [old, new]) => !old.contains(id) && new.contains(id),
            (Self::Remove(id), [old, new]) => old.contains(id) && !new.contains(id),
            _ => false,
        }
    }

    fn to_wire(&self) -> WireChange {
        let only_id = |id: u64| WireMember { id, ..WireMember::default() };
        let whole = |member: &Member| WireMember {
            id: member.id,
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            auto_promote: !member.learner,
        };
        let (kind, member) = match self {
            Self::Add(member) => (Kind::AddLearner, whole(member)),
            Self::Promote(id) => (Kind::Promote, only_id(*id)),
            Self::Remove(id) => (Kind::Remove, only_id(*id)),
            Self::Update(member) => (Kind::Update, whole(member)),
            Self::TransferLeader(id) => (Kind::Transfer, only_id(*id)),
        };
        WireChange { kind: kind.into(), member: Some(member) }
    }

    pub(crate) fn from_wire(change: WireChange) -> Option<Self> {
        let kind = Kind::try_from(change.kind).ok()?;
        let wire = change.member?;
        let member = Member {
            id: wire.id,
            name: wire.name,
            peer_urls: wire.peer_urls,
            learner: !wire.auto_promote,
        };
        Some(match kind {
            Kind::AddLearner => Self::Add(member),
            Kind::Promote => Self::Promote(member.id),
            Kind::Remove => Self::Remove(member.id),
            Kind::Update => Self::Update(member),
            Kind::Transfer => Self::TransferLeader(member.id),
        })
    }
}

/// Changes the membership.
pub(crate) struct MembershipChanges {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    transfers: Arc<LeaderTransfers>,
    /// Permit for one change at a time. A change of voters takes two log entries; another change between them would
    /// fail the second, and leave the joint configuration in place.
    turn: Semaphore,
}

impl MembershipChanges {
    pub(crate) fn new(
        replica: Arc<Replica>,
        peers: Arc<Peers>,
        transfers: Arc<LeaderTransfers>,
    ) -> Self {
        Self { replica, peers, transfers, turn: Semaphore::new(1) }
    }

    /// Has the leader make a change.
    pub(crate) async fn change(&self, change: Change) -> Result<(), Error> {
        let make = |leader: Leader| {
            let change = change.clone();
            async move {
                if leader.id == self.replica.id {
                    return self.change_as_leader(change).await;
                }
                if matches!(change, Change::TransferLeader(_)) {
                    return Err(Error::Membership("not leader".to_owned()));
                }
                let request = Request::Change(change.to_wire());
                check_response(self.peers.request(leader.id, None, request).await).map(|_| ())
            }
        };
        self.replica.with_leader(Instant::now() + CHANGE_TIMEOUT, make).await
    }

    /// Makes a change as the leader.
    pub(crate) async fn change_as_leader(&self, change: Change) -> Result<(), Error> {
        let _turn = match change {
            Change::TransferLeader(_) => None,
            _ => self.turn.acquire().await.ok(),
        };
        if !matches!(change, Change::TransferLeader(_)) {
            let is_repeated = change.is_begun_in(&self.replica.membership());
            self.complete_joint().await?;
            if is_repeated {
                return Ok(());
            }
            if !self.is_voter() {
                return Err(Error::NotLeader);
            }
        }
        let membership = self.replica.membership();
        match change {
            Change::TransferLeader(to) => self.transfers.transfer_to(to).await,
            Change::Add(member) => {
                check_new(&membership, &member)?;
                let id = member.id;
                let written = self.replica.raft.add_learner(id, node(member), false).await;
                self.wait_until_visible(written.map_err(change_error)?.log_id).await
            }
            Change::Promote(id) => {
                self.check_promotion(&membership, id)?;
                self.promote(id).await
            }
            Change::Remove(id) => self.remove(&membership, id).await,
            Change::Update(member) => {
                let Some(old) = membership.get_node(&member.id) else {
                    return Err(not_found());
                };
                check_urls(&membership, &member)?;
                let id = member.id;
                let new = Node { auto_promote: old.auto_promote, ..node(member) };
                self.write(ChangeMembers::SetNodes(BTreeMap::from([(id, new)])), true).await
            }
        }
    }

    /// A leader that has completed its own removal leads a little longer, but openraft allows it no further change.
    fn is_voter(&self) -> bool {
        self.replica.voters().contains(&self.replica.id)
    }

    /// Completes an interrupted change of voters. Any other change would keep a removed voter as a learner.
    async fn complete_joint(&self) -> Result<(), Error> {
        if self.replica.membership().get_joint_config().len() > 1 {
            self.write(ChangeMembers::AddVoterIds(BTreeSet::new()), false).await?;
            tracing::info!("interrupted change of voters completed");
        }
        Ok(())
    }

    async fn promote(&self, id: u64) -> Result<(), Error> {
        self.write(ChangeMembers::AddVoterIds(BTreeSet::from([id])), true).await
    }

    async fn remove(&self, membership: &Membership, id: u64) -> Result<(), Error> {
        if membership.get_node(&id).is_none() {
            return Err(not_found());
        }
        let voters: Vec<u64> = membership.voter_ids().collect();
        if !voters.contains(&id) {
            return self.write(ChangeMembers::RemoveNodes(BTreeSet::from([id])), false).await;
        }
        if id == self.replica.id && voters.len() > 1 {
            // The next leader removes this one, so that no request in progress is lost.
            self.transfers.hand_over().await;
            return Err(Error::NotLeader);
        }
        self.write(ChangeMembers::RemoveVoters(BTreeSet::from([id])), false).await
    }

    async fn write(&self, change: ChangeMembers<u64, Node>, retain: bool) -> Result<(), Error> {
        let written = self.replica.raft.change_membership(change, retain).await;
        self.wait_until_visible(written.map_err(change_error)?.log_id).await
    }

    /// Waits until [`Replica::membership`] has the change of this entry, against which the next one is checked. openraft
    /// may respond before it publishes its metrics.
    async fn wait_until_visible(&self, entry: LogId) -> Result<(), Error> {
        let wait = self.replica.raft.wait(None);
        let visible =
            wait.metrics(|now| *now.membership_config.log_id() >= Some(entry), "membership");
        visible.await.map(drop).map_err(|_| Error::Stopped)
    }

    fn check_promotion(&self, membership: &Membership, id: u64) -> Result<(), Error> {
        let Some(node) = membership.get_node(&id) else { return Err(not_found()) };
        let is_voter = membership.voter_ids().any(|voter| voter == id);
        if is_voter || node.auto_promote {
            return Err(Error::Membership("can only promote a learner member".to_owned()));
        }
        if self.replica.is_in_sync(id) {
            return Ok(());
        }
        let text = "can only promote a learner member which is in sync with leader";
        Err(Error::Membership(text.to_owned()))
    }

    /// While this member leads, makes the changes for which no request waits.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut interval = tokio::time::interval(PROMOTION_INTERVAL);
        let mut failures = FailureLog::new("change of voters");
        while self.replica.stop.guard(interval.tick()).await.is_some() {
            if self.replica.is_leader()
                && let Ok(_turn) = self.turn.try_acquire()
            {
                failures.record(&self.advance().await);
            }
        }
    }

    /// Completes an interrupted change, and promotes a new member that has caught up.
    async fn advance(&self) -> Result<(), Error> {
        self.complete_joint().await?;
        let membership = self.replica.membership();
        let ready = membership.learner_ids().find(|id| {
            let is_new = membership.get_node(id).is_some_and(|node| node.auto_promote);
            is_new && self.replica.is_in_sync(*id)
        });
        if let Some(id) = ready.filter(|_| self.is_voter()) {
            self.promote(id).await?;
            tracing::info!(member = format!("{id:x}"), "new member promoted to voter");
        }
        Ok(())
    }
}

fn not_found() -> Error {
    Error::Membership("member not found".to_owned())
}

fn node(member: Member) -> Node {
    Node { name: member.name, peer_urls: member.peer_urls, auto_promote: !member.learner }
}

/// Rejects a known id and known URLs. If both are known, the error names the URLs.
fn check_new(membership: &Membership, member: &Member) -> Result<(), Error> {
    if membership.get_node(&member.id).is_some_and(|node| !share_url(node, member)) {
        return Err(Error::Membership("member ID already exist".to_owned()));
    }
    if membership.nodes().any(|(_, node)| share_url(node, member)) {
        return Err(urls_exist());
    }
    check_urls(membership, member)
}

fn share_url(node: &Node, member: &Member) -> bool {
    node.peer_urls.iter().any(|url| member.peer_urls.contains(url))
}

fn urls_exist() -> Error {
    Error::Membership("Peer URLs already exists".to_owned())
}

fn check_urls(membership: &Membership, member: &Member) -> Result<(), Error> {
    if member.peer_urls.is_empty() {
        return Err(Error::Membership("given member URLs are invalid".to_owned()));
    }
    let taken = |(id, node): (&u64, &Node)| *id != member.id && share_url(node, member);
    if membership.nodes().any(taken) { Err(urls_exist()) } else { Ok(()) }
}

fn change_error(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Error {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => Error::NotLeader,
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => Error::LeaderChanged,
        // Another change is in progress, or was made since this one was planned: retried after a moment, as after an
        // election.
        RaftError::APIError(
            ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_))
            | ClientWriteError::PreconditionFailed(_),
        ) => Error::NotLeader,
        RaftError::APIError(error) => Error::Membership(error.to_string()),
        RaftError::Fatal(_) => Error::Stopped,
    }
}
