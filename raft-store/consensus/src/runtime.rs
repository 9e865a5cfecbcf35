//! openraft's async runtime: tokio, with random numbers from [`stdx::simulated`], so that the
//! deterministic simulation controls election timeouts, too. Its tasks join a [`task_group`].

use std::{future::Future, panic::AssertUnwindSafe, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use openraft::{
    OptionalSend,
    rt::{AsyncRuntime, deterministic_rng::DeterministicRng},
};

use crate::task_group;

mod tokio_runtime {
    #![allow(deprecated, reason = "the alias saves a dependency on another crate")]

    pub(super) type Tokio = openraft::impls::TokioRuntime;
}
use tokio_runtime::Tokio;

type Seeded = DeterministicRng<Tokio>;

/// Reason why a task has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    #[error("task panicked")]
    Panicked,
    #[error("task was cancelled")]
    Cancelled,
}

#[derive(Debug)]
pub(crate) struct Runtime {
    tokio: Tokio,
}

impl AsyncRuntime for Runtime {
    type JoinError = JoinError;
    type JoinHandle<T: OptionalSend + 'static> = BoxFuture<'static, Result<T, JoinError>>;
    type Sleep = <Tokio as AsyncRuntime>::Sleep;
    type Instant = <Tokio as AsyncRuntime>::Instant;
    type TimeoutError = <Tokio as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <Tokio as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <Seeded as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <Tokio as AsyncRuntime>::Mpsc;
    type Watch = <Tokio as AsyncRuntime>::Watch;
    type Oneshot = <Tokio as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <Tokio as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (done, outcome) = tokio::sync::oneshot::channel();
        let task = AssertUnwindSafe(future).catch_unwind().map(|outcome| {
            _ = done.send(outcome.map_err(|_| JoinError::Panicked));
        });
        task_group::spawn_in_current("openraft", task);
        outcome.map(|outcome| outcome.unwrap_or(Err(JoinError::Cancelled))).boxed()
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Tokio::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Tokio::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        matches!(error, JoinError::Panicked)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        let seeded = Seeded::scope(stdx::simulated::random(), async { Seeded::thread_rng() });
        seeded.now_or_never().expect("the future is always ready")
    }

    fn new(threads: usize) -> Self {
        Self { tokio: Tokio::new(threads) }
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.tokio.block_on(future)
    }
}
