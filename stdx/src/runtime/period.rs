//! A period that begins anew with each of some events.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// Milliseconds since the first call.
pub(super) fn millis() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    u64::try_from(START.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// A period that threads share.
pub(super) struct Period {
    /// End in [milliseconds](millis); 0 if it is over.
    until: AtomicU64,
}

impl Period {
    /// Creates a period that is over.
    pub(super) const fn new() -> Self {
        Self { until: AtomicU64::new(0) }
    }

    pub(super) fn set_end(&self, until: u64) {
        self.until.store(until, Ordering::Relaxed);
    }

    /// Whether the period lasts. Doesn't read the clock once it has found the period over.
    pub(super) fn lasts(&self, now: impl FnOnce() -> u64) -> bool {
        let until = self.until.load(Ordering::Relaxed);
        if until == 0 {
            return false;
        }
        // A failed exchange means a newer end.
        now() < until
            || self.until.compare_exchange(until, 0, Ordering::Relaxed, Ordering::Relaxed).is_err()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_lasts_until_its_last_end() {
        let period = Period::new();
        assert!(!period.lasts(|| 0));
        for end in [100, 1000] {
            period.set_end(end);
            assert!(period.lasts(|| end - 1));
            assert!(!period.lasts(|| end));
            assert!(!period.lasts(|| panic!("the clock is read")));
        }
    }
}
