//! Keys and settings of a master, as a backup holds them.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

/// Limits of all files of a backup together.
const MAX_BYTES: u64 = 32 << 20;
const MAX_FILES: usize = 2000;
/// Limit of nested directories, which ends cycles of links.
const MAX_DEPTH: usize = 8;

/// A file in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedFile {
    /// Absolute path on the master.
    pub path: PathBuf,
    pub mode: u32,
    /// Seconds since 1970. Between manifests of several masters, the newer one counts.
    pub modified: u32,
}

/// Identifies a cluster across recoveries and new authorities, by its key for ServiceAccount tokens.
pub fn cluster_of(pki: &Path) -> String {
    hex::encode(&Sha256::digest(fs::read(pki.join("sa.key")).unwrap_or_default())[..4])
}

/// Absolute path without `..`, and with its links if possible: flags name the link.
pub(crate) fn normal(path: &Path) -> io::Result<PathBuf> {
    match path.components().any(|part| part == Component::ParentDir) {
        true => path.canonicalize(),
        false => std::path::absolute(path),
    }
}

#[derive(Default)]
pub(crate) struct Collected {
    pub files: Vec<(SavedFile, Vec<u8>)>,
    /// Paths that were left out, with the reasons.
    pub omitted: Vec<String>,
    bytes: u64,
}

impl Collected {
    /// Reads files and directories, of which the first have priority. Missing ones are skipped.
    pub(crate) fn read<'a>(paths: impl Iterator<Item = &'a PathBuf>) -> Self {
        let mut collected = Self::default();
        paths.for_each(|path| collected.add(path, 0));
        collected
    }

    fn add(&mut self, path: &Path, depth: usize) {
        if let Err(error) = normal(path).and_then(|path| self.try_add(path, depth))
            && error.kind() != io::ErrorKind::NotFound
            && self.omitted.len() < MAX_FILES
        {
            self.omitted.push(format!("{}: {error}", path.display()));
        }
    }

    fn try_add(&mut self, path: PathBuf, depth: usize) -> io::Result<()> {
        let found = path.metadata()?;
        if self.files.iter().any(|(file, _)| file.path == path) {
            return Ok(());
        }
        if depth > MAX_DEPTH
            || self.files.len() == MAX_FILES
            || self.bytes + found.len() > MAX_BYTES
        {
            let size = MAX_BYTES >> 20;
            return Err(io::Error::other(format!(
                "a backup takes {MAX_FILES} files of {size} MiB, {MAX_DEPTH} levels deep"
            )));
        }
        path.to_str().ok_or_else(|| io::Error::other("the name is not UTF-8"))?;
        if found.is_dir() {
            for entry in fs::read_dir(path)? {
                self.add(&entry?.path(), depth + 1);
            }
        } else if found.is_file() {
            let content = fs::read(&path)?;
            self.bytes += found.len();
            self.files.push((
                SavedFile {
                    path,
                    mode: found.mode() & 0o777,
                    modified: found.mtime().try_into().unwrap_or(0),
                },
                content,
            ));
        }
        Ok(())
    }
}
