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

/// Runs a pass, and returns with its result how long to pause before the next one.
///
/// Only the computation before the first wait is measured, which leaves out the API server's work on the writes.
pub(crate) async fn with_pause<F: Future>(pass: F) -> (F::Output, Duration) {
    let mut pass = pin!(pass);
    let began = Instant::now();
    let first = futures::poll!(&mut pass);
    let took = began.elapsed();
    let pause = if took < EXPENSIVE { Duration::ZERO } else { (9 * took).min(MAX_PAUSE) };
    match first {
        Poll::Ready(result) => (result, pause),
        Poll::Pending => (pass.await, pause),
    }
}

/// Runs a pass of a loop, and pauses after it if it was expensive.
pub(crate) async fn then_pause<F: Future>(pass: F) -> F::Output {
    let (result, pause) = with_pause(pass).await;
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
    result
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
