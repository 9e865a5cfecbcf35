//! Retries for the steps of `init` and `join`, which must get slower on slow machines, not fail.

use anyhow::Result;
use std::time::Duration;
use stdx::{FailureLog, backoff::Backoff};
use tokio::time::Instant;

/// Longest time for one step.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(15 * 60);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// Repeats API requests while they fail in a way that may pass.
pub(super) async fn requests<T, F: Future<Output = Result<T>>>(
    attempt: impl Fn() -> F,
) -> Result<T> {
    let (end, mut backoff) = (Instant::now() + STEP_TIMEOUT, BACKOFF);
    let mut log = FailureLog::new("request to the masters");
    loop {
        match attempt().await {
            Err(error)
                if error.downcast_ref().is_some_and(client::Error::retryable)
                    && Instant::now() < end =>
            {
                log.failed(format_args!("{error:#}"));
            }
            result => return result.inspect(|_| log.succeeded()),
        }
        backoff.sleep().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context;

    #[tokio::test(start_paused = true)]
    async fn timeouts_are_retried_for_minutes_and_refusals_are_not() {
        let start = Instant::now();
        let refused = || async {
            Err::<(), _>(client::Error::refused(403, "Forbidden", "no")).context("a step")
        };
        assert!(requests(refused).await.is_err() && start.elapsed().is_zero());
        let slow = || async {
            let is_over = start.elapsed() > Duration::from_secs(300);
            is_over.then_some(()).ok_or(client::Error::Timeout(Duration::ZERO)).context("a step")
        };
        requests(slow).await.unwrap();
    }
}
