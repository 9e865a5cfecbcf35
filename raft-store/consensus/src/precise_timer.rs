//! A timer for delays below a millisecond, which tokio's timers round up to one or two.

use std::{
    io,
    os::fd::{AsFd, AsRawFd, RawFd},
    time::{Duration, Instant},
};

use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use tokio::io::{Interest, unix::AsyncFd};

/// A `timerfd`. The default has none and uses tokio's timer, as virtual time requires.
#[derive(Default)]
pub(crate) struct PreciseTimer(Option<AsyncFd<Descriptor>>);

struct Descriptor(TimerFd);

impl AsRawFd for Descriptor {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_fd().as_raw_fd()
    }
}

impl PreciseTimer {
    pub(crate) fn new() -> io::Result<Self> {
        (!stdx::simulated::is_on()).then(open).transpose().map(Self)
    }

    /// Waits at least this long. Dropping the future stops the timer.
    pub(crate) async fn sleep(&mut self, duration: Duration) {
        if let Some(timer) = &self.0 {
            match wait(timer, duration).await {
                Ok(()) => return,
                Err(error) => tracing::debug!(%error, "timerfd failed"),
            }
        }
        tokio::time::sleep(duration).await;
    }
}

#[expect(deprecated, reason = "unsound only for types that don't own their descriptor")]
fn open() -> io::Result<AsyncFd<Descriptor>> {
    let flags = TimerFlags::TFD_CLOEXEC | TimerFlags::TFD_NONBLOCK;
    let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, flags)?;
    AsyncFd::with_interest(Descriptor(timer), Interest::READABLE)
}

async fn wait(timer: &AsyncFd<Descriptor>, duration: Duration) -> io::Result<()> {
    let deadline = Instant::now() + duration;
    let running = Running(&timer.get_ref().0);
    running.0.set(Expiration::OneShot(duration.into()), TimerSetTimeFlags::empty())?;
    // Each expiry is a new edge, so that the counter is never read. One may be left from an earlier wait.
    while Instant::now() < deadline {
        timer.readable().await?.clear_ready();
    }
    Ok(())
}

/// Stops a timer when dropped, so that it wakes no thread for nothing.
struct Running<'a>(&'a TimerFd);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.0.unset() {
            tracing::debug!(%error, "timerfd not stopped");
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn each_sleep_ends_and_none_early() {
        let timer = open().unwrap();
        for micros in [0, 1, 300, 0, 2000, 50] {
            let (began, duration) = (Instant::now(), Duration::from_micros(micros));
            wait(&timer, duration).await.unwrap();
            assert!(began.elapsed() >= duration);
        }
    }

    #[tokio::test]
    async fn the_expiry_of_an_abandoned_sleep_does_not_end_the_next() {
        let mut timer = PreciseTimer::new().unwrap();
        let mut abandoned = Box::pin(timer.sleep(Duration::from_millis(1)));
        (&mut abandoned).now_or_never();
        tokio::time::sleep(Duration::from_millis(5)).await;
        drop(abandoned);
        let next = timer.sleep(Duration::from_secs(3600));
        assert!(tokio::time::timeout(Duration::from_millis(5), next).await.is_err());
    }
}
