//! openraft's types with this crate's parameters, under short names.

use std::fmt;

use bytes::Bytes;
use openraft::{ServerState, vote::leader_id_std};

use crate::{Member, Role, runtime::Runtime};

openraft::declare_raft_types!(
    /// Standard Raft terms and opaque commands. Applying returns nothing: the state machine
    /// delivers results itself.
    pub(crate) TypeConfig:
        D = Command,
        R = (),
        Node = Node,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = Runtime,
);

pub(crate) type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub(crate) type RaftEntry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub(crate) type RaftPayload = openraft::type_config::alias::PayloadOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, Node>;
pub(crate) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

/// Payload of a proposal.
#[derive(Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Command(pub(crate) Bytes);

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// A member in openraft's membership.
#[derive(Debug, Clone, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) peer_urls: Vec<String>,
    /// A learner that becomes a voter once it has caught up.
    pub(crate) auto_promote: bool,
}

/// Index of a log position; 0 before the first entry.
pub(crate) fn index(log: Option<&LogId>) -> u64 {
    log.map_or(0, |log| log.index)
}

pub(crate) fn role(state: ServerState, leads: bool) -> Role {
    match state {
        ServerState::Leader if leads => Role::Leader,
        ServerState::Leader | ServerState::Follower | ServerState::Shutdown => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Learner => Role::Learner,
    }
}

pub(crate) fn members(membership: &Membership) -> Vec<Member> {
    let voters: Vec<u64> = membership.voter_ids().collect();
    membership
        .nodes()
        .map(|(id, node)| Member {
            id: *id,
            name: node.name.clone(),
            peer_urls: node.peer_urls.clone(),
            learner: !voters.contains(id) && !node.auto_promote,
        })
        .collect()
}
