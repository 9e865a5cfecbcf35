//! Lease requests of clients: grants and revocations go through the Raft log, renewals and
//! remaining times come from the leader, which alone has the timers.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use proto::etcdserverpb::{
    InternalRaftRequest, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseRevokeRequest, LeaseTimeToLiveResponse,
};

use super::lessor::{renew_request, time_to_live_request};
use crate::{
    Error,
    auth::Identity,
    pending::Applied,
    proposals::{Proposer, mismatched_result},
};

/// Grants, revokes and renews leases, on any member.
pub(crate) struct LeaseClient {
    consensus: consensus::Handle,
    proposer: Arc<Proposer>,
    /// Shortest lease, in seconds.
    min_ttl: i64,
}

impl LeaseClient {
    pub(crate) fn new(consensus: consensus::Handle, proposer: Arc<Proposer>, min_ttl: i64) -> Self {
        Self { consensus, proposer, min_ttl }
    }

    /// Grants a lease; without an `id`, chooses a random free one.
    pub(crate) async fn grant(
        &self,
        identity: &Identity,
        ttl: i64,
        id: Option<i64>,
    ) -> Result<LeaseGrantResponse, Error> {
        let ttl = ttl.max(self.min_ttl);
        loop {
            // Positive, because etcd's tools print lease ids as positive numbers.
            let random = || (stdx::simulated::random() >> 1).cast_signed().max(1);
            let grant = LeaseGrantRequest { ttl, id: id.unwrap_or_else(random) };
            let request = InternalRaftRequest { lease_grant: Some(grant), ..Default::default() };
            match self.proposer.propose_as(identity, request).await {
                Ok(Applied::LeaseGrant(response)) => return Ok(response),
                Ok(_) => return Err(mismatched_result()),
                Err(Error::LeaseExists) if id.is_none() => {}
                Err(error) => return Err(error),
            }
        }
    }

    pub(crate) async fn revoke(&self, identity: &Identity, id: i64) -> Result<(), Error> {
        let lease_revoke = Some(LeaseRevokeRequest { id });
        let request = InternalRaftRequest { lease_revoke, ..Default::default() };
        self.proposer.propose_as(identity, request).await.map(|_| ())
    }

    /// Renews a lease; returns its time to live in seconds.
    pub(crate) async fn keep_alive(&self, id: i64) -> Result<i64, Error> {
        let response = self.call_leader(renew_request(id)).await?;
        let response = LeaseKeepAliveResponse::decode(response).map_err(undecodable)?;
        if response.ttl > 0 { Ok(response.ttl) } else { Err(Error::LeaseNotFound) }
    }

    /// Remaining seconds of a lease, and its keys if `keys` is set.
    pub(crate) async fn time_to_live(
        &self,
        id: i64,
        keys: bool,
    ) -> Result<LeaseTimeToLiveResponse, Error> {
        let response = self.call_leader(time_to_live_request(id, keys)).await?;
        LeaseTimeToLiveResponse::decode(response).map_err(undecodable)
    }

    /// Calls the leader's lessor, and again when leadership changes: these requests are idempotent.
    async fn call_leader(&self, request: Bytes) -> Result<Bytes, Error> {
        let calling = async {
            loop {
                match self.consensus.call_leader(request.clone()).await {
                    Err(consensus::Error::LeaderChanged) => {}
                    result => return result,
                }
            }
        };
        match tokio::time::timeout(consensus::PROPOSE_TIMEOUT, calling).await {
            Ok(result) => Ok(result?),
            Err(_) => Err(Error::Timeout),
        }
    }
}

fn undecodable(error: prost::DecodeError) -> Error {
    Error::Internal(format!("decoding the response of the leader's lessor: {error}"))
}
