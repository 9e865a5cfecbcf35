//! Applies log entries to the state, one function per kind of request. Depends on nothing but the
//! state and the entry: no clock, no randomness, no local setting.

use prost::Message as _;
use proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, CompactionResponse, InternalRaftRequest,
    LeaseGrantRequest, LeaseGrantResponse, alarm_request::AlarmAction,
};
use proto::membershippb::ClusterMemberAttrSetRequest;

use crate::{
    Error,
    auth::{self, Identity, TokenChange},
    pending::Applied,
    state::{
        schema::KeyKind,
        write::{Failure, Writer},
    },
    validation,
};

/// A lease that an entry granted or revoked, for the leader's timers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaseChange {
    /// Id, and time to live in seconds.
    Granted(i64, i64),
    /// Id.
    Revoked(i64),
}

/// Changes that concern this member's memory besides the replicated state.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub(crate) leases: Vec<LeaseChange>,
    pub(crate) tokens: Vec<TokenChange>,
}

/// A log entry to apply.
#[derive(Debug)]
pub(crate) struct Incoming<'a> {
    /// Borrowed, because the message has room for every kind of request. Its content is taken.
    pub(crate) request: &'a mut InternalRaftRequest,
    pub(crate) index: u64,
    /// Whether a proposal on this member waits for the response.
    pub(crate) has_waiter: bool,
}

pub(crate) fn apply(
    writer: &mut Writer<'_>,
    incoming: Incoming<'_>,
    effects: &mut Effects,
) -> Result<Applied, Failure> {
    let Incoming { request, index, has_waiter } = incoming;
    let identity = Identity::of(request.header.as_ref());
    if auth::needs_admin(request) {
        writer.state.auth.read().check_admin(&identity).map_err(Error::from)?;
    }
    check_alarms(writer, request)?;
    check_permissions(writer, &identity, request)?;
    let leases = &mut effects.leases;
    let applied = if let Some(put) = request.put.take() {
        Applied::Put(writer.put(put)?)
    } else if let Some(txn) = request.txn.take() {
        Applied::Txn(writer.txn(txn, has_waiter)?)
    } else if let Some(delete) = request.delete_range.take() {
        Applied::DeleteRange(writer.delete_range(&delete)?)
    } else if let Some(grant) = request.lease_grant.take() {
        Applied::LeaseGrant(grant_lease(writer, &grant, leases)?)
    } else if let Some(revoke) = request.lease_revoke.take() {
        revoke_lease(writer, revoke.id, leases)?;
        Applied::Done
    } else if let Some(compaction) = request.compaction.take() {
        let header = Some(writer.compact(compaction.revision)?);
        Applied::Compaction(CompactionResponse { header })
    } else if let Some(alarm) = request.alarm.take() {
        Applied::Alarm(change_alarm(writer, alarm))
    } else if let Some(checkpoints) = request.lease_checkpoint.take() {
        let mut all = writer.state.leases.write();
        for checkpoint in checkpoints.checkpoints {
            all.checkpoint(&mut writer.batch, checkpoint.id, checkpoint.remaining_ttl);
        }
        Applied::Done
    } else if let Some(attributes) = request.cluster_member_attr_set.take() {
        set_member_attributes(writer, attributes);
        Applied::Done
    } else {
        let tokens = &mut effects.tokens;
        auth::apply(writer, request, index, tokens).map_err(Error::from)?
    };
    writer.finish();
    Ok(applied)
}

/// Rejects a request that its user has no permission for.
fn check_permissions(
    writer: &Writer<'_>,
    identity: &Identity,
    request: &InternalRaftRequest,
) -> Result<(), Error> {
    let auth = writer.state.auth.read();
    if !auth.is_enabled() {
        return Ok(());
    }
    Ok(auth::check_entry(&auth, &writer.state.leases.read(), identity, request)?)
}

/// Rejects a request that an active alarm forbids.
fn check_alarms(writer: &Writer<'_>, request: &InternalRaftRequest) -> Result<(), Error> {
    let alarms = writer.state.alarms.read();
    let writes = request.put.is_some()
        || request.txn.is_some()
        || request.delete_range.is_some()
        || request.compaction.is_some()
        || request.lease_grant.is_some()
        || request.lease_revoke.is_some();
    if writes && alarms.is_active(AlarmType::Corrupt) {
        return Err(Error::Corrupt);
    }
    let grows = request.put.is_some()
        || request.lease_grant.is_some()
        || request.txn.as_ref().is_some_and(|txn| validation::txn_bytes(txn) > 0);
    if grows && alarms.is_active(AlarmType::Nospace) {
        return Err(Error::NoSpace);
    }
    Ok(())
}

fn grant_lease(
    writer: &mut Writer<'_>,
    grant: &LeaseGrantRequest,
    changes: &mut Vec<LeaseChange>,
) -> Result<LeaseGrantResponse, Error> {
    let (id, ttl) = (grant.id, grant.ttl);
    let mut leases = writer.state.leases.write();
    if leases.contains(id) {
        return Err(Error::LeaseExists);
    }
    leases.grant(&mut writer.batch, id, ttl);
    changes.push(LeaseChange::Granted(id, ttl));
    Ok(LeaseGrantResponse { id, ttl, ..LeaseGrantResponse::default() })
}

/// Revokes a lease and deletes its keys, in one revision.
fn revoke_lease(
    writer: &mut Writer<'_>,
    id: i64,
    changes: &mut Vec<LeaseChange>,
) -> Result<(), Failure> {
    let lease = writer.state.leases.write().remove(&mut writer.batch, id);
    let lease = lease.ok_or(Error::LeaseNotFound)?;
    changes.push(LeaseChange::Revoked(id));
    for key in lease.keys {
        writer.delete(key)?;
    }
    Ok(())
}

fn change_alarm(writer: &mut Writer<'_>, request: AlarmRequest) -> AlarmResponse {
    let (kind, action) = (request.alarm(), request.action());
    let member = AlarmMember { member_id: request.member_id, alarm: request.alarm };
    let mut alarms = writer.state.alarms.write();
    let changed = match action {
        AlarmAction::Get => alarms.list(kind),
        AlarmAction::Activate if kind != AlarmType::None => {
            alarms.activate(&mut writer.batch, member);
            vec![member]
        }
        AlarmAction::Deactivate if alarms.deactivate(&mut writer.batch, member) => vec![member],
        AlarmAction::Activate | AlarmAction::Deactivate => Vec::new(),
    };
    AlarmResponse { header: None, alarms: changed }
}

fn set_member_attributes(writer: &mut Writer<'_>, request: ClusterMemberAttrSetRequest) {
    let attributes = request.member_attributes.unwrap_or_default();
    let key = request.member_id.to_be_bytes();
    writer.batch.put(KeyKind::Member, &key, &attributes.encode_to_vec());
    writer.state.members.write().insert(request.member_id, attributes);
}
