//! The last view, in a file, from which a node without a master can create its table. It exists only with policies.

use crate::view::View;
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use stdx::{FailureLog, Shutdown};
use tokio::sync::Notify;

/// Shortest pause after a write.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// Pause as a multiple of the time that a write took, which bounds the cost in a large cluster.
const PAUSE_FACTOR: u32 = 50;
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// Reads the file. A damaged one counts as empty, since static Pods may be needed to reach a master at all.
pub(crate) fn load(path: &Path) -> View {
    let read = || -> io::Result<View> { Ok(serde_json::from_slice(&std::fs::read(path)?)?) };
    read().unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(%error, ?path, "saved network policies not read");
        }
        View::default()
    })
}

fn write(path: &Path, view: &Mutex<View>) -> io::Result<()> {
    let view = view.lock().clone();
    if !view.policies.is_empty() {
        return stdx::file::replace(path, &serde_json::to_vec(&view)?, 0o600);
    }
    if path.exists() { std::fs::remove_file(path) } else { Ok(()) }
}

/// Writes the file after changes, the last time at the shutdown.
pub(crate) async fn run(
    path: PathBuf,
    view: Arc<Mutex<View>>,
    changed: Arc<Notify>,
    shutdown: Shutdown,
) {
    let mut failures = FailureLog::new(format!("write of {}", path.display()));
    loop {
        tokio::select! {
            biased;
            () = changed.notified() => {}
            () = shutdown.triggered() => return,
        }
        let began = Instant::now();
        let written = stdx::task::in_place(|| write(&path, &view));
        failures.record(&written);
        if written.is_err() && !shutdown.is_triggered() {
            changed.notify_one();
        }
        shutdown
            .guard(tokio::time::sleep((PAUSE_FACTOR * began.elapsed()).clamp(MIN_PAUSE, MAX_PAUSE)))
            .await;
    }
}
