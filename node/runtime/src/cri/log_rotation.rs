//! Rotation of the log files that the engine writes, as by the kubelet's `ContainerLogManager`.

use super::inventory::Inventory;
use crate::engine::records::found;
use crate::error::Doing;
use crate::{Container, ContainerState, Result, log};
use cri::pb;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// A file exceeds its maximum size by what the container writes in this time.
const INTERVAL: Duration = Duration::from_secs(2);

/// Rotates until the future is dropped.
pub(super) async fn run(inventory: &Inventory) {
    let mut failures = stdx::FailureLog::new("rotation of container logs");
    loop {
        tokio::time::sleep(INTERVAL).await;
        let mut result = Ok(());
        let logs = inventory.containers.select(|one: &Container| {
            let path =
                one.config.log_path.clone().filter(|_| one.state == ContainerState::Running)?;
            Some((one.id.clone(), path))
        });
        for (id, path) in logs {
            result = result.and(rotate(inventory, id, &path).await);
        }
        failures.record(&result);
    }
}

async fn rotate(inventory: &Inventory, id: String, path: &Path) -> Result<()> {
    let (engine, rotating) = (&inventory.engine, || format!("rotate {}", path.display()));
    // The file is missing after an interrupted rotation.
    let size = found(fs::metadata(path)).doing(rotating)?.map(|meta| meta.len());
    if size.is_some_and(|size| size < inventory.config.log_max_bytes)
        || inventory.refresh(&id).await?.state != ContainerState::Running
    {
        return Ok(());
    }
    let renamed = found(log::rename_current(path)).doing(rotating)?;
    let reopened = engine.call(engine.client.runtime().reopen_container_log(pb::Id { id })).await;
    if let Some(renamed) = renamed.filter(|_| reopened.is_err() && !path.exists()) {
        fs::rename(renamed, path).doing(rotating)?;
    }
    reopened?;
    log::remove_oldest(path, inventory.config.log_max_files).doing(rotating)
}
