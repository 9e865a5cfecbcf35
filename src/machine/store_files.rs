//! Directories of a master's store member. A store that is replaced is moved aside, never deleted.

use anyhow::{Context, Result};
use serde_json::Value;
use std::path::{Path, PathBuf};
use store::recovery::{self, MEMBER_DIRS, Replacement, Successor};

use super::files;

/// Prefix of the directories with previous stores.
const REPLACED: &str = "replaced-";

/// Data directory in the flags of `trireme server`.
pub(super) fn data_dir(flags: &Value) -> PathBuf {
    flags["data-dir"].as_str().map_or_else(files::state, PathBuf::from)
}

/// Peer URL in the flags of `trireme server`.
pub(super) fn peer_url(flags: &Value) -> Result<&str> {
    let url = flags["initial-advertise-peer-urls"].as_str().or(flags["listen-peer-urls"].as_str());
    url.with_context(|| {
        format!("no listen-peer-urls in {}", files::config("server.yaml").display())
    })
}

/// Directories of the current store and of previous ones.
pub(super) fn all(dir: &Path) -> Vec<PathBuf> {
    [MEMBER_DIRS.map(|name| dir.join(name)).to_vec(), previous(dir)].concat()
}

/// Directories of the stores that were replaced.
pub(super) fn previous(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(REPLACED))
        .map(|entry| entry.path())
        .collect()
}

/// A directory of the current store that has content. An empty disk that is mounted there has none.
pub(super) fn existing(dir: &Path) -> Option<PathBuf> {
    MEMBER_DIRS.iter().map(|name| dir.join(name)).find(|path| has_content(path))
}

fn has_content(dir: &Path) -> bool {
    std::fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .any(|entry| entry.file_name() != "lost+found")
}

/// Makes the first master refuse to start without its store. With the flags of `init` it would found an empty cluster,
/// and nodes that reach it would stop their Pods.
pub(super) fn forbid_new_cluster() -> Result<()> {
    let path = files::config("server.yaml");
    let Ok(text) = stdx::file::read_text(&path) else { return Ok(()) };
    let edited = text.replace("\ninitial-cluster-state: new", "\ninitial-cluster-state: existing");
    if edited == text || existing(&data_dir(&files::read_flags("server")?)).is_none() {
        return Ok(());
    }
    files::write(&path, edited.as_bytes())
}

/// Name for a new directory with replaced data.
pub(super) fn unused_name(dir: &Path) -> Result<String> {
    let mut names = (jiff::Timestamp::now().as_second()..).map(|time| format!("{REPLACED}{time}"));
    names.find(|name| !dir.join(name).exists()).context("no free directory name")
}

/// A cluster of this master alone, with the data of a snapshot.
pub(super) fn successor(snapshot: PathBuf) -> Result<Successor> {
    let (name, peer_url) =
        (files::own_name()?, peer_url(&files::read_flags("server")?)?.to_owned());
    Ok(Successor {
        snapshot,
        skip_hash_check: false,
        name,
        peer_url,
        predecessors: Vec::new(),
        known_revision: 0,
    })
}

/// Replaces the current store, and returns its new directory; `None` if there was no store.
pub(super) async fn replace(
    replacement: Replacement,
    successor: Successor,
) -> Result<Option<PathBuf>> {
    recovery::build(&replacement, successor).await?;
    let name = unused_name(replacement.data_dir())?;
    let aside = replacement.data_dir().join(&name);
    replacement.commit(&name).context("replacing the store")?;
    Ok(aside.exists().then_some(aside))
}

/// Moves the current store to a new directory, and returns that; `None` without a store.
pub(super) fn set_aside(dir: &Path) -> Result<Option<PathBuf>> {
    recovery::undo_interrupted(dir).with_context(|| dir.display().to_string())?;
    if existing(dir).is_none() {
        return Ok(None);
    }
    let aside = dir.join(unused_name(dir)?);
    stdx::file::create_private_dir(&aside)
        .with_context(|| format!("creating {}", aside.display()))?;
    move_member(dir, &aside)?;
    Ok(Some(aside))
}

/// Moves a member from one data directory to another.
fn move_member(from: &Path, to: &Path) -> Result<()> {
    for (from, to) in MEMBER_DIRS.map(|name| (from.join(name), to.join(name))) {
        if has_content(&from) {
            std::fs::rename(&from, &to).with_context(|| {
                format!(
                    "renaming {} to {} (if one is a mount point, move the files yourself)",
                    from.display(),
                    to.display()
                )
            })?;
        }
    }
    Ok(std::fs::File::open(to)?.sync_all()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_replaced_store_gets_a_directory_of_its_own() {
        let dir = tempfile::tempdir().unwrap();
        let replace = |content: &str| {
            files::write(&dir.path().join("raft/log"), content.as_bytes()).unwrap();
            set_aside(dir.path()).unwrap().unwrap().join("raft/log")
        };
        let logs = ["a", "b"].map(replace).map(|log| std::fs::read_to_string(log).unwrap());
        assert_eq!(logs, ["a", "b"]);
        assert_eq!((set_aside(dir.path()).unwrap(), previous(dir.path()).len()), (None, 2));
    }
}
