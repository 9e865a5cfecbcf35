//! Periodic compaction of an external store. The API servers elect the one that compacts by a transaction on the key
//! `compact_rev_key`, as upstream's do.
//!
//! The compacted revision was the latest one an interval earlier, so that open watches and paged lists can continue
//! for at least that time.

use bytes::Bytes;
use proto::etcdserverpb as pb;
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;

use super::Inner;
use crate::storage::{Error, embedded};

/// Election key: its version counts compactions, its value is the revision at the latest one.
const ELECTION_KEY: &[u8] = b"compact_rev_key";

/// Result of the last election.
#[derive(Default)]
pub(super) struct Round {
    /// Version of the election key.
    version: i64,
    /// Revision to compact next.
    revision: i64,
}

/// Takes part in elections until shutdown.
pub(super) async fn run(inner: Arc<Inner>, every: Duration, shutdown: Shutdown) {
    let mut round = Round::default();
    let mut failures = stdx::FailureLog::new("compaction of the store");
    while shutdown.guard(tokio::time::sleep(every)).await.is_some() {
        match shutdown.guard(run_round(&inner, &mut round)).await {
            Some(result) => failures.record(&result),
            None => return,
        }
    }
}

/// Runs one election, and compacts if this server wins. Returns whether it does.
pub(super) async fn run_round(inner: &Inner, round: &mut Round) -> Result<bool, Error> {
    use pb::compare::{CompareResult, CompareTarget, TargetUnion};
    use pb::request_op::Request;
    let key = Bytes::from_static(ELECTION_KEY);
    let op = |request| pb::RequestOp { request: Some(request) };
    let value: Bytes = round.revision.to_string().into();
    let request = pb::TxnRequest {
        compare: vec![pb::Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Version.into(),
            key: key.clone(),
            range_end: Bytes::new(),
            target_union: Some(TargetUnion::Version(round.version)),
        }],
        success: vec![op(Request::RequestPut(pb::PutRequest {
            key: key.clone(),
            value,
            ..Default::default()
        }))],
        failure: vec![op(Request::RequestRange(pb::RangeRequest { key, ..Default::default() }))],
    };
    // If a retry finds its own first attempt committed, it loses the election and this round is skipped.
    let call = |at: usize| {
        let (mut kv, request) = (inner.endpoints.kv(at), request.clone());
        async move { kv.txn(request).await }
    };
    let response = inner.endpoints.call(call).await?.into_inner();
    let present = inner.learn(response.header.as_ref());
    let old = std::mem::replace(&mut round.revision, present);
    if !response.succeeded {
        let found = response.responses.into_iter().find_map(|op| match op.response? {
            pb::response_op::Response::ResponseRange(range) => range.kvs.into_iter().next(),
            _ => None,
        });
        round.version = found.map_or(0, |kv| kv.version);
        return Ok(false);
    }
    round.version += 1;
    if old == 0 {
        return Ok(true);
    }
    let request = pb::CompactionRequest { revision: old, physical: false };
    let call = |at: usize| {
        let mut kv = inner.endpoints.kv(at);
        async move { kv.compact(request).await }
    };
    match inner.endpoints.call(call).await {
        Ok(response) => {
            let header = response.into_inner().header;
            tracing::debug!(
                revision = old,
                now = embedded::revision(header.as_ref()),
                "store compacted"
            );
            Ok(true)
        }
        // Another server has compacted a later revision.
        Err(Error::Compacted) => Ok(true),
        Err(error) => Err(error),
    }
}
