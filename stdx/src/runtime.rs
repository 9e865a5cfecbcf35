//! The tokio runtime of a process, whose threads switch less often while requests wait. The store
//! [reports](report_waiting) their number; a single client changes nothing.
//!
//! **Several requests.** The runtime wakes an idle thread whenever two tasks are ready. For short tasks that costs about as
//! much as it saves, and their memory moves between the processors' caches. So one of two threads
//! [stands by](standby) while the other keeps up: it waits in the runtime's hook, where it counts as awake. A task may
//! then wait for two naps, if the other thread is busy or if a thread outside the runtime has woken it. With more
//! processors, their time isn't worth that delay.
//!
//! **Many requests.** A thread that sleeps is woken by the next packet, and usually preempts whichever thread runs: another
//! of this process, or a client on the same machine that was about to send more. So a saturated machine still serves
//! requests one by one, with a switch between threads for each. A thread that yields before it sleeps finds a batch of
//! requests when it runs again. If no other thread needs the processor, the yield returns at once. Beside programs that
//! compute all the time, a yield costs their time slices, which a few clients would feel in each response.

mod period;
mod standby;

use period::{Period, millis};
use standby::Standby;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};

/// Number of waiting requests from which a thread may stand by.
const SEVERAL_REQUESTS: usize = 3;
/// Number of waiting requests from which threads yield, and none stands by.
const MANY_REQUESTS: usize = 32;
/// Time for which a report counts.
const REPORT_MILLIS: u64 = 100;
/// Time between two checks of a thread that stands by.
const NAP: Duration = Duration::from_millis(2);

static SEVERAL_WAIT: Period = Period::new();
static MANY_WAIT: Period = Period::new();

/// Creates a runtime with a thread for each processor.
pub fn new() -> io::Result<Runtime> {
    build(&mut Builder::new_multi_thread(), || std::thread::park_timeout(NAP))
}

fn build(builder: &mut Builder, nap: fn()) -> io::Result<Runtime> {
    let standby = Arc::new(Standby::new());
    let (woken, (sender, receiver)) = (standby.clone(), UnixStream::pair()?);
    sender.set_nonblocking(true)?;
    receiver.set_nonblocking(true)?;
    builder.on_thread_park(move || before_sleep(&standby, nap, &sender));
    let runtime = builder.on_thread_unpark(move || woken.start_working()).enable_all().build()?;
    let mut receiver = {
        let _entered = runtime.enter();
        tokio::net::UnixStream::from_std(receiver)?
    };
    runtime.spawn(async move { tokio::io::copy(&mut receiver, &mut tokio::io::sink()).await });
    Ok(runtime)
}

/// Runs on a thread without work. A byte on the socket `wake_up` wakes a task, and with it a sleeping thread.
fn before_sleep(standby: &Standby, nap: fn(), mut wake_up: &UnixStream) {
    let is_wanted = || SEVERAL_WAIT.lasts(millis) && !MANY_WAIT.lasts(millis);
    if standby.stop_working() && is_wanted() && Handle::current().metrics().num_workers() == 2 {
        let may_have_tasks = standby.stand_by(millis, || {
            nap();
            is_wanted()
        });
        if may_have_tasks {
            // The runtime has woken no thread for them, and this one may go to sleep without a look at its queues. If
            // the socket is full, the task is woken already.
            let _ = wake_up.write(&[0]);
        }
    }
    if MANY_WAIT.lasts(millis) {
        std::thread::yield_now();
    }
}

/// Reports a number of short requests that wait at the same time.
pub fn report_waiting(requests: usize) {
    let period = match requests {
        ..SEVERAL_REQUESTS => return,
        SEVERAL_REQUESTS..MANY_REQUESTS => &SEVERAL_WAIT,
        MANY_REQUESTS.. => &MANY_WAIT,
    };
    period.set_end(millis() + REPORT_MILLIS);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wait::WAIT_TIMEOUT;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;
    use std::time::Instant;

    static NAPS: AtomicUsize = AtomicUsize::new(0);

    /// Blocks one thread until a task has run that only the other can take.
    fn block_one_thread(runtime: &Runtime) {
        let (started, has_started) = mpsc::channel();
        let (release, released) = mpsc::channel();
        let blocked = runtime.spawn(async move {
            started.send(()).expect("a receiver");
            released.recv_timeout(WAIT_TIMEOUT)
        });
        has_started.recv().expect("a sender");
        runtime.spawn(async move {
            tokio::time::sleep(Duration::from_millis(1)).await;
            release.send(())
        });
        runtime.block_on(blocked).expect("no panic").expect("released by the other thread");
    }

    #[test]
    fn a_thread_that_stands_by_takes_over_from_one_that_is_blocked() {
        let nap = || {
            NAPS.fetch_add(1, Ordering::Relaxed);
            std::thread::park_timeout(NAP);
        };
        SEVERAL_WAIT.set_end(u64::MAX);
        let end = Instant::now() + WAIT_TIMEOUT;
        while NAPS.load(Ordering::Relaxed) < 200 {
            assert!(Instant::now() < end, "no thread stands by");
            let runtime = build(Builder::new_multi_thread().worker_threads(2), nap);
            let runtime = runtime.expect("a runtime");
            (0..3).for_each(|_| block_one_thread(&runtime));
        }
    }
}
