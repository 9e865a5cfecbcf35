//! Leader and term as this member knows them, taken from openraft's metrics.

use openraft::{ServerState, async_runtime::watch::WatchReceiver, metrics::RaftServerMetrics};

use crate::adapter::Raft;
use crate::types::TypeConfig;

/// The newest term and its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Leadership {
    /// The newest term seen.
    pub(crate) term: u64,
    /// Leader of that term, once known.
    pub(crate) leader: Option<u64>,
}

/// The leader of a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) id: u64,
    pub(crate) term: u64,
}

impl Leadership {
    pub(crate) fn of(raft: &Raft) -> Self {
        state(raft).1
    }

    pub(crate) fn new(servers: &RaftServerMetrics<TypeConfig>, newest: u64) -> Self {
        // These metrics have the vote that is on disk; a newer one may be on its way there.
        Self { term: servers.vote.leader_id.term.max(newest), leader: servers.current_leader }
    }

    pub(crate) fn known_leader(self) -> Option<Leader> {
        self.leader.map(|id| Leader { id, term: self.term })
    }
}

/// This member's state and what it knows about leadership, no older than what [`follow`] has
/// published. openraft's other metrics lag behind a little.
pub(crate) fn state(raft: &Raft) -> (ServerState, Leadership) {
    let servers = raft.server_metrics();
    let newest = raft.metrics().borrow_watched().current_term;
    let servers = servers.borrow_watched();
    (servers.state, Leadership::new(&servers, newest))
}
