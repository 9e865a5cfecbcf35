//! `trireme snapshot restore` on a master: replaces its store by a snapshot.
//!
//! The restored store is that of a new cluster with one member. Members of the previous cluster stop when they
//! reach it, so it is refused while they have a quorum.

use anyhow::{Context, Result, bail};
use std::path::PathBuf;
use store::recovery::{Replacement, Successor};

use super::service::Service;
use super::{files, recover, store_files};
use crate::terminal;

/// Replaces the store of this master. The previous one is kept in a directory beside it.
pub(crate) async fn replace(file: PathBuf, skip_hash_check: bool) -> Result<()> {
    if Service::Server.is_running() {
        bail!("this master is running: run `trireme service stop` on all masters first");
    }
    Box::pin(recover::ensure_no_quorum_elsewhere()).await?;
    let flags = files::read_flags("server")?;
    let dir = store_files::data_dir(&flags);
    let replacement = Replacement::begin(&dir).with_context(|| dir.display().to_string())?;
    let successor = Successor { skip_hash_check, ..store_files::successor(file)? };
    if let Some(old) = store_files::replace(replacement, successor).await? {
        terminal::note(format!("the previous store is in {}", old.display()));
    }
    terminal::note(format!(
        "restored\n\n\
         Start this master:        trireme service start\n\
         On each other master:     trireme rejoin {}",
        flags["advertise-address"].as_str().unwrap_or("ADDRESS")
    ));
    Ok(())
}
