//! Round trip to a member, including the time that both processes wait for a processor.

use std::{collections::VecDeque, time::Duration};

use parking_lot::Mutex;

/// Measurements that count: two seconds of [health messages](crate::health).
const SAMPLES: usize = 8;

/// Recent round trips to one member.
#[derive(Default)]
pub(crate) struct RoundTrips(Mutex<VecDeque<Duration>>);

impl RoundTrips {
    pub(crate) fn record(&self, round_trip: Duration) {
        let mut samples = self.0.lock();
        samples.truncate(SAMPLES - 1);
        samples.push_front(round_trip);
    }

    /// The median, so that one slow response delays no failover; zero before the first.
    pub(crate) fn usual(&self) -> Duration {
        let mut samples = Vec::from(self.0.lock().clone());
        samples.sort_unstable();
        samples.get(samples.len().saturating_sub(1) / 2).copied().unwrap_or_default()
    }
}
