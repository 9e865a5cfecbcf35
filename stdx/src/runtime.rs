//! The tokio runtime of a process, whose threads yield their processor while many requests wait.
//!
//! A thread that sleeps is woken by the next packet, and usually preempts whichever thread runs: another of this process, or
//! a client on the same machine that was about to send more. So a saturated machine still serves requests one by one, with
//! a switch between threads for each. A thread that yields before it sleeps finds a batch of requests when it runs again.
//! If no other thread needs the processor, the yield returns at once.
//!
//! Beside programs that compute all the time, a yield costs their time slices. A few clients would feel that in each
//! response, so threads yield only after a [report](report_waiting) of many.

use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tokio::runtime::{Builder, Runtime};

/// Number of waiting requests from which threads yield.
const MANY_REQUESTS: usize = 32;
/// Time after a report for which they do.
const YIELD_MILLIS: u64 = 100;

static YIELDING: Yielding = Yielding { until: AtomicU64::new(0) };

/// Creates a runtime with a thread for each processor.
pub fn new() -> io::Result<Runtime> {
    let before_sleep = || {
        if YIELDING.is_on(millis) {
            std::thread::yield_now();
        }
    };
    Builder::new_multi_thread().enable_all().on_thread_park(before_sleep).build()
}

/// Reports a number of short requests that wait at the same time.
pub fn report_waiting(requests: usize) {
    YIELDING.report(requests, millis);
}

/// Milliseconds since the first call.
fn millis() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    u64::try_from(START.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// The period in which threads yield. Its methods read the clock only under load.
struct Yielding {
    /// End in [milliseconds](millis); 0 if there is none.
    until: AtomicU64,
}

impl Yielding {
    fn report(&self, requests: usize, now: impl FnOnce() -> u64) {
        if requests >= MANY_REQUESTS {
            self.until.store(now() + YIELD_MILLIS, Ordering::Relaxed);
        }
    }

    fn is_on(&self, now: impl FnOnce() -> u64) -> bool {
        let until = self.until.load(Ordering::Relaxed);
        if until == 0 {
            return false;
        }
        // A failed exchange means a newer report.
        now() < until
            || self.until.compare_exchange(until, 0, Ordering::Relaxed, Ordering::Relaxed).is_err()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_yield_for_a_while_after_many_requests_have_waited() {
        let yielding = Yielding { until: AtomicU64::new(0) };
        yielding.report(MANY_REQUESTS - 1, || 0);
        assert!(!yielding.is_on(|| 0));
        for at in [0, 1000] {
            yielding.report(MANY_REQUESTS, || at);
            yielding.report(1, || at + 1);
            assert!(yielding.is_on(|| at + YIELD_MILLIS - 1));
            assert!(!yielding.is_on(|| at + YIELD_MILLIS));
        }
    }
}
