//! The etcd API without the network, for the process that runs the member.

use std::sync::Arc;

use consensus::Status;
use proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, CompactionRequest, CompactionResponse, DeleteRangeRequest,
    DeleteRangeResponse, InternalRaftRequest, LeaseGrantResponse, LeaseTimeToLiveResponse, Member,
    PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader, TxnRequest, TxnResponse,
    alarm_request::AlarmAction,
};
use tokio::sync::{broadcast, watch};

use crate::{
    Error, WatchSpec, Watcher,
    auth::{self, Access, AuthError, Caller, Identity},
    lease::MAX_TTL_SECONDS,
    member::Components,
    membership,
    memory_budget::MemoryReservation,
    pending::Applied,
    proposals::mismatched_result,
    state::{State, read},
    validation::{self, Limits},
};

/// A running member. Clones share it.
///
/// The handle that [`start`](crate::start) returns may do everything; handles for network clients
/// are subject to users and roles.
#[derive(Clone)]
pub struct Handle {
    pub(crate) inner: Arc<Components>,
    pub(crate) caller: Caller,
}

impl Handle {
    /// Reads keys: linearizable, unless the request is `serializable`.
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        Ok(self.range_page(&request, true, self.inner.read_memory.reserve()).await?.0)
    }

    /// [`range`](Self::range) whose cost doesn't depend on the keys beyond the limit: they are not counted.
    pub async fn range_uncounted(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        Ok(self.range_page(&request, false, self.inner.read_memory.reserve()).await?.0)
    }

    /// [`range`](Self::range) with a given memory reservation, which is returned with the response.
    /// Without `count_all`, keys beyond the limit are not counted.
    pub(crate) async fn range_page(
        &self,
        request: &RangeRequest,
        count_all: bool,
        memory: MemoryReservation,
    ) -> Result<(RangeResponse, MemoryReservation), Error> {
        validation::check_range(request)?;
        self.inner.machine.check_corrupt()?;
        if !request.serializable {
            self.inner.read_barrier.wait().await?;
        }
        let check = |state: &State, identity: &Identity| {
            let auth = state.auth.read();
            auth.check_keys(identity, Access::Read, &request.key, &request.range_end)
        };
        let read = |state: &State, memory: &mut MemoryReservation| {
            read::page(state, request, count_all, memory)
        };
        let (mut response, memory) = self.read_reserved(memory, check, read).await?;
        self.inner.fill_header(&mut response.header);
        Ok((response, memory))
    }

    /// Reads with a memory reservation; retries after waiting when the memory budget is exhausted.
    async fn read_reserved<T>(
        &self,
        mut memory: MemoryReservation,
        check: impl Fn(&State, &Identity) -> Result<(), AuthError>,
        read: impl Fn(&State, &mut MemoryReservation) -> Result<T, Error>,
    ) -> Result<(T, MemoryReservation), Error> {
        loop {
            match self.read(&check, |state| read(state, &mut memory)).await {
                Err(Error::TooManyRequests) if memory.is_exhausted() => memory.wait().await?,
                response => return Ok((response?, memory)),
            }
        }
    }

    /// Writes one key.
    pub async fn put(&self, request: PutRequest) -> Result<PutResponse, Error> {
        validation::check_put(&request)?;
        self.inner.space.check(validation::put_bytes(&request)).await?;
        let request = InternalRaftRequest { put: Some(request), ..Default::default() };
        let Applied::Put(mut response) = self.propose(request).await? else {
            return Err(mismatched_result());
        };
        self.inner.fill_header(&mut response.header);
        Ok(response)
    }

    /// Deletes one key or a range of keys.
    pub async fn delete_range(
        &self,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Error> {
        validation::check_delete(&request)?;
        let request = InternalRaftRequest { delete_range: Some(request), ..Default::default() };
        let Applied::DeleteRange(mut response) = self.propose(request).await? else {
            return Err(mismatched_result());
        };
        self.inner.fill_header(&mut response.header);
        Ok(response)
    }

    /// Runs a transaction, which takes effect as a whole or not at all. A read-only transaction
    /// doesn't enter the log.
    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        Ok(self.txn_reserved(request).await?.0)
    }

    /// Runs a writing transaction of up to 24 MiB, with any number of operations. The configured size limit applies to
    /// each operation. Network clients get this only with [`Config::bulk_txns`](crate::Config::bulk_txns).
    pub async fn bulk_txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        validation::check_txn(&request, Limits { txn_ops: usize::MAX })?;
        let sizes = request.success.iter().chain(&request.failure).map(prost::Message::encoded_len);
        if sizes.max() > Some(self.inner.config.max_request_bytes) {
            return Err(Error::RequestTooLarge);
        }
        self.inner.space.check(validation::txn_bytes(&request)).await?;
        let identity = self.identify().await?;
        let request = InternalRaftRequest { txn: Some(request), ..Default::default() };
        let Applied::Txn(mut response) =
            self.inner.proposer.propose_bulk(&identity, request).await?
        else {
            return Err(mismatched_result());
        };
        self.inner.fill_header(&mut response.header);
        Ok(response)
    }

    /// [`txn`](Self::txn) with the memory reservation of the response.
    pub(crate) async fn txn_reserved(
        &self,
        request: TxnRequest,
    ) -> Result<(TxnResponse, MemoryReservation), Error> {
        if self.inner.config.bulk_txns && !validation::is_read_only(&request) {
            return Ok((Box::pin(self.bulk_txn(request)).await?, MemoryReservation::unlimited()));
        }
        let limits = Limits { txn_ops: self.inner.config.max_txn_ops };
        validation::check_txn(&request, limits)?;
        let (mut response, memory) = if validation::is_read_only(&request) {
            self.inner.machine.check_corrupt()?;
            if !validation::is_serializable(&request) {
                self.inner.read_barrier.wait().await?;
            }
            let check = |state: &State, identity: &Identity| {
                auth::check_txn(&state.auth.read(), &state.leases.read(), identity, &request)
            };
            let read =
                |state: &State, memory: &mut MemoryReservation| read::txn(state, &request, memory);
            self.read_reserved(self.inner.read_memory.reserve(), check, read).await?
        } else {
            self.inner.space.check(validation::txn_bytes(&request)).await?;
            let request = InternalRaftRequest { txn: Some(request), ..Default::default() };
            match self.propose(request).await? {
                Applied::Txn(response) => (response, MemoryReservation::unlimited()),
                _ => return Err(mismatched_result()),
            }
        };
        self.inner.fill_header(&mut response.header);
        Ok((response, memory))
    }

    /// Compacts the history before a revision. With `physical`, waits until this member's disk is
    /// compacted too.
    pub async fn compact(&self, request: CompactionRequest) -> Result<CompactionResponse, Error> {
        self.check_admin().await?;
        let (revision, physical) = (request.revision, request.physical);
        let request = InternalRaftRequest { compaction: Some(request), ..Default::default() };
        let Applied::Compaction(mut response) = self.propose(request).await? else {
            return Err(mismatched_result());
        };
        if physical {
            self.inner.machine.wait_compacted(revision).await?;
        }
        self.inner.fill_header(&mut response.header);
        Ok(response)
    }

    /// Grants a lease of `ttl` seconds; for id 0 the store chooses one.
    pub async fn lease_grant(&self, ttl: i64, id: i64) -> Result<LeaseGrantResponse, Error> {
        let identity = self.identify_user().await?;
        if ttl > MAX_TTL_SECONDS {
            return Err(Error::LeaseTtlTooLarge);
        }
        self.inner.space.check(validation::LEASE_BYTES).await?;
        let id = (id != 0).then_some(id);
        let mut response = self.inner.leases.grant(&identity, ttl, id).await?;
        self.inner.fill_header(&mut response.header);
        Ok(response)
    }

    /// Revokes a lease and deletes its keys.
    pub async fn lease_revoke(&self, id: i64) -> Result<(), Error> {
        let identity = self.identify_user().await?;
        self.inner.leases.revoke(&identity, id).await
    }

    /// Renews a lease; returns its time to live in seconds.
    pub async fn lease_keep_alive(&self, id: i64) -> Result<i64, Error> {
        self.check_lease(Access::Write, id).await?;
        self.inner.leases.keep_alive(id).await
    }

    /// Remaining seconds of a lease, and its keys if `keys` is set; `ttl` is -1 for an unknown
    /// lease.
    pub async fn lease_time_to_live(
        &self,
        id: i64,
        keys: bool,
    ) -> Result<LeaseTimeToLiveResponse, Error> {
        let identity = if keys {
            self.check_lease(Access::Read, id).await?
        } else {
            self.identify_user().await?
        };
        let mut response = self.inner.leases.time_to_live(id, keys).await?;
        if keys {
            identity.check_unchanged(self.inner.state().auth.read().revision())?;
        }
        self.inner.fill_header(&mut response.header);
        Ok(response)
    }

    /// Ids of all leases that this member has applied.
    pub fn lease_leases(&self) -> Vec<i64> {
        self.inner.state().leases.read().ids()
    }

    /// Lists, activates or deactivates alarms.
    pub async fn alarm(&self, request: AlarmRequest) -> Result<AlarmResponse, Error> {
        match request.action() {
            AlarmAction::Get => drop(self.identify_user().await?),
            _ => self.check_admin().await?,
        }
        let mut response = self.inner.proposer.alarm(request).await?;
        self.inner.fill_header(&mut response.header);
        Ok(response)
    }

    /// Waits until this member has applied every entry that was committed before the call; returns
    /// its revision.
    pub async fn barrier(&self) -> Result<i64, Error> {
        self.inner.read_barrier.wait().await?;
        Ok(self.revision())
    }

    /// The newest revision that this member has applied.
    pub fn revision(&self) -> i64 {
        self.inner.state().revision()
    }

    /// Revision of the last compaction; history before it can't be read.
    pub fn compacted(&self) -> Option<i64> {
        self.inner.state().compacted()
    }

    /// Watches a range of keys.
    pub fn watch(&self, spec: WatchSpec) -> Watcher {
        self.inner.machine.watch(spec)
    }

    /// Whether this member leads and has applied every entry from before its term.
    pub fn leading(&self) -> watch::Receiver<bool> {
        self.inner.leading.clone()
    }

    /// Id of the leader, if one is known.
    pub fn leader(&self) -> watch::Receiver<Option<u64>> {
        self.inner.consensus.leader()
    }

    /// Ids of members whose process has been found dead.
    pub fn peer_down(&self) -> broadcast::Receiver<u64> {
        self.inner.consensus.peer_down()
    }

    /// Describes the damage to this member's data and the remedy; `None` while none is known.
    pub fn damage(&self) -> Option<String> {
        self.inner.machine.damage()
    }

    /// This member's id.
    pub fn id(&self) -> u64 {
        self.inner.consensus.id()
    }

    /// Status of consensus, as this member knows it.
    pub fn status(&self) -> Status {
        self.inner.consensus.status()
    }

    /// Lists the members.
    pub async fn member_list(&self, linearizable: bool) -> Result<Vec<Member>, Error> {
        if linearizable {
            self.inner.read_barrier.wait().await?;
        }
        self.identify_user().await?;
        Ok(self.inner.membership.list())
    }

    /// Adds a member with these peer URLs.
    pub async fn member_add(&self, urls: Vec<String>, learner: bool) -> Result<Member, Error> {
        membership::check_urls(&urls)?;
        self.check_admin().await?;
        self.inner.membership.add(urls, learner).await
    }

    /// Removes a member permanently.
    pub async fn member_remove(&self, id: u64) -> Result<(), Error> {
        self.check_admin().await?;
        self.inner.membership.remove(id).await
    }

    /// Makes a learner a voter.
    pub async fn member_promote(&self, id: u64) -> Result<(), Error> {
        self.check_admin().await?;
        self.inner.membership.promote(id).await
    }

    /// Changes a member's peer URLs.
    pub async fn member_update(&self, id: u64, urls: Vec<String>) -> Result<(), Error> {
        self.check_admin().await?;
        self.inner.membership.update(id, urls).await
    }

    /// Transfers leadership to another voter; fails unless this member leads.
    pub async fn transfer_leader(&self, to: u64) -> Result<(), Error> {
        self.check_admin().await?;
        if !self.inner.consensus.is_leader() {
            return Err(Error::NotLeader);
        }
        Ok(self.inner.consensus.transfer_leader(to).await?)
    }

    /// A response header with the current revision and term.
    pub fn header(&self) -> ResponseHeader {
        let mut header = None;
        self.inner.fill_header(&mut header);
        header.unwrap_or_default()
    }

    /// Waits until the member has ended. After an error the process must end too.
    pub async fn closed(&self) -> Result<(), Error> {
        Ok(self.inner.consensus.closed().await?)
    }

    /// The consensus module below this store.
    pub fn consensus(&self) -> &consensus::Handle {
        &self.inner.consensus
    }
}
