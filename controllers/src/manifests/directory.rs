//! Finds the manifests that have changed and are completely written.

use super::documents::{self, Object};
use jiff::Timestamp;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];
const MAX_FILE_BYTES: u64 = 16 << 20;
const MAX_TOTAL_BYTES: u64 = 64 << 20;
/// Maximum number of files of any type, and directories.
const MAX_ENTRIES: usize = 2000;

pub(super) struct Version {
    /// SHA-256 of the text.
    pub(super) digest: String,
    pub(super) modified: Timestamp,
}

pub(super) struct Manifest {
    pub(super) version: Version,
    /// The objects that are not applied yet, or the reason why the file is invalid.
    pub(super) objects: Result<Vec<Object>, String>,
}

/// Metadata that changes with a file; the default for a broken link.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    bytes: u64,
    changed: (i64, i64),
    modified: Timestamp,
}

impl Stamp {
    fn of(path: &Path) -> Self {
        let Ok(meta) = fs::metadata(path) else { return Self::default() };
        let modified =
            meta.modified().ok().and_then(|time| time.try_into().ok()).unwrap_or_default();
        Self {
            inode: meta.ino(),
            bytes: meta.len(),
            changed: (meta.ctime(), meta.ctime_nsec()),
            modified,
        }
    }
}

pub(super) struct Directory {
    path: PathBuf,
    /// Files of the last scan, by relative path.
    stamps: BTreeMap<String, Stamp>,
    /// Files that have not changed since they were read.
    read: BTreeSet<String>,
}

impl Directory {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, stamps: BTreeMap::new(), read: BTreeSet::new() }
    }

    pub(super) fn is_read(&self, name: &str) -> bool {
        self.read.contains(name)
    }

    /// Reads the new and changed files that are as the previous scan found them.
    pub(super) fn scan(&mut self) -> Result<Vec<(String, Manifest)>, String> {
        let stamps = self.list()?;
        let before = std::mem::replace(&mut self.stamps, stamps);
        self.read.retain(|name| before.get(name) == self.stamps.get(name));
        let (mut found, being_written) = (Vec::new(), std::cell::LazyCell::new(open_for_writing));
        for (name, stamp) in
            self.stamps.iter().filter(|(name, stamp)| before.get(*name) == Some(stamp))
        {
            let path = self.path.join(name);
            if self.read.contains(name)
                || path.canonicalize().is_ok_and(|real| being_written.contains(&real))
            {
                continue;
            }
            let text = match stamp.bytes {
                ..=MAX_FILE_BYTES => {
                    stdx::file::read_text(&path).map_err(|error| error.to_string())
                }
                _ => Err(format!("larger than {} MiB", MAX_FILE_BYTES >> 20)),
            };
            if Stamp::of(&path) == *stamp {
                let (Ok(content) | Err(content)) = &text;
                let version = Version {
                    digest: hex::encode(Sha256::digest(content)),
                    modified: stamp.modified,
                };
                found.push((
                    name.clone(),
                    Manifest { version, objects: text.and_then(|text| documents::parse(&text)) },
                ));
                self.read.insert(name.clone());
            }
        }
        Ok(found)
    }

    fn list(&self) -> Result<BTreeMap<String, Stamp>, String> {
        let (mut files, mut count) = (BTreeMap::new(), 0);
        let (mut open, mut visited) = (BTreeSet::from([String::new()]), BTreeSet::new());
        while let Some(prefix) = open.pop_first() {
            let directory = self.path.join(&prefix);
            let entries = match fs::read_dir(&directory) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                // Links may form a circle.
                Ok(_) if !visited.insert(directory.canonicalize().ok()) => continue,
                entries => entries.map_err(|error| format!("{}: {error}", directory.display()))?,
            };
            let names: BTreeSet<String> = entries
                .flatten()
                .take(MAX_ENTRIES + 1)
                .map(|entry| entry.file_name().to_string_lossy().into_owned())
                .collect();
            count += names.len();
            if count > MAX_ENTRIES {
                return Err(format!("more than {MAX_ENTRIES} files"));
            }
            for name in names
                .iter()
                .filter(|name| !name.starts_with('.') && !names.contains(&format!("{name}.skip")))
            {
                let path = directory.join(name);
                let extension = path.extension().unwrap_or_default();
                let is_manifest = EXTENSIONS.iter().any(|one| extension.eq_ignore_ascii_case(one));
                if path.is_dir() && extension != "skip" {
                    open.insert(format!("{prefix}{name}/"));
                } else if is_manifest && (path.is_file() || !path.exists()) {
                    files.insert(format!("{prefix}{name}"), Stamp::of(&path));
                }
            }
        }
        let sizes =
            files.values().map(|stamp| stamp.bytes).filter(|bytes| *bytes <= MAX_FILE_BYTES);
        if sizes.sum::<u64>() > MAX_TOTAL_BYTES {
            return Err(format!("more than {} MiB of manifests", MAX_TOTAL_BYTES >> 20));
        }
        Ok(files)
    }
}

/// Files that a process of this machine is writing. The beginning of a stalled download may be valid
/// YAML, and applying it would remove the fields that are still to come.
fn open_for_writing() -> BTreeSet<PathBuf> {
    let list = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten();
    let descriptors = list("/proc".into()).flat_map(|process| list(process.path().join("fd")));
    // The mode of the link is that of the descriptor.
    let writable =
        descriptors.filter(|link| link.metadata().is_ok_and(|meta| meta.mode() & 0o200 != 0));
    writable.filter_map(|link| fs::read_link(link.path()).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scan(directory: &mut Directory) -> Vec<String> {
        let describe = |(name, manifest): (String, Manifest)| {
            name + &manifest.objects.err().map(|error| format!(": {error}")).unwrap_or_default()
        };
        directory.scan().unwrap().into_iter().map(describe).collect()
    }

    #[test]
    fn complete_files_that_are_not_skipped_are_read_once() {
        let temporary = tempfile::tempdir().unwrap();
        let at = |name: &str| temporary.path().join(name);
        for name in "a.yaml b.yml b.yml.skip .c.yaml d.yaml~ e/f.JSON g/h.yaml g.skip".split(' ') {
            stdx::file::replace_unsynced(&at(name), b"", 0o600).unwrap();
        }
        std::os::unix::fs::symlink("..", at("e/circle")).unwrap();
        let writer = fs::File::create(at("open.yaml")).unwrap();
        writer.set_len(MAX_FILE_BYTES + 1).unwrap();
        let mut directory = Directory::new(at(""));
        assert!(scan(&mut directory).is_empty());
        assert_eq!(scan(&mut directory), ["a.yaml", "e/f.JSON"]);
        drop(writer);
        fs::remove_file(at("b.yml.skip")).unwrap();
        fs::write(at("a.yaml"), b"# \xe4").unwrap();
        assert_eq!(scan(&mut directory), ["open.yaml: larger than 16 MiB"]);
        assert_eq!(scan(&mut directory), ["a.yaml: not text in UTF-8 or UTF-16", "b.yml"]);
        assert!(scan(&mut directory).is_empty());
    }
}
