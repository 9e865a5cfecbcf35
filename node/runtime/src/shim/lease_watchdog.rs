//! Stops a container that is bound to the node's lease when the lease expires.
//!
//! Runs on a thread of its own, because the shim's main thread writes the log and may block on a
//! slow disk.

use super::container::Container;
use crate::lease::{self, Bound, Decision};
use nix::libc::{SIGKILL, SIGTERM};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::runtime::Handle;

/// Maximum time between two reads of the lease file, in nanoseconds. Far below the shortest lease
/// duration.
const READ_INTERVAL_NANOS: i64 = 1_000_000_000;

/// Starts the watchdog if the container is bound to the lease.
pub(super) fn start(container: &Arc<Container>) -> io::Result<()> {
    let Some((file, bound)) = container.settings.lease.clone() else { return Ok(()) };
    let (container, main) = (container.clone(), Handle::current());
    let thread = std::thread::Builder::new().name("lease".into());
    thread.spawn(move || watch(&container, &file, bound, &main))?;
    Ok(())
}

/// Waits until the container's term ends, then stops the container. A renewal after the stop signal
/// has no effect, because the process may have shut down partially by then.
fn watch(container: &Arc<Container>, file: &Path, bound: Bound, main: &Handle) {
    let kill_at = loop {
        match lease::decide(lease::read(file), bound, lease::now()) {
            // Read again early: a renewal with a shorter duration moves the end forward.
            Decision::RunUntil(at) => {
                lease::sleep_until(at.min(lease::now() + READ_INTERVAL_NANOS));
            }
            Decision::StopAndKillAt(at) => break at,
        }
    };
    container.lease_lost.store(true, Ordering::Relaxed);
    signal(container, container.settings.stop_signal.unwrap_or(SIGTERM), main);
    lease::sleep_until(kill_at);
    container.kill_now();
    // For a container that was never started: it has no process to kill.
    signal(container, SIGKILL, main);
}

/// Sends a signal from the shim's main thread.
fn signal(container: &Arc<Container>, signal: i32, main: &Handle) {
    let container = container.clone();
    main.spawn(async move {
        if let Err(error) = container.kill(signal).await {
            let id = &container.settings.id;
            tracing::warn!(container = id, signal, %error, "lease expired, but signal failed");
        }
    });
}
