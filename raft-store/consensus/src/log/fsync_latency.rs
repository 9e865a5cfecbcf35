//! Latency of the log's fsyncs: a histogram since the start, for metrics, and a recent percentile, by which the leader
//! compares its disk with its followers'.

use std::{collections::VecDeque, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// Samples kept for the percentile.
const MAX_SAMPLES: usize = 256;
/// Maximum age of samples in the percentile.
const SAMPLE_WINDOW: Duration = Duration::from_secs(10);
/// Minimum samples for a percentile.
const MIN_SAMPLES: usize = 8;

/// Histogram buckets: 1, 2, 4 … 8192 ms.
const BUCKETS: usize = 14;

/// Histogram of the log's fsyncs since the start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fsyncs {
    /// Fsyncs per bucket. The buckets' upper bounds are 1, 2, 4 … 8192 ms, inclusive.
    pub counts: [u64; BUCKETS],
    /// Fsyncs above the last bucket.
    pub slower: u64,
    /// Sum of all durations.
    pub total: Duration,
}

impl Fsyncs {
    fn record(&mut self, took: Duration) {
        let bound = |at: &usize| took <= Duration::from_millis(1 << at);
        match (0..BUCKETS).find(bound) {
            Some(at) => self.counts[at] += 1,
            None => self.slower += 1,
        }
        self.total += took;
    }
}

/// Durations of the log's fsyncs.
#[derive(Default)]
pub(crate) struct FsyncLatency {
    recent: Mutex<VecDeque<(Instant, Duration)>>,
    histogram: Mutex<Fsyncs>,
}

impl FsyncLatency {
    /// Records an fsync that has just ended.
    pub(super) fn record(&self, took: Duration) {
        self.histogram.lock().record(took);
        let mut recent = self.recent.lock();
        if recent.len() == MAX_SAMPLES {
            recent.pop_front();
        }
        recent.push_back((Instant::now(), took));
    }

    pub(crate) fn histogram(&self) -> Fsyncs {
        self.histogram.lock().clone()
    }

    /// 99th percentile of the recent fsyncs; `None` while there are too few.
    pub(crate) fn p99(&self) -> Option<Duration> {
        let mut recent: Vec<Duration> = {
            let recent = self.recent.lock();
            let is_recent = |at: &Instant| at.elapsed() < SAMPLE_WINDOW;
            recent.iter().filter(|(at, _)| is_recent(at)).map(|(_, took)| *took).collect()
        };
        if recent.len() < MIN_SAMPLES {
            return None;
        }
        recent.sort_unstable();
        Some(recent[recent.len() * 99 / 100])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    fn latency(samples: usize, took: Duration) -> FsyncLatency {
        let latency = FsyncLatency::default();
        (0..samples).for_each(|_| latency.record(took));
        latency
    }

    #[test]
    fn an_fsync_counts_in_the_first_bucket_that_is_not_below_it() {
        let latency = FsyncLatency::default();
        for millis in [1, 2, 3, 9000] {
            latency.record(MS(millis));
        }
        let histogram = latency.histogram();
        assert_eq!((&histogram.counts[..3], histogram.slower), (&[1, 1, 1][..], 1));
        assert_eq!(histogram.total, MS(9006));
    }

    #[tokio::test(start_paused = true)]
    async fn p99_needs_a_minimum_of_samples() {
        assert_eq!(latency(MIN_SAMPLES - 1, MS(1)).p99(), None);
        assert_eq!(latency(MIN_SAMPLES, MS(1)).p99(), Some(MS(1)));
    }

    #[tokio::test(start_paused = true)]
    async fn p99_shows_a_few_slow_fsyncs_among_many() {
        let latency = latency(300, MS(2));
        assert_eq!(latency.p99(), Some(MS(2)));
        (0..3).for_each(|_| latency.record(MS(50)));
        assert_eq!(latency.p99(), Some(MS(50)));
    }

    #[tokio::test(start_paused = true)]
    async fn p99_ignores_old_samples() {
        let latency = latency(MIN_SAMPLES, MS(1));
        tokio::time::advance(SAMPLE_WINDOW).await;
        assert_eq!(latency.p99(), None);
    }
}
