//! Installs layers: they are unpacked in any order, then moved to their final directories from the
//! lowest up.

use super::compression::{self, DigestReader};
use super::temp_dir::TempDir;
use super::{layer_name, unpack};
use crate::Result;
use crate::error::Doing;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// Number of files and directories up to which those of a layer are synced one by one. Syncing the
/// whole file system is faster for more, but also waits for the writes of all Pods.
const MAX_SINGLE_SYNCS: usize = 64;

/// An unpacked layer that is not installed yet.
pub(super) struct Unpacked {
    dir: TempDir,
    implied: BTreeSet<PathBuf>,
    /// Digest of the uncompressed archive, to be compared with the image's configuration.
    pub(super) digest: String,
}

/// Unpacks a layer into a temporary directory.
pub(super) fn unpack(source: impl Read + Send + 'static, layers: &Path) -> io::Result<Unpacked> {
    let dir = TempDir::new(layers).map_err(|error| io::Error::other(stdx::chain(&error)))?;
    let mut reader = DigestReader::new(compression::decompress_in_thread(source));
    let implied = unpack::layer(&mut reader, dir.path())?;
    Ok(Unpacked { dir, implied, digest: reader.finish()? })
}

/// Moves the layers of an image to their final directories. `unpacked` contains `None` for layers
/// that exist already; `chain` are the chain ids. Returns the directory names, lowest first.
pub(super) fn install(
    layers: &Path,
    chain: &[String],
    unpacked: Vec<Option<Unpacked>>,
) -> Result<Vec<String>> {
    let names: Vec<String> = chain.iter().map(|id| layer_name(id)).collect();
    for (at, unpacked) in unpacked.into_iter().enumerate() {
        let Some(Unpacked { dir, implied, .. }) = unpacked else { continue };
        let lower: Vec<PathBuf> = names[..at].iter().rev().map(|name| layers.join(name)).collect();
        unpack::inherit(dir.path(), &implied, &lower)
            .and_then(|()| sync(dir.path()))
            .doing(|| format!("complete layer {}", chain[at]))?;
        dir.move_to(&layers.join(&names[at]))?;
    }
    File::open(layers)
        .and_then(|dir| dir.sync_all())
        .doing(|| format!("sync {}", layers.display()))?;
    Ok(names)
}

/// Writes a layer to disk. Once it has its name it counts as complete, also after a power failure.
fn sync(layer: &Path) -> io::Result<()> {
    let (mut paths, mut dirs) = (vec![layer.to_owned()], vec![layer.to_owned()]);
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let kind = entry.file_type()?;
            dirs.extend(kind.is_dir().then(|| entry.path()));
            paths.extend((kind.is_dir() || kind.is_file()).then(|| entry.path()));
            if paths.len() > MAX_SINGLE_SYNCS {
                return Ok(nix::unistd::syncfs(File::open(layer)?)?);
            }
        }
    }
    paths.iter().rev().try_for_each(|path| File::open(path)?.sync_all())
}
