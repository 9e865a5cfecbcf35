//! Attempts of a write that conflicts with other writers.
//!
//! Each conflict means that another write has succeeded, so their number says nothing about this one. As in upstream's
//! `GuaranteedUpdate`, only the request's timeout ends the attempts.

use std::time::Duration;
use stdx::backoff::Backoff;
use tokio::time::Instant;

use super::Call;

/// Attempts without a delay: most conflicts are with a single other write.
const IMMEDIATE: usize = 3;
/// Upper bounds of the random delays after that.
const DELAYS: Backoff = Backoff::new(Duration::from_millis(4), Duration::from_millis(250));

pub(crate) struct Attempts {
    count: usize,
    delays: Backoff,
    started: Instant,
    timeout: Duration,
}

impl Attempts {
    pub(crate) fn of(call: &Call) -> Self {
        let timeout = call.server.config.request_timeout;
        Self { count: 0, delays: DELAYS, started: Instant::now(), timeout }
    }

    /// Waits for the next attempt; `false` after the timeout.
    pub(crate) async fn next(&mut self) -> bool {
        self.count += 1;
        if self.count <= IMMEDIATE {
            return true;
        }
        let delay = self.delays.next_delay().mul_f64(rand::random());
        tokio::time::sleep(delay).await;
        self.started.elapsed() < self.timeout
    }

    pub(crate) fn is_retry(&self) -> bool {
        self.count > 1
    }
}
