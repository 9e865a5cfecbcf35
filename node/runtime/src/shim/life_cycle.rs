//! The life cycle of a shim: creates the container, serves its socket, and ends with it.

use std::{io, path::Path, sync::Arc};
use tokio::signal::unix::{SignalKind, signal};

use super::{
    CreateResult, SETTINGS_FILE, Settings, container::prepare, lease_watchdog, report, server,
};

/// Runs the container of a directory until it has exited and is deleted.
pub(super) async fn run(dir: &Path) -> io::Result<()> {
    let settings: Settings = serde_json::from_slice(&std::fs::read(dir.join(SETTINGS_FILE))?)?;
    let listener = server::bind(dir)?;
    let children = signal(SignalKind::child())?;
    let container = Arc::new(prepare(dir, settings)?);
    lease_watchdog::start(&container)?;
    report(&CreateResult::Created);
    stdx::task::spawn("serve", server::serve(listener, container.clone()));
    container.supervise(children).await;
    Ok(())
}
