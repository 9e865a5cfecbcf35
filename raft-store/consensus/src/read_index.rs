//! Linearizable reads by *ReadIndex*.
//!
//! A read must see everything that was committed before it began. The leader proves with one round
//! of heartbeats that it still leads, and returns its committed index; a replica that has applied
//! that index can serve the read. The proof counts only
//! [responses to later requests](crate::net::confirmations).
//!
//! A follower that asks is a *witness* if it has seen no later term after its reads began: it has helped no other leader
//! to complete a write before them. It counts like a response. Of three voters, leader and witness are a majority, so
//! the leader answers without heartbeats. No clock is involved.
//!
//! A follower may have committed entries [early](crate::early_commit). The index covers those too.
//!
//! All reads that wait when a round begins share it. Reads that come later wait for the next round.

use std::{sync::Arc, time::Duration};

use openraft::{errors::RaftError, raft::linearizable_read::LinearizerOption};
use proto::peer::{ReadIndex, forward_request::Request};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout},
};

use crate::{
    Error,
    early_commit::EarlyCommits,
    leader_client::LeaderClient,
    leadership::Leader,
    log::LogStore,
    net::{
        confirmations::{Sent, Witness, is_quorum},
        link::Links,
    },
    replica::Replica,
    types::LogId,
};

/// Reads that may wait for the next round.
const MAX_WAITING_READS: usize = 16 << 10;
/// Time for a round, elections included.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for [exact confirmations](crate::net::confirmations) that are missing after openraft's.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Receives the index of a round, or `None` when no leader was found.
pub(crate) type Waiter = oneshot::Sender<Option<u64>>;

/// Determines read indexes.
pub(crate) struct ReadIndexes {
    replica: Arc<Replica>,
    links: Arc<Links>,
    leader_client: Arc<LeaderClient>,
    log: LogStore,
    early_commits: Arc<EarlyCommits>,
    queue: mpsc::Sender<Waiter>,
}

impl ReadIndexes {
    /// Returns the reads that wait for [`run_rounds`](Self::run_rounds), too.
    pub(crate) fn new(
        replica: Arc<Replica>,
        links: Arc<Links>,
        leader_client: Arc<LeaderClient>,
        log: LogStore,
        early_commits: Arc<EarlyCommits>,
    ) -> (Self, mpsc::Receiver<Waiter>) {
        let (queue, waiting) = mpsc::channel(MAX_WAITING_READS);
        (Self { replica, links, leader_client, log, early_commits, queue }, waiting)
    }

    /// Returns the index that must be applied before a read that begins now.
    pub(crate) async fn get(&self) -> Result<u64, Error> {
        let (waiter, index) = oneshot::channel();
        self.queue.send(waiter).await.map_err(|_| Error::Stopped)?;
        match index.await {
            Ok(Some(index)) => Ok(index),
            Ok(None) => Err(Error::NoLeader),
            Err(_) => Err(Error::Stopped),
        }
    }

    /// Runs rounds while reads wait.
    pub(crate) async fn run_rounds(self: Arc<Self>, mut waiting: mpsc::Receiver<Waiter>) {
        while let Some(first) = waiting.recv().await {
            let mut group = vec![first];
            while let Ok(waiter) = waiting.try_recv() {
                group.push(waiter);
            }
            let index = match self.run_round().await {
                Ok(index) => Some(index),
                // Dropping the waiters reports it.
                Err(Error::Stopped) => continue,
                Err(_) => None,
            };
            for waiter in group {
                if waiter.send(index).is_err() {
                    tracing::trace!("reader is gone");
                }
            }
        }
    }

    async fn run_round(&self) -> Result<u64, Error> {
        let ask = |leader: Leader| async move {
            let is_local = leader.id == self.replica.id;
            let index = if is_local {
                self.confirm_leadership(None).await
            } else {
                let response = self.leader_client.request(leader, self.request_for(leader)).await;
                response.map(|response| response.index)
            };
            match index {
                // A stopped core reports itself as the leader for ever.
                Err(Error::Stopped) if is_local => Err(Error::Stopped),
                Err(error) => {
                    tracing::debug!(error = stdx::chain(&error), "read index round failed");
                    Err(Error::NotLeader)
                }
                Ok(index) => Ok(index),
            }
        };
        self.replica.with_leader(Instant::now() + READ_TIMEOUT, ask).await
    }

    fn request_for(&self, leader: Leader) -> Request {
        // `leader` may be outdated. The log has a term before any vote or response of that term leaves.
        let is_witness = self.log.term() == leader.term;
        Request::ReadIndex(if is_witness { ReadIndex::Witnessed } else { ReadIndex::Plain }.into())
    }

    /// As the leader, confirms leadership with a majority. Returns the index committed by then.
    pub(crate) async fn confirm_leadership(&self, witness: Option<Witness>) -> Result<u64, Error> {
        let confirmations = &self.links.confirmations;
        let number = confirmations.next_number();
        let announced = self.early_commits.announced();
        let own = self.replica.id;
        let is_witnessed = witness.is_some_and(|witness| {
            is_quorum(self.replica.membership().get_joint_config(), |id| {
                id == own || id == witness.id
            })
        });
        // With an age of zero openraft sends heartbeats. The proof is the confirmation below in either case.
        let max_age = (!is_witnessed).then_some(Duration::ZERO);
        let read =
            match self.replica.raft.get_read_log_id(LinearizerOption::new(max_age, true)).await {
                Ok((read, _)) => read,
                Err(RaftError::APIError(_)) => return Err(Error::NotLeader),
                Err(RaftError::Fatal(_)) => return Err(Error::Stopped),
            };
        let since = Sent { term: read.committed_leader_id().term, number };
        let membership = self.replica.membership();
        let confirmed = confirmations.wait(own, witness, membership.get_joint_config(), since);
        let mut leadership = self.replica.watch_leadership();
        let deposed = async { _ = leadership.wait_for(|now| now.term > since.term).await };
        tokio::select! {
            biased;
            () = confirmed => {}
            _ = timeout(CONFIRMATION_TIMEOUT, deposed) => return Err(Error::NotLeader),
        }
        let covered = self.cover(LogId::new_term_index(since.term, read.index()), announced);
        timeout(READ_TIMEOUT, covered).await.ok().flatten().ok_or(Error::NotLeader)
    }

    /// Returns an index that covers the [announced](crate::early_commit) entries too, once they are committed; `None` if
    /// another leader commits first.
    async fn cover(&self, read: LogId, announced: Option<LogId>) -> Option<u64> {
        let Some(announced) = announced.filter(|announced| *announced > read) else {
            return Some(read.index);
        };
        let mut committed = self.log.committed();
        let now = (*committed.wait_for(|now| *now >= Some(announced)).await.ok()?)?;
        (now.leader_id == announced.leader_id).then_some(announced.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::cluster::Cluster;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_member_is_no_witness_for_a_leader_of_an_earlier_term() {
        let cluster = Cluster::start(1).await;
        let components = &cluster.handle(cluster.leader().await).components;
        let now = components.replica.leadership().term;
        let request = |term| components.read_indexes.request_for(Leader { id: 7, term });
        assert_eq!(request(now), Request::ReadIndex(ReadIndex::Witnessed.into()));
        assert_eq!(request(now - 1), Request::ReadIndex(ReadIndex::Plain.into()));
    }

    #[test]
    fn an_older_version_reads_a_witnessed_request_as_a_plain_one() {
        use prost::Message as _;
        #[derive(prost::Message)]
        struct Older {
            #[prost(bool, tag = "3")]
            read_index: bool,
        }
        let request = Some(Request::ReadIndex(ReadIndex::Witnessed.into()));
        let new = proto::peer::ForwardRequest { request, ..Default::default() }.encode_to_vec();
        assert!(Older::decode(new.as_slice()).unwrap().read_index);
        let old = Older { read_index: true }.encode_to_vec();
        let old = proto::peer::ForwardRequest::decode(old.as_slice()).unwrap();
        assert_eq!(old.request, Some(Request::ReadIndex(ReadIndex::Plain.into())));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_read_on_a_leader_whose_core_has_stopped_fails() {
        let cluster = Cluster::start(1).await;
        let handle = cluster.handle(cluster.leader().await);
        handle.read_index().await.unwrap();
        handle.components.lifecycle.begin_end();
        handle.components.replica.raft.shutdown().await.unwrap();
        assert!(matches!(handle.read_index().await, Err(Error::Stopped)));
    }
}
