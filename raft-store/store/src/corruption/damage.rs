//! Acts on damaged files, which checksums reveal when a request or a snapshot reads them.
//!
//! The member logs the damage, fails its readiness checks, and leaves leadership to others if they are a majority. It keeps
//! voting and serving intact keys: it may have the only copy of them, and it won't start again. It ends when a log entry
//! needs a damaged record.

use std::{sync::Arc, time::Duration};

use tokio::time::sleep;

use crate::state_machine::Machine;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time between log messages about the damage.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Waits for damage and reports it, until the task is aborted.
pub(crate) async fn follow(machine: Arc<Machine>, consensus: consensus::Handle) {
    loop {
        if let Some(error) = machine.damage() {
            consensus.set_damaged();
            tracing::error!(error, "store member is not ready");
            sleep(LOG_INTERVAL).await;
        }
        sleep(POLL_INTERVAL).await;
    }
}
