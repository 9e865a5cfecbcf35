//! `trireme snapshot restore` on a master: replaces its store by a snapshot.
//!
//! The restored store is that of a new cluster with one member. Members of the previous cluster can't connect to it,
//! as it has another ID.

use anyhow::{Context, Result, bail};
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use super::service::Service;
use super::{files, store_files};
use crate::terminal;

/// Revisions to skip, so that clients notice that the store went back. They remember higher ones than the snapshot's.
const SKIPPED_REVISIONS: u64 = 1_000_000_000;

/// Replaces the store of this master. The previous one is kept in a directory beside it.
pub(crate) async fn replace(file: PathBuf, skip_hash_check: bool) -> Result<()> {
    if Service::Server.is_running() {
        bail!("this master is running: run `trireme service stop` on all masters first");
    }
    let (flags, name) = (files::read_flags("server")?, files::own_name()?);
    let (peer_url, dir) = (store_files::peer_url(&flags)?, store_files::data_dir(&flags));
    let time = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let new = dir.join("restoring");
    match std::fs::remove_dir_all(&new) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(error).with_context(|| format!("removing {}", new.display()));
        }
        _ => {}
    }
    let restore = store::snapshot::Restore {
        file,
        data_dir: new.clone(),
        name: name.clone(),
        peer_urls: vec![peer_url.to_owned()],
        initial: vec![(name, vec![peer_url.to_owned()])],
        token: format!("restored-{time}"),
        skip_hash_check,
        bump_revision: SKIPPED_REVISIONS,
        mark_compacted: true,
    };
    store::snapshot::restore(restore).await?;
    if let Some(old) = store_files::set_aside(&dir)? {
        terminal::note(format!("the previous store is in {}", old.display()));
    }
    store_files::move_member(&new, &dir)?;
    std::fs::remove_dir_all(&new).with_context(|| format!("removing {}", new.display()))?;
    terminal::note(format!(
        "restored\n\n\
         Start this master:        trireme service start\n\
         On each other master:     trireme rejoin {}",
        flags["advertise-address"].as_str().unwrap_or("ADDRESS")
    ));
    Ok(())
}
