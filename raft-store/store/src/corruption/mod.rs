//! Finds members whose data differs from the cluster's, and keeps them from serving it.
//!
//! There are two independent checks:
//!
//! * Always on: members compare [digests](crate::state::digest) of what they have applied. One
//!   whose digest differs from a majority's [*fences*](divergence) itself: it serves nothing any
//!   more, while the others continue without an alarm.
//! * On request, with etcd's flags: the stored data is read and hashed as etcd does it, when a
//!   member starts and periodically by the leader. A difference raises etcd's CORRUPT alarm, and
//!   then no member serves keys.
//!
//! Files whose own checksums are wrong are a different case: see [`damage`].

pub(crate) mod damage;
pub(crate) mod divergence;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use prost::Message as _;
use proto::etcdserverpb::{AlarmType, HashKvRequest, HashKvResponse, ResponseHeader};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};

use crate::{Error, compaction_hashes::KvHash, hash, proposals::Proposer, state::CurrentState};

/// Time for the other members to respond when this one starts.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay before an unreachable member is asked again.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Member id of an alarm that can't name the corrupt member.
const UNKNOWN_MEMBER: u64 = 0;

/// Hashes this member's data for another one; the request and the response are etcd's `HashKV`.
pub(crate) async fn hash_for_peer(
    current: Arc<CurrentState>,
    request: Bytes,
) -> Result<Bytes, consensus::Error> {
    let remote = |text: String| consensus::Error::Remote(text);
    let request = HashKvRequest::decode(request).map_err(|error| remote(error.to_string()))?;
    let state = current.load();
    let revision = state.revision();
    let hashing = stdx::simulated::blocking(move || hash::hash_kv(&state, request.revision));
    let hash = hashing.await.map_err(|panic| remote(panic.to_string()))?;
    let hash = hash.map_err(|error| remote(error.to_string()))?;
    let response = HashKvResponse {
        header: Some(ResponseHeader { revision, ..ResponseHeader::default() }),
        hash: hash.hash,
        compact_revision: hash.compact_revision(),
        hash_revision: hash.revision,
    };
    Ok(response.encode_to_vec().into())
}

/// Ids of all members but this one.
fn peers(consensus: &consensus::Handle) -> Vec<u64> {
    let members = consensus.status().members.into_iter().map(|member| member.id);
    members.filter(|id| *id != consensus.id()).collect()
}

/// Compares hashes of the stored data between members.
pub(crate) struct HashChecker {
    current: Arc<CurrentState>,
    consensus: consensus::Handle,
    proposer: Arc<Proposer>,
    leading: watch::Receiver<bool>,
}

impl HashChecker {
    pub(crate) fn new(
        current: Arc<CurrentState>,
        consensus: consensus::Handle,
        proposer: Arc<Proposer>,
        leading: watch::Receiver<bool>,
    ) -> Self {
        Self { current, consensus, proposer, leading }
    }

    /// Compares this member's data with its peers' before it serves requests (etcd's
    /// `InitialCorruptCheck`). As in etcd, peers that don't respond or have compacted at another
    /// revision are skipped.
    pub(crate) async fn check_at_start(&self) -> Result<(), Error> {
        let own = self.hash(0).await?;
        let deadline = Instant::now() + PEER_TIMEOUT;
        let requests = peers(&self.consensus).into_iter().map(|id| async move {
            let request = async {
                loop {
                    match self.hash_of(id, own.revision).await {
                        Err(Error::NotLeader) => sleep(RETRY_DELAY).await,
                        result => return result,
                    }
                }
            };
            (id, timeout_at(deadline, request).await)
        });
        for (id, result) in futures::future::join_all(requests).await {
            match result {
                Ok(Ok(peer)) if peer.compact_revision == own.compact_revision() => {
                    if peer.hash != own.hash {
                        let (member, id) = (self.consensus.id(), format!("{id:x}"));
                        tracing::error!(peer = id, ?own, ?peer, "data hash differs from a peer's");
                        let text = format!("{member:x} found data inconsistency with peers");
                        return Err(Error::Start(text));
                    }
                }
                other => {
                    tracing::warn!(peer = format!("{id:x}"), ?other, "peer skipped by hash check");
                }
            }
        }
        Ok(())
    }

    /// Compares all members' newest data at an interval, while this member leads.
    pub(crate) async fn check_periodically(self: Arc<Self>, interval: Duration) {
        loop {
            sleep(interval).await;
            self.check_all(0).await;
        }
    }

    /// Compares all members' data at the last compacted revision, once for each compaction, while
    /// this member leads.
    pub(crate) async fn check_compactions(self: Arc<Self>, interval: Duration) {
        let mut checked = None;
        loop {
            sleep(interval).await;
            let compacted = self.current.load().compacted();
            if compacted > checked && self.check_all(compacted.unwrap_or(0)).await {
                checked = compacted;
            }
        }
    }

    /// Compares all members at a revision, 0 for the newest, and raises the alarm for those that
    /// differ. Returns whether all members could be compared.
    async fn check_all(&self, revision: i64) -> bool {
        if !*self.leading.borrow() {
            return false;
        }
        let Ok(own) = self.hash(revision).await else { return false };
        let mut hashes = BTreeMap::from([(self.consensus.id(), own.hash)]);
        let peers = peers(&self.consensus);
        for id in &peers {
            match self.hash_of(*id, own.revision).await {
                Ok(peer) if peer.compact_revision == own.compact_revision() => {
                    hashes.insert(*id, peer.hash);
                }
                other => {
                    tracing::debug!(peer = format!("{id:x}"), ?other, "peer skipped by hash check");
                }
            }
        }
        for id in corrupt_members(&hashes, peers.len() + 1) {
            tracing::error!(member = format!("{id:x}"), ?hashes, "corrupt data found");
            if let Err(error) = self.proposer.activate_alarm(AlarmType::Corrupt, id).await {
                tracing::warn!(%error, member = format!("{id:x}"), "CORRUPT alarm not raised");
            }
        }
        hashes.len() == peers.len() + 1
    }

    async fn hash(&self, revision: i64) -> Result<KvHash, Error> {
        let state = self.current.load();
        match stdx::simulated::blocking(move || hash::hash_kv(&state, revision)).await {
            Ok(hash) => hash,
            Err(panic) => Err(Error::Internal(panic.to_string())),
        }
    }

    async fn hash_of(&self, id: u64, revision: i64) -> Result<HashKvResponse, Error> {
        let request = HashKvRequest { revision }.encode_to_vec().into();
        let response = self.consensus.ask_member(id, request).await?;
        HashKvResponse::decode(response).map_err(|error| Error::Internal(error.to_string()))
    }
}

/// Members whose hash differs from that of a majority of all `members`. Without such a majority the
/// corrupt member is unknown.
fn corrupt_members(hashes: &BTreeMap<u64, u32>, members: usize) -> Vec<u64> {
    let count = |hash: &u32| hashes.values().filter(|other| *other == hash).count();
    let Some(first) = hashes.values().next() else { return Vec::new() };
    if hashes.values().all(|hash| hash == first) {
        return Vec::new();
    }
    match hashes.values().find(|hash| count(hash) > members / 2) {
        Some(right) => {
            hashes.iter().filter(|(_, hash)| *hash != right).map(|(id, _)| *id).collect()
        }
        None => vec![UNKNOWN_MEMBER],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_differ_from_a_majority_are_corrupt() {
        let corrupt = |hashes: &[(u64, u32)], members| {
            corrupt_members(&hashes.iter().copied().collect(), members)
        };
        assert_eq!(corrupt(&[(1, 7), (2, 7), (3, 7)], 3), [0; 0]);
        assert_eq!(corrupt(&[(1, 7), (2, 8), (3, 7)], 3), [2]);
        assert_eq!(corrupt(&[(1, 8), (2, 7), (3, 7)], 3), [1]);
        assert_eq!(corrupt(&[(1, 8), (2, 7)], 3), [UNKNOWN_MEMBER]);
        assert_eq!(corrupt(&[(1, 8), (2, 7), (3, 9)], 3), [UNKNOWN_MEMBER]);
    }
}
