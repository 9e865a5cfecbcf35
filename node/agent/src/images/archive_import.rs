//! Import of image archives from a directory of the node, for clusters without a registry. Imported
//! images are pinned, because they could not be pulled again.

use crate::ctx::Ctx;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use stdx::FailureLog;

const SCAN_INTERVAL: Duration = Duration::from_secs(2);

/// Length and modification time of a file, which change with its content.
type FileVersion = (u64, SystemTime);

/// Imports archives when the agent starts and when they appear.
pub(crate) async fn run(ctx: &Ctx) {
    let dir = &ctx.config.images.archives;
    let mut known: HashMap<PathBuf, FileVersion> = HashMap::new();
    let mut imported: HashMap<PathBuf, FileVersion> = HashMap::new();
    let mut failures: HashMap<PathBuf, FailureLog> = HashMap::new();
    let mut is_first_scan = true;
    loop {
        let found = list(dir);
        for (path, version) in &found {
            // A file that is being copied changes from one scan to the next.
            let is_complete = is_first_scan || known.get(path) == Some(version);
            if !is_complete || imported.get(path) == Some(version) {
                continue;
            }
            // A failed import is retried: the disk may have been full.
            let result = import(ctx, path).await;
            let new_log = || FailureLog::new(format!("import of image archive {}", path.display()));
            failures.entry(path.clone()).or_insert_with(new_log).record(&result);
            if result.is_ok() {
                imported.insert(path.clone(), *version);
            }
        }
        failures.retain(|path, _| found.contains_key(path));
        (known, is_first_scan) = (found, false);
        tokio::time::sleep(SCAN_INTERVAL).await;
    }
}

/// Files of a directory. Hidden ones are skipped, because tools copy to a hidden name first.
fn list(dir: &Path) -> HashMap<PathBuf, FileVersion> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let visible = entries.filter(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
    let versions = visible.filter_map(|entry| {
        let meta = std::fs::metadata(entry.path()).ok().filter(std::fs::Metadata::is_file)?;
        Some((entry.path(), (meta.len(), meta.modified().ok()?)))
    });
    versions.collect()
}

/// Imports and pins the images of an archive.
async fn import(ctx: &Ctx, path: &Path) -> runtime::Result<()> {
    for image in ctx.runtime.import_image(path).await? {
        for tag in &image.tags {
            ctx.runtime.pin_image(tag).await?;
            tracing::info!(archive = %path.display(), image = tag, "image imported");
        }
    }
    Ok(())
}
