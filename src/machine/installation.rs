//! Start and end of `init` and `join`, with a marker file for the clean-up of an interrupted one.

use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use std::path::Path;

use super::{
    files::{Keep, MARKER, config, write},
    service, uninstall,
};

/// Data that a failed `init` or `join` must not remove: logs, and everything listed in the marker.
pub(super) fn kept() -> Vec<Keep> {
    let text = std::fs::read_to_string(config(MARKER)).unwrap_or_default();
    let names = text.split_whitespace().filter_map(|name| Keep::from_str(name, true).ok());
    names.chain([Keep::Logs]).collect()
}

/// Fails if this machine is part of a cluster, cleans up after a killed `init` or `join`, and writes the marker.
pub(crate) async fn prepare() -> Result<()> {
    if config(MARKER).exists() {
        if service::is_any_running() {
            bail!(
                "services of an interrupted `init` or `join` are running: run `trireme uninstall` first"
            );
        }
        uninstall::clear(&kept()).await?;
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
    if let Some(path) = Keep::Store.paths().iter().find(|path| Path::new(path).exists()) {
        bail!("{path} contains the store of a previous cluster: move it elsewhere first");
    }
    let there = |keep: &&Keep| keep.paths().iter().any(|path| Path::new(path).exists());
    let names = Keep::value_variants().iter().filter(there).filter_map(Keep::to_possible_value);
    let names: Vec<String> = names.map(|value| value.get_name().to_owned()).collect();
    write(&config(MARKER), names.join(" ").as_bytes())
}

/// Removes the marker: this machine is completely set up.
pub(crate) fn finish() -> Result<()> {
    let marker = config(MARKER);
    std::fs::remove_file(&marker).with_context(|| format!("removing {}", marker.display()))
}
