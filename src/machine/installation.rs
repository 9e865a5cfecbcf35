//! Start and end of `init` and `join`, with a marker file for the clean-up of an interrupted one.

use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use std::path::{Path, PathBuf};

use super::files::{self, CONFIG_DIR, LOG_DIR, MARKER, config, write};
use super::removal::{self, Keep};
use super::{service, store_files};
use crate::terminal;

/// Directories of the state in which `init` and `join` put files beside those that were there.
const SHARED_DIRS: [&str; 4] = ["pki", "pki/etcd", "node", "node/runtime"];

/// Paths that existed before an unfinished `init` or `join`; none on any other machine.
pub(super) fn earlier_paths() -> Result<Vec<PathBuf>> {
    let marker = config(MARKER);
    let text = match std::fs::read_to_string(&marker) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        text => text.with_context(|| format!("reading {}", marker.display()))?,
    };
    // Version 0.1.0 writes the values of `--keep`.
    let named = text.split_whitespace().filter_map(|name| Keep::from_str(name, true).ok());
    Ok(serde_json::from_str(&text).unwrap_or_else(|_| named.flat_map(Keep::paths).collect()))
}

/// Undoes an unfinished `init` or `join`. Logs, previous stores and whatever existed before stay.
pub(super) async fn revert() -> Result<()> {
    let previous = store_files::previous(&files::state());
    removal::clear([earlier_paths()?, previous, vec![LOG_DIR.into()]].concat()).await
}

/// Entries of a directory, with those of the [`SHARED_DIRS`] in their place.
fn entries(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    if !dir.exists() {
        return Ok(found);
    }
    for entry in std::fs::read_dir(dir).with_context(|| format!("reading {}", dir.display()))? {
        let path = entry?.path();
        match !path.is_symlink() && SHARED_DIRS.iter().any(|name| files::state().join(name) == path)
        {
            true => found.extend(entries(&path)?),
            false => found.push(path),
        }
    }
    Ok(found)
}

/// Fails if this machine is part of a cluster, cleans up after a killed `init` or `join`, and writes the marker.
pub(crate) async fn prepare() -> Result<()> {
    if config(MARKER).exists() {
        if service::is_any_running() {
            bail!(
                "services of an interrupted `init` or `join` are running: run `trireme uninstall` first"
            );
        }
        // The command may have been killed after the machine began to work.
        if let Some(aside) = store_files::set_aside(&files::state())? {
            terminal::note(format!(
                "the store of an interrupted `init` or `join` is in {}",
                aside.display()
            ));
        }
        let used = [Keep::Volumes, Keep::Images].into_iter().flat_map(Keep::paths);
        let kept: Vec<PathBuf> = earlier_paths()?.into_iter().chain(used).collect();
        write(&config(MARKER), &serde_json::to_vec(&kept)?)?;
        revert().await?;
    }
    for name in ["server.yaml", "node.yaml"] {
        let path = config(name);
        if path.exists() {
            bail!(
                "this machine is already part of a cluster ({} exists): run `trireme uninstall` first",
                path.display()
            );
        }
    }
    let state = files::state();
    if let Some(path) = store_files::existing(&state) {
        bail!(
            "{} contains the store of a previous cluster: move it elsewhere first",
            path.display()
        );
    }
    stdx::file::create_private_dir(&state)
        .with_context(|| format!("creating {}", state.display()))?;
    let earlier = [entries(&state)?, entries(Path::new(CONFIG_DIR))?].concat();
    write(&config(MARKER), &serde_json::to_vec(&earlier)?)
}

/// Removes the marker: this machine is completely set up.
pub(crate) fn finish() -> Result<()> {
    store_files::forbid_new_cluster()?;
    let marker = config(MARKER);
    std::fs::remove_file(&marker).with_context(|| format!("removing {}", marker.display()))
}
