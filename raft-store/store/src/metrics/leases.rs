//! Counters of leases. All members count grants and revocations; only the leader counts renewals
//! and expiries.

use std::sync::atomic::{AtomicU64, Ordering};

use stdx::metrics::{Exposition, Histogram, Kind, unregistered_histogram};

/// Histogram buckets with the upper bounds 1, 2, 4 … 2^23 seconds.
const BUCKETS: usize = 24;

#[derive(Debug)]
pub(crate) struct Leases {
    revoked: AtomicU64,
    renewed: AtomicU64,
    expired: AtomicU64,
    /// Time to live of each grant in seconds.
    granted: Histogram,
}

impl Default for Leases {
    fn default() -> Self {
        let bounds: [f64; BUCKETS] = std::array::from_fn(|at| f64::from(1_u32 << at));
        let granted = unregistered_histogram(&bounds);
        Self { revoked: 0.into(), renewed: 0.into(), expired: 0.into(), granted }
    }
}

impl Leases {
    pub(crate) fn grant(&self, seconds: i64) {
        self.granted.observe(seconds.max(0) as f64);
    }

    pub(crate) fn revoke(&self) {
        add(&self.revoked, 1);
    }

    pub(crate) fn renew(&self) {
        add(&self.renewed, 1);
    }

    pub(crate) fn expire(&self, count: u64) {
        add(&self.expired, count);
    }

    pub(super) fn collect(&self, text: &mut Exposition) {
        let granted = self.granted.get_sample_count();
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        for (name, help, value) in [
            ("etcd_debugging_lease_granted_total", "Leases granted.", granted),
            ("etcd_debugging_lease_revoked_total", "Leases revoked.", count(&self.revoked)),
            ("etcd_debugging_lease_renewed_total", "Leases renewed.", count(&self.renewed)),
            ("etcd_debugging_server_lease_expired_total", "Leases expired.", count(&self.expired)),
        ] {
            text.counter(name, help, value);
        }
        let help = "Time to live of granted leases in seconds.";
        text.family("etcd_debugging_lease_ttl_total", Kind::Histogram, help);
        text.histogram(&[], &self.granted);
    }
}

fn add(counter: &AtomicU64, count: u64) {
    counter.fetch_add(count, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn granted_ttls_are_counted_in_buckets() {
        let leases = Leases::default();
        for seconds in [1, 2, 3, 60, 9_000_000_000] {
            leases.grant(seconds);
        }
        let mut text = Exposition::default();
        leases.collect(&mut text);
        let text = text.finish();
        for line in [
            "etcd_debugging_lease_granted_total 5",
            "etcd_debugging_lease_ttl_total_bucket{le=\"1\"} 1",
            "etcd_debugging_lease_ttl_total_bucket{le=\"4\"} 3",
            "etcd_debugging_lease_ttl_total_bucket{le=\"64\"} 4",
            "etcd_debugging_lease_ttl_total_bucket{le=\"8388608\"} 4",
            "etcd_debugging_lease_ttl_total_bucket{le=\"+Inf\"} 5",
            "etcd_debugging_lease_ttl_total_sum 9000000066",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
