//! Polling for a condition in tests, instead of sleeping for a fixed time. Works in real and in paused time.

use std::future::ready;
use std::time::Duration;
use tokio::time::Instant;

/// Time between two evaluations of a condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Time after which a condition that doesn't hold fails its test. Generous, as machines can be slow and busy.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// Polls until `find` returns a value; `None` after the timeout.
pub async fn poll<T, F: Future<Output = Option<T>>>(
    timeout: Duration,
    mut find: impl FnMut() -> F,
) -> Option<T> {
    let end = Instant::now() + timeout;
    loop {
        if let Some(found) = find().await {
            return Some(found);
        }
        if Instant::now() >= end {
            return None;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Polls until `condition` holds; `false` after the timeout.
pub async fn holds(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    poll(timeout, || ready(condition().then_some(()))).await.is_some()
}

/// Waits until `find` returns a value; panics with `name` after [`WAIT_TIMEOUT`].
pub async fn until_some<T, F: Future<Output = Option<T>>>(
    name: &str,
    find: impl FnMut() -> F,
) -> T {
    poll(WAIT_TIMEOUT, find).await.unwrap_or_else(|| panic!("timed out waiting until {name}"))
}

/// Waits until `condition` holds and returns the time that took; panics with `name` after [`WAIT_TIMEOUT`].
pub async fn until<F: Future<Output = bool>>(
    name: &str,
    mut condition: impl FnMut() -> F,
) -> Duration {
    let started = Instant::now();
    until_some(name, || {
        let holds = condition();
        async move { holds.await.then_some(()) }
    })
    .await;
    started.elapsed()
}

/// [`until`] for a condition that is not asynchronous.
pub async fn wait_until(name: &str, mut condition: impl FnMut() -> bool) {
    until(name, || ready(condition())).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "timed out waiting until the Pod is ready")]
    async fn a_timeout_names_its_condition() {
        wait_until("the Pod is ready", || false).await;
    }
}
