//! The lessor: knows on the leader when leases expire, and serves renewals and remaining times to
//! all members.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use consensus::LeaderService;
use parking_lot::Mutex;
use prost::Message as _;
use proto::etcdserverpb::{
    LeaseCheckpoint, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use super::{checkpoints, deadlines::Deadlines};
use crate::{apply::LeaseChange, corruption, metrics, state::CurrentState};

/// First byte of a `LeaseKeepAliveRequest` to the leader.
const RENEW_REQUEST: u8 = 1;
/// First byte of a `LeaseTimeToLiveRequest` to the leader.
const TIME_TO_LIVE_REQUEST: u8 = 2;

pub(crate) struct Lessor {
    current: Arc<CurrentState>,
    deadlines: Mutex<Deadlines>,
    /// Notified when a lease may expire earlier than all others.
    pub(super) earlier_deadline: Notify,
    pub(crate) counts: metrics::Leases,
    /// Weak, because consensus holds the lessor too. `None` before the member runs and after its
    /// end.
    consensus: Mutex<Option<consensus::WeakHandle>>,
}

impl Lessor {
    pub(crate) fn new(current: Arc<CurrentState>) -> Self {
        Self {
            current,
            deadlines: Mutex::default(),
            earlier_deadline: Notify::new(),
            counts: metrics::Leases::default(),
            consensus: Mutex::default(),
        }
    }

    pub(crate) fn set_consensus(&self, consensus: Option<consensus::Handle>) {
        *self.consensus.lock() = consensus.map(|consensus| consensus.downgrade());
    }

    /// Starts the timers of all leases when this member begins to lead a term, and stops them with
    /// `None`.
    pub(crate) fn lead(&self, term: Option<u64>) {
        let Some(term) = term else { return self.deadlines.lock().stop() };
        let state = self.current.load();
        let mut deadlines = self.deadlines.lock();
        let leases = state.leases.read();
        let all =
            leases.iter().map(|(id, lease)| (id, lease.ttl, lease.remaining.unwrap_or(lease.ttl)));
        deadlines.begin(Instant::now(), term, all);
        self.earlier_deadline.notify_one();
    }

    /// Updates the timers after log entries have granted or revoked leases.
    pub(crate) fn follow(&self, changes: &[LeaseChange]) {
        if changes.is_empty() {
            return;
        }
        let mut deadlines = self.deadlines.lock();
        for change in changes {
            match *change {
                LeaseChange::Granted(id, ttl) => {
                    self.counts.grant(ttl);
                    if deadlines.granted(Instant::now(), id, ttl) {
                        self.earlier_deadline.notify_one();
                    }
                }
                LeaseChange::Revoked(id) => {
                    self.counts.revoke();
                    deadlines.revoked(id);
                }
            }
        }
    }

    pub(super) fn term(&self) -> Option<u64> {
        self.deadlines.lock().term()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.lock().next_deadline()
    }

    pub(super) fn take_expired(&self, limit: usize) -> Vec<i64> {
        self.deadlines.lock().take_expired(Instant::now(), limit)
    }

    /// Remaining seconds of leases that have not been renewed for a duration.
    pub(super) fn unrenewed(&self, for_long: Duration) -> Vec<LeaseCheckpoint> {
        self.deadlines.lock().unrenewed(Instant::now(), for_long)
    }

    pub(super) fn retry(&self, id: i64, after: Duration) {
        self.deadlines.lock().retry(id, Instant::now() + after);
    }

    fn consensus(&self) -> Result<consensus::Handle, consensus::Error> {
        let consensus = self.consensus.lock().as_ref().and_then(consensus::WeakHandle::upgrade);
        consensus.ok_or(consensus::Error::NotLeader)
    }

    /// Confirms that this member still leads the term of its timers: otherwise another leader may
    /// have restarted them.
    ///
    /// With `catches_up`, waits until it has applied all committed entries: a follower may have applied a grant before.
    async fn confirm(&self, catches_up: bool) -> Result<u64, consensus::Error> {
        let term = self.term().ok_or(consensus::Error::NotLeader)?;
        let consensus = self.consensus()?;
        let index = consensus.read_index().await?;
        if catches_up {
            let applied = timeout(consensus::PROPOSE_TIMEOUT, consensus.wait_applied(index));
            applied.await.map_err(|_| consensus::Error::Timeout)??;
        }
        if self.term() == Some(term) { Ok(term) } else { Err(consensus::Error::NotLeader) }
    }

    async fn renew(&self, id: i64) -> Result<LeaseKeepAliveResponse, consensus::Error> {
        // The renewal of a running lease must not wait for a slow apply loop: the lease would expire meanwhile.
        let left = self.deadlines.lock().left(Instant::now(), id);
        let term = self.confirm(left.is_none_or(|left| left.is_zero())).await?;
        self.clear_checkpoint(term, id).await?;
        let mut deadlines = self.deadlines.lock();
        if deadlines.term() != Some(term) {
            return Err(consensus::Error::NotLeader);
        }
        let renewed = deadlines.renew(Instant::now(), id);
        if renewed.is_some() {
            self.counts.renew();
        }
        let ttl = renewed.unwrap_or(0);
        Ok(LeaseKeepAliveResponse { header: None, id, ttl })
    }

    /// Clears the checkpoint of a lease that is renewed.
    async fn clear_checkpoint(&self, term: u64, id: i64) -> Result<(), consensus::Error> {
        let remaining = self.current.load().leases.read().get(id).and_then(|lease| lease.remaining);
        if remaining.is_none() {
            return Ok(());
        }
        let consensus = self.consensus()?;
        let entry = checkpoints::entry(vec![LeaseCheckpoint { id, remaining_ttl: 0 }]);
        consensus.propose_in_term(term, entry).await
    }

    async fn left(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, consensus::Error> {
        self.confirm(true).await?;
        let id = request.id;
        let mut response = LeaseTimeToLiveResponse { id, ttl: -1, ..Default::default() };
        let left = self.deadlines.lock().left(Instant::now(), id);
        let state = self.current.load();
        let leases = state.leases.read();
        if let (Some(left), Some(lease)) = (left, leases.get(id)) {
            response.ttl = i64::try_from(left.as_secs()).unwrap_or(i64::MAX);
            response.granted_ttl = lease.ttl;
            if request.keys {
                response.keys = lease.keys.iter().cloned().collect();
            }
        }
        Ok(response)
    }
}

pub(super) fn renew_request(id: i64) -> Bytes {
    with_kind(RENEW_REQUEST, &LeaseKeepAliveRequest { id })
}

pub(super) fn time_to_live_request(id: i64, keys: bool) -> Bytes {
    with_kind(TIME_TO_LIVE_REQUEST, &LeaseTimeToLiveRequest { id, keys })
}

fn with_kind(kind: u8, message: &impl prost::Message) -> Bytes {
    let mut bytes = vec![kind];
    message.encode(&mut bytes).expect("a Vec grows");
    bytes.into()
}

#[async_trait]
impl LeaderService for Lessor {
    async fn ask(&self, request: Bytes) -> Result<Bytes, consensus::Error> {
        corruption::hash_for_peer(self.current.clone(), request).await
    }

    async fn call(&self, mut request: Bytes) -> Result<Bytes, consensus::Error> {
        let unknown = || consensus::Error::Remote("unknown request to the lessor".to_owned());
        if request.is_empty() {
            return Err(unknown());
        }
        let message = request.split_off(1);
        match request[0] {
            RENEW_REQUEST => {
                let request = LeaseKeepAliveRequest::decode(message).map_err(|_| unknown())?;
                Ok(self.renew(request.id).await?.encode_to_vec().into())
            }
            TIME_TO_LIVE_REQUEST => {
                let request = LeaseTimeToLiveRequest::decode(message).map_err(|_| unknown())?;
                Ok(self.left(request).await?.encode_to_vec().into())
            }
            _ => Err(unknown()),
        }
    }
}
