//! The waker of a [task group](super), which spares the runtime's idle threads.

use std::{
    cell::Cell,
    future::poll_fn,
    io,
    pin::pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU8, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use futures::task::AtomicWaker;
use nix::sys::eventfd::{EfdFlags, EventFd};
use tokio::{
    io::{Interest, unix::AsyncFd},
    runtime::Handle,
};

/// Polls in a row, after which other tasks have their turn.
const MAX_POLLS: usize = 4;
/// Time between checks of the [watchdog](watch); an idle thread sleeps through events for at most twice as long.
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(25);

const IDLE: u8 = 0;
const POLLING: u8 = 1;
const WOKEN: u8 = 2;

thread_local! {
    static WAKES_BY_IO: Cell<bool> = const { Cell::new(false) };
}

/// Makes this thread, which is outside the runtime, wake groups through the I/O driver. That wakes one of the runtime's
/// threads, and a plain wake two.
pub(crate) fn wake_by_io_from_this_thread() {
    WAKES_BY_IO.set(true);
}

pub(super) struct Relay {
    state: AtomicU8,
    task: AtomicWaker,
    /// Set by each poll, cleared by the watchdog.
    was_polled: AtomicBool,
    /// `None` in the simulation, which has a single thread and no I/O driver.
    event: Option<AsyncFd<EventFd>>,
}

impl Relay {
    /// Creates a relay with its watchdog.
    pub(super) fn start() -> io::Result<Arc<Self>> {
        let has_threads = !stdx::simulated::is_on();
        let relay = Arc::new(Self {
            state: AtomicU8::new(IDLE),
            task: AtomicWaker::new(),
            was_polled: AtomicBool::new(false),
            event: has_threads.then(open_event).transpose()?,
        });
        if has_threads {
            let (watched, runtime) = (Arc::downgrade(&relay), Handle::current());
            let thread = std::thread::Builder::new().name("raft-watchdog".to_owned());
            thread.spawn(move || watch(&watched, &runtime))?;
        }
        Ok(relay)
    }

    /// Runs a future. A wake during its poll causes another poll at once.
    pub(super) async fn run(self: Arc<Self>, future: impl Future<Output = ()>) {
        let mut future = pin!(future);
        let waker = Waker::from(self.clone());
        poll_fn(|cx| {
            self.task.register(cx.waker());
            self.was_polled.store(true, Ordering::Relaxed);
            // Each write is a new edge, so that the counter is never read.
            while let Some(Poll::Ready(Ok(mut ready))) =
                self.event.as_ref().map(|event| event.poll_read_ready(cx))
            {
                ready.clear_ready();
            }
            for _ in 0..MAX_POLLS {
                self.state.swap(POLLING, Ordering::AcqRel);
                let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
                let is_woken = self.state.swap(IDLE, Ordering::AcqRel) == WOKEN;
                if polled.is_pending() && !tokio::task::coop::has_budget_remaining() {
                    break;
                }
                if polled.is_ready() || !is_woken {
                    return polled;
                }
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.swap(WOKEN, Ordering::AcqRel) != IDLE {
            return;
        }
        let event = self.event.as_ref().filter(|_| WAKES_BY_IO.get());
        if event.is_none_or(|event| event.get_ref().write(1).is_err()) {
            self.task.wake();
        }
    }
}

#[expect(deprecated, reason = "unsound only for types that don't own their descriptor")]
fn open_event() -> io::Result<AsyncFd<EventFd>> {
    let event = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
    AsyncFd::with_interest(event, Interest::READABLE)
}

/// Wakes an idle thread of the runtime while another works and the group isn't polled.
///
/// Only one idle thread waits for sockets and timers. When it wakes and gets a task that takes long, such as a large
/// entry to apply, the others sleep on, and no heartbeat would be sent or received.
fn watch(relay: &Weak<Relay>, runtime: &Handle) {
    loop {
        std::thread::park_timeout(WATCHDOG_INTERVAL);
        let Some(relay) = relay.upgrade() else { return };
        if !relay.was_polled.swap(false, Ordering::Relaxed) && !is_idle(runtime) {
            runtime.spawn(async {});
        }
    }
}

/// Whether all threads of a runtime sleep. Each counts its changes between working and sleeping.
fn is_idle(runtime: &Handle) -> bool {
    let metrics = runtime.metrics();
    (0..metrics.num_workers()).all(|worker| metrics.worker_park_unpark_count(worker) % 2 == 1)
}
