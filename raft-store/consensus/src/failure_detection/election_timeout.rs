//! The election timeout, which grows with the delays that this member observes.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::config::DEFAULT_ELECTION;

/// Limit of the growth.
const MAX_TIMEOUT: Duration = Duration::from_secs(5);
/// Growth per delay. On a machine that is short of processor time, the longest delays are many times the usual ones.
const DELAY_FACTOR: u32 = 16;
/// Time for which a delay counts.
const DELAY_LIFETIME: Duration = Duration::from_secs(60);

/// openraft's election timeout, which can't change while it runs. It waits 2.5 times as long for a silent leader, and
/// this long for a vote.
pub(crate) fn fixed_election_timeout(configured: Duration) -> Duration {
    if configured == DEFAULT_ELECTION { MAX_TIMEOUT / 2 } else { configured }
}

/// Silence after which a leader is replaced although its host answers.
pub(super) struct ElectionTimeout {
    pub(super) configured: Duration,
    /// The longest recent delay, and when it was observed.
    delay: Mutex<(Duration, Instant)>,
}

impl ElectionTimeout {
    pub(super) fn new(configured: Duration) -> Self {
        Self { configured, delay: Mutex::new((Duration::ZERO, Instant::now())) }
    }

    /// Records time in which this process did not run.
    pub(super) fn record_delay(&self, delay: Duration) {
        if delay >= self.delay() {
            *self.delay.lock() = (delay, Instant::now());
        }
    }

    /// Lengthens the timeout by one that may have been too short.
    pub(super) fn back_off(&self, expired: Duration) {
        self.record_delay(expired / DELAY_FACTOR);
    }

    /// The timeout, given the longest delay of a heartbeat and the round trip.
    pub(super) fn get(&self, heartbeat_delay: Duration, round_trip: Duration) -> Duration {
        let growth = self.delay().max(heartbeat_delay) * DELAY_FACTOR + round_trip * 4;
        (DEFAULT_ELECTION.min(self.configured) + growth).min(MAX_TIMEOUT).max(self.configured)
    }

    fn delay(&self) -> Duration {
        let (delay, at) = *self.delay.lock();
        if at.elapsed() < DELAY_LIFETIME { delay } else { Duration::ZERO }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    #[tokio::test(start_paused = true)]
    async fn the_timeout_grows_with_delays_up_to_a_limit_and_shrinks_again() {
        let timeout = ElectionTimeout::new(DEFAULT_ELECTION);
        assert_eq!(timeout.get(MS(0), MS(300)), MS(1700));
        timeout.back_off(MS(500));
        assert_eq!(timeout.get(MS(0), MS(0)), MS(1000));
        timeout.record_delay(MS(900));
        assert_eq!(timeout.get(MS(0), MS(0)), MAX_TIMEOUT);
        tokio::time::advance(DELAY_LIFETIME).await;
        assert_eq!(timeout.get(MS(0), MS(0)), DEFAULT_ELECTION);
        assert_eq!(ElectionTimeout::new(MS(9000)).get(MS(0), MS(0)), MS(9000));
    }
}
