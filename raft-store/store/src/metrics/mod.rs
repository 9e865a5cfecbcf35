//! Metrics in the Prometheus text format, under etcd's names, so that its alerts and dashboards
//! work.

mod chunked_body;
pub(crate) mod exposition;
pub(crate) mod expvar;
mod frame_counter;
mod grpc;
mod leases;
#[cfg(test)]
pub(crate) mod names;

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use grpc::Grpc;
pub(crate) use leases::Leases;

/// Counters that belong to no other component.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) grpc: Grpc,
    /// Encodes the metrics of a component that runs beside the member.
    pub(crate) extra: std::sync::OnceLock<fn() -> String>,
    leader: Mutex<Option<u64>>,
    leader_changes: AtomicU64,
    /// Successful requests to `/health`.
    pub(crate) healthy: AtomicU64,
    /// Failed requests to `/health`.
    pub(crate) unhealthy: AtomicU64,
    /// Watch streams that are open.
    pub(crate) watch_streams: AtomicU64,
}

pub(crate) fn increment(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl Metrics {
    /// Counts a change of leader.
    pub(crate) fn record_leader(&self, leader: Option<u64>) {
        let mut last = self.leader.lock();
        if leader.is_some() && *last != leader {
            *last = leader;
            increment(&self.leader_changes);
        }
    }
}
