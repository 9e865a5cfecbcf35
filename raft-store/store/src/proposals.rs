//! Proposals: a request enters the Raft log as an [`InternalRaftRequest`] with an id of its own,
//! and its response comes from this member's state machine when it applies the entry with that id.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use prost::Message as _;
use proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, AlarmType, InternalRaftRequest, alarm_request::AlarmAction,
};
use tokio::sync::oneshot;

use crate::{
    Error,
    auth::Identity,
    metrics,
    pending::{Applied, Pending},
    state_machine::Machine,
};

/// Size limit of a bulk transaction; below that of a log entry.
pub(crate) const MAX_BULK_BYTES: usize = 24 << 20;

/// Error for a result that doesn't match its request: a broken invariant.
pub(crate) fn mismatched_result() -> Error {
    Error::Internal("the state machine returned a result of another type".to_owned())
}

/// Appends requests to the Raft log and returns the results of applying them on this member.
pub(crate) struct Proposer {
    machine: Arc<Machine>,
    consensus: consensus::Handle,
    /// Larger entries are rejected with [`Error::RequestTooLarge`].
    max_request_bytes: usize,
    /// Proposals that consensus did not commit.
    failures: AtomicU64,
}

impl Proposer {
    pub(crate) fn new(
        machine: Arc<Machine>,
        consensus: consensus::Handle,
        max_request_bytes: usize,
    ) -> Self {
        Self { machine, consensus, max_request_bytes, failures: AtomicU64::new(0) }
    }

    /// Proposals that failed since the start of the process.
    pub(crate) fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// Proposes a request of the member itself, which needs no permission.
    pub(crate) async fn propose(&self, request: InternalRaftRequest) -> Result<Applied, Error> {
        self.propose_as(&Identity::Process, request).await
    }

    /// Proposes a request with the permissions of `identity`; returns once this member has applied
    /// it.
    pub(crate) fn propose_as(
        &self,
        identity: &Identity,
        request: InternalRaftRequest,
    ) -> impl Future<Output = Result<Applied, Error>> {
        // Encoded at once, so that the future doesn't contain the large request.
        let proposal = self.register(identity, request, self.max_request_bytes);
        async move { self.commit(proposal?).await }
    }

    /// [`propose_as`](Self::propose_as) with a limit of [`MAX_BULK_BYTES`].
    pub(crate) fn propose_bulk(
        &self,
        identity: &Identity,
        request: InternalRaftRequest,
    ) -> impl Future<Output = Result<Applied, Error>> {
        let proposal = self.register(identity, request, self.max_request_bytes.max(MAX_BULK_BYTES));
        async move { self.commit(proposal?).await }
    }

    fn register(
        &self,
        identity: &Identity,
        request: InternalRaftRequest,
        max_bytes: usize,
    ) -> Result<Proposal<'_>, Error> {
        if self.machine.is_fenced() {
            return Err(Error::Corrupt);
        }
        let pending = &self.machine.pending;
        let (id, result) = pending.register()?;
        let registered = Registered { pending, id };
        let payload = encode(request, identity, id);
        if payload.len() > max_bytes {
            return Err(Error::RequestTooLarge);
        }
        Ok(Proposal { payload, result, registered })
    }

    async fn commit(&self, proposal: Proposal<'_>) -> Result<Applied, Error> {
        let Proposal { payload, mut result, registered: _registered } = proposal;
        loop {
            let proposed = tokio::select! {
                biased;
                // Usually first: this member applies the entry before the leader's response
                // arrives.
                result = &mut result => return result.unwrap_or(Err(Error::Stopped)),
                proposed = self.consensus.propose(payload.clone()) => proposed,
            };
            match proposed {
                // The leader has applied the entry; this member is about to.
                Ok(()) => {
                    let applying = tokio::time::timeout(consensus::PROPOSE_TIMEOUT, &mut result);
                    return match applying.await {
                        Ok(result) => result.unwrap_or(Err(Error::Stopped)),
                        Err(_) => Err(Error::TimeoutApplied),
                    };
                }
                Err(consensus::Error::LeaderChanged) => match result.try_recv() {
                    Ok(result) => return result,
                    // The entry was lost with the old leader and will never be applied: propose it
                    // again.
                    Err(oneshot::error::TryRecvError::Empty) => {}
                    Err(oneshot::error::TryRecvError::Closed) => return Err(Error::Stopped),
                },
                Err(error) => {
                    return result.try_recv().unwrap_or_else(|_| {
                        metrics::increment(&self.failures);
                        Err(error.into())
                    });
                }
            }
        }
    }
}

impl Proposer {
    /// Activates or deactivates an alarm for all members, or lists alarms.
    pub(crate) async fn alarm(&self, request: AlarmRequest) -> Result<AlarmResponse, Error> {
        let request = InternalRaftRequest { alarm: Some(request), ..Default::default() };
        match self.propose(request).await? {
            Applied::Alarm(response) => Ok(response),
            _ => Err(mismatched_result()),
        }
    }

    pub(crate) async fn activate_alarm(
        &self,
        alarm: AlarmType,
        member_id: u64,
    ) -> Result<(), Error> {
        let (action, alarm) = (AlarmAction::Activate.into(), alarm.into());
        self.alarm(AlarmRequest { action, member_id, alarm }).await.map(|_| ())
    }
}

fn encode(mut request: InternalRaftRequest, identity: &Identity, id: u64) -> Bytes {
    request.header = Some(identity.header(id));
    request.encode_to_vec().into()
}

/// An encoded request whose result is expected.
struct Proposal<'a> {
    payload: Bytes,
    result: oneshot::Receiver<Result<Applied, Error>>,
    registered: Registered<'a>,
}

/// Removes the waiter of a proposal when its caller is cancelled.
struct Registered<'a> {
    pending: &'a Pending,
    id: u64,
}

impl Drop for Registered<'_> {
    fn drop(&mut self) {
        self.pending.take(self.id);
    }
}
