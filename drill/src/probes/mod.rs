//! Probes: clients that use one function of the cluster again and again.

pub(crate) mod components;
pub(crate) mod data;
pub(crate) mod http;
pub(crate) mod pods;

use crate::error::{Result, within};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use std::time::{Duration, Instant};

/// Least time after which a probe sends its next request although the last is open. A request that a dead server has
/// swallowed would otherwise make the probe measure its own timeout.
const HEDGE_DELAY: Duration = Duration::from_millis(250);
/// Timeout of requests to masters.
pub(crate) const API_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of requests to Pods, DNS and the user's URLs.
pub(crate) const NETWORK_TIMEOUT: Duration = Duration::from_secs(2);

/// Repeats an attempt for ever. Records the end of each that returns `true`, and the start of each that fails.
pub(crate) async fn repeat<F: Future<Output = Result<bool>>>(
    interval: Duration,
    timeout: Duration,
    record: impl Fn(Instant, Result<()>),
    mut attempt: impl FnMut() -> F,
) {
    let mut open = FuturesUnordered::new();
    // Time that the last response took. A server that is only slow must not get more and more requests at once.
    let mut latency = timeout;
    loop {
        let latest = tokio::time::Instant::now();
        open.push(within(timeout, attempt()).map(move |result| (latest, result)));
        let mut next = latest + HEDGE_DELAY.max(interval).max(latency * 3);
        loop {
            let (began, result) = tokio::select! {
                () = tokio::time::sleep_until(next) => break,
                Some(done) = open.next() => done,
            };
            if result.is_ok() {
                latency = began.elapsed();
            }
            match result {
                Ok(true) => record(Instant::now(), Ok(())),
                Ok(false) => {}
                Err(error) => record(began.into_std(), Err(error)),
            }
            if began == latest {
                next = latest + interval;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    /// Requests that a probe starts in ten seconds, if the first and the later ones take so many milliseconds.
    async fn requests(first: u64, later: u64) -> usize {
        let count = Cell::new(0);
        let attempt = || {
            let latency = if count.replace(count.get() + 1) == 0 { first } else { later };
            tokio::time::sleep(Duration::from_millis(latency)).map(|()| Ok(true))
        };
        let probe = repeat(Duration::from_millis(25), API_TIMEOUT, |_, _| {}, attempt);
        let _ = tokio::time::timeout(Duration::from_secs(10), probe).await;
        count.get()
    }

    #[tokio::test(start_paused = true)]
    async fn requests_overlap_at_a_hung_server_but_not_at_a_slow_one() {
        assert_eq!((requests(1, 60_000).await, requests(3000, 3000).await), (41, 4));
    }
}
