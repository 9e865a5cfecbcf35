//! Revokes expired leases through the Raft log, while this member leads.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, LeaseRevokeRequest};

use super::Lessor;

/// Revocations proposed at once. Each is a log entry, and all are written to the log together.
const MAX_CONCURRENT_REVOCATIONS: usize = 1000;
/// Delay before a failed revocation is retried.
const REVOCATION_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Longest wait while no lease is about to expire.
const MAX_IDLE_WAIT: Duration = Duration::from_secs(60);

/// Revokes expired leases until the task is aborted.
pub(crate) async fn run(lessor: Arc<Lessor>, consensus: consensus::Handle) {
    let mut failures = stdx::FailureLog::new("revocation of expired leases");
    loop {
        let wait = match lessor.next_deadline() {
            Some(end) => end,
            None => tokio::time::Instant::now() + MAX_IDLE_WAIT,
        };
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(wait) => {}
            () = lessor.earlier_deadline.notified() => continue,
        }
        let Some(term) = lessor.term() else { continue };
        let expired = lessor.take_expired(MAX_CONCURRENT_REVOCATIONS);
        let revoking = expired.iter().map(|id| consensus.propose_in_term(term, revocation(*id)));
        let outcomes = futures::future::join_all(revoking).await;
        let mut failed = 0;
        for (id, outcome) in expired.iter().zip(outcomes) {
            failures.record(&outcome);
            if outcome.is_err() {
                failed += 1;
                lessor.retry(*id, REVOCATION_RETRY_DELAY);
            }
        }
        lessor.counts.expire((expired.len() - failed) as u64);
        if !expired.is_empty() {
            tracing::debug!(count = expired.len(), failed, "expired leases revoked");
        }
    }
}

fn revocation(id: i64) -> Bytes {
    let lease_revoke = Some(LeaseRevokeRequest { id });
    InternalRaftRequest { lease_revoke, ..InternalRaftRequest::default() }.encode_to_vec().into()
}
