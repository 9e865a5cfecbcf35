//! `trireme snapshot restore` on a master: replaces its store by a snapshot.
//!
//! The restored store is that of a new cluster with one member. Members of the previous cluster can't connect to it,
//! as it has another ID.

use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use super::files;
use super::service::Service;
use crate::terminal;

/// Directories of a member in its data directory.
const MEMBER_DIRS: [&str; 2] = ["raft", "store"];
/// Revisions to skip, so that clients notice that the store went back. They remember higher ones than the snapshot's.
const SKIPPED_REVISIONS: u64 = 1_000_000_000;

/// Replaces the store of this master. The previous one is kept in a directory beside it.
pub(crate) async fn replace(file: PathBuf, skip_hash_check: bool) -> Result<()> {
    if Service::Server.is_running() {
        bail!("this master is running: run `trireme service stop` on all masters first");
    }
    let path = files::config("server.yaml");
    let text =
        stdx::file::read_text(&path).with_context(|| format!("reading {}", path.display()))?;
    let flags: Value =
        serde_yaml_ng::from_str(&text).with_context(|| path.display().to_string())?;
    let name = files::own_name()?;
    let peer_url = flags["listen-peer-urls"].as_str();
    let peer_url =
        peer_url.with_context(|| format!("no listen-peer-urls in {}", path.display()))?;
    let dir = flags["data-dir"].as_str().map_or_else(files::state, PathBuf::from);
    let time = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let (new, old) = (dir.join("restoring"), dir.join(format!("replaced-{time}")));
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
    std::fs::create_dir_all(&old).with_context(|| format!("creating {}", old.display()))?;
    for name in MEMBER_DIRS {
        rename(&dir.join(name), &old.join(name))?;
        rename(&new.join(name), &dir.join(name))?;
    }
    std::fs::remove_dir_all(&new).with_context(|| format!("removing {}", new.display()))?;
    terminal::note(format!(
        "restored; the previous store is in {}\n\n\
         Start this master:        trireme service start\n\
         On each other master:     trireme uninstall --keep=volumes,images\n\
         Then join them again:     trireme token create --print-master-join-command",
        old.display()
    ));
    Ok(())
}

/// Renames a directory, if it exists.
fn rename(from: &Path, to: &Path) -> Result<()> {
    match std::fs::rename(from, to) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("renaming {} to {}", from.display(), to.display()))
        }
        _ => Ok(()),
    }
}
