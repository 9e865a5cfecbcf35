//! The harness's waits, with pauses that grow. Each poll is a request or a process: at the full rate, a dozen waiting
//! tests would take the processors from the clusters that they wait for.

use std::time::{Duration, Instant};

const MAX_PAUSE: Duration = Duration::from_millis(200);

/// Pauses between two polls of a wait.
pub async fn pause(started: Instant) {
    tokio::time::sleep((started.elapsed() / 4).clamp(harness::POLL_INTERVAL, MAX_PAUSE)).await;
}

/// Waits until `find` returns a value; panics with `name` after [`harness::WAIT_TIMEOUT`].
pub async fn until_some<T, F: Future<Output = Option<T>>>(
    name: &str,
    mut find: impl FnMut() -> F,
) -> T {
    let started = Instant::now();
    harness::until_some(name, || {
        let found = Box::pin(find());
        async move {
            let found = found.await;
            if found.is_none() {
                pause(started).await;
            }
            found
        }
    })
    .await
}

/// [`until_some`] for a condition; returns the time that it took.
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
