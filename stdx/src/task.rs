//! Named tasks: a panic is logged with the task's name.

use futures::FutureExt;
use std::{future::poll_fn, panic::AssertUnwindSafe, pin::pin};
use tokio::{runtime::RuntimeFlavor, task::JoinHandle};

/// Spawns a named task. A panic is logged as an error and propagates to the join handle.
pub fn spawn<F>(name: &'static str, future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    // An `async` block would hold the future twice, and move it when it starts.
    tokio::spawn(AssertUnwindSafe(future).catch_unwind().map(move |outcome| {
        outcome.unwrap_or_else(|panic| {
            tracing::error!(task = name, "task panicked");
            std::panic::resume_unwind(panic)
        })
    }))
}

/// Runs blocking work without delaying other tasks: `block_in_place` on a multi-threaded runtime, a plain call
/// otherwise.
pub fn in_place<T>(work: impl FnOnce() -> T) -> T {
    match tokio::runtime::Handle::try_current() {
        Ok(runtime) if runtime.runtime_flavor() == RuntimeFlavor::MultiThread => {
            tokio::task::block_in_place(work)
        }
        _ => work(),
    }
}

/// Polls a future under [`in_place`], for futures whose polls may block.
pub async fn poll_in_place<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|context| in_place(|| future.as_mut().poll(context))).await
}
