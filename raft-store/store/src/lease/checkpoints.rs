//! Lease checkpoints: the remaining seconds of long leases, written to the log periodically.
//! Without them each change of leader restarts every lease, and a lease that is never renewed may
//! never expire.
//!
//! Off by default, as etcd's feature gate `LeaseCheckpoint` is: it costs log entries.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest};

use super::Lessor;

const MAX_LEASES_PER_ENTRY: usize = 1000;

/// Writes checkpoints of all leases that have not been renewed for an interval, while this member
/// leads.
pub(crate) async fn run(lessor: Arc<Lessor>, consensus: consensus::Handle, every: Duration) {
    let mut ticks = tokio::time::interval(every);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut failures = stdx::FailureLog::new("lease checkpoint");
    loop {
        ticks.tick().await;
        let Some(term) = lessor.term() else { continue };
        for group in lessor.unrenewed(every).chunks(MAX_LEASES_PER_ENTRY) {
            failures.record(&consensus.propose_in_term(term, entry(group.to_vec())).await);
        }
    }
}

/// A log entry with checkpoints. Remaining seconds of 0 clear a checkpoint.
pub(super) fn entry(checkpoints: Vec<LeaseCheckpoint>) -> Bytes {
    let lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints });
    InternalRaftRequest { lease_checkpoint, ..Default::default() }.encode_to_vec().into()
}
