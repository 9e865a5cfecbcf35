//! Limits the share of a processor that one key or loop takes.
//!
//! A ReplicaSet looks at all its Pods whenever one changes, and a loop at all nodes, so a rollout or a growing cluster
//! would cost the square of their number. A pause after each expensive pass limits that to a tenth of a processor; the
//! changes meanwhile share one pass.

use std::{pin::pin, task::Poll, time::Duration};
use tokio::time::Instant;

/// Computation from which a pass is followed by a pause.
const EXPENSIVE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// The pause that follows a computation of this length.
pub(crate) fn pause_after(took: Duration) -> Duration {
    if took < EXPENSIVE { Duration::ZERO } else { (9 * took).min(MAX_PAUSE) }
}

/// Runs a pass, and returns with its result how long to pause before the next one.
///
/// Only the time before the first wait is measured. That leaves out most of the API server's work on the writes.
pub(crate) async fn with_pause<F: Future>(pass: F) -> (F::Output, Duration) {
    let mut pass = pin!(pass);
    let began = Instant::now();
    let first = futures::poll!(&mut pass);
    let pause = pause_after(began.elapsed());
    match first {
        Poll::Ready(result) => (result, pause),
        Poll::Pending => (pass.await, pause),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_follows_a_long_computation() {
        // Like a computation, `advance` moves the clock before it first waits.
        let ((), pause) = with_pause(tokio::time::advance(EXPENSIVE)).await;
        assert_eq!(pause, 9 * EXPENSIVE);
    }

    #[tokio::test(start_paused = true)]
    async fn no_pause_follows_a_long_wait() {
        let ((), pause) = with_pause(tokio::time::sleep(MAX_PAUSE)).await;
        assert_eq!(pause, Duration::ZERO);
    }
}
