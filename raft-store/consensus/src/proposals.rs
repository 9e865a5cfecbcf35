//! Proposals: requests to append an entry to the log.
//!
//! The leader proposes to its local core; other members forward proposals to it. A proposal is
//! repeated after an election only if it cannot take effect twice.
//!
//! To make that decidable, a proposal is valid for one term. When the leader of that term is lost,
//! its entry may or may not be in the logs of the others. That is settled once the first entry of
//! the next leader is applied here: an entry of the old term that was not applied before it never
//! will be. Only then does the proposer get [`Error::LeaderChanged`].

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use openraft::{errors::ClientWriteError, impls::ProgressResponder, vote::leader_id_std};
use proto::peer::forward_request::Request;
use tokio::time::Instant;

use crate::{
    Error,
    leader_client::LeaderClient,
    leadership::Leader,
    replica::Replica,
    types::{Command, LogId},
};

/// Bytes of the largest proposal.
pub(crate) const MAX_PROPOSAL: usize = 32 << 20;

/// Proposes entries.
pub(crate) struct Proposals {
    replica: Arc<Replica>,
    leader_client: Arc<LeaderClient>,
}

impl Proposals {
    pub(crate) fn new(replica: Arc<Replica>, leader_client: Arc<LeaderClient>) -> Self {
        Self { replica, leader_client }
    }

    /// Proposes to the leader, through elections, and waits until the leader has applied the entry.
    pub(crate) async fn propose(&self, payload: Bytes, timeout: Duration) -> Result<(), Error> {
        if payload.len() > MAX_PROPOSAL {
            return Err(Error::TooLarge(payload.len()));
        }
        let propose = |leader: Leader| {
            let payload = payload.clone();
            async move {
                let outcome = if leader.id == self.replica.id {
                    self.propose_locally(leader.term, payload).await
                } else {
                    self.forward(leader, payload).await
                };
                match outcome {
                    Err(Error::LeaderChanged) => Err(self.wait_until_settled(leader.term).await),
                    outcome => outcome,
                }
            }
        };
        self.replica.with_leader(Instant::now() + timeout, propose).await
    }

    /// Proposes to the local core, if it leads this term.
    ///
    /// [`Error::NotLeader`] means that the entry is in no log, [`Error::LeaderChanged`] that it may
    /// be in some.
    pub(crate) async fn propose_locally(&self, term: u64, payload: Bytes) -> Result<(), Error> {
        let (responder, done) = ProgressResponder::complete_only();
        let expected = leader_id_std::CommittedLeaderId::new(term);
        let write = self.replica.raft.write(Command(payload));
        if write.with_leader(expected).responder(responder).await.is_err() {
            return Err(Error::Stopped);
        }
        match done.await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(ClientWriteError::LogEntryDiscarded(_))) => Err(Error::LeaderChanged),
            Ok(Err(_)) => Err(Error::NotLeader),
            // The core stopped after it had accepted the proposal.
            Err(_) => Err(Error::LeaderChanged),
        }
    }

    async fn forward(&self, leader: Leader, payload: Bytes) -> Result<(), Error> {
        match self.leader_client.request(leader, Request::Propose(payload)).await {
            Ok(_) => Ok(()),
            Err(Error::NotLeader) => Err(Error::NotLeader),
            Err(_) => Err(Error::LeaderChanged),
        }
    }

    /// Waits until no more entries of this term can be applied here. Returns the error for a
    /// proposal of that term.
    async fn wait_until_settled(&self, term: u64) -> Error {
        let mut applied = self.replica.watch_applied();
        let later = |last: &Option<LogId>| last.is_some_and(|log| log.leader_id.term > term);
        match applied.wait_for(later).await {
            Ok(_) => Error::LeaderChanged,
            Err(_) => Error::Stopped,
        }
    }
}
