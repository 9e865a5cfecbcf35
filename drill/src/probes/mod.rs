//! Probes: clients that use one function of the cluster again and again.

pub(crate) mod components;
pub(crate) mod data;
pub(crate) mod http;
pub(crate) mod pods;

use crate::error::{Result, within};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use std::time::{Duration, Instant};

/// Time after which a probe sends its next request although the last is open. A request that a dead server has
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
    loop {
        let latest = Instant::now();
        open.push(within(timeout, attempt()).map(move |result| (latest, result)));
        let mut next = latest + HEDGE_DELAY.max(interval);
        loop {
            let (began, result) = tokio::select! {
                () = tokio::time::sleep_until(next.into()) => break,
                Some(done) = open.next() => done,
            };
            match result {
                Ok(true) => record(Instant::now(), Ok(())),
                Ok(false) => {}
                Err(error) => record(began, Err(error)),
            }
            if began == latest {
                next = latest + interval;
            }
        }
    }
}
