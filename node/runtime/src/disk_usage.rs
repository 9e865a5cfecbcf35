//! Disk usage of a directory tree.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Unit of `st_blocks`, independent of the file system's block size.
const BLOCK_BYTES: u64 = 512;

/// Disk usage of a directory tree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    pub bytes: u64,
    /// Number of files and directories.
    pub inodes: u64,
}

impl std::ops::Add for DiskUsage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let bytes = self.bytes.saturating_add(other.bytes);
        Self { bytes, inodes: self.inodes.saturating_add(other.inodes) }
    }
}

/// Disk usage of a directory tree, counted like `du -x`: holes of sparse files take no
/// space, hard links count once, other file systems are skipped. Files that disappear meanwhile or
/// can't be read are ignored.
///
/// Blocking: visits every file.
pub fn measure(root: &Path) -> DiskUsage {
    let Ok(top) = fs::symlink_metadata(root) else { return DiskUsage::default() };
    let mut usage = DiskUsage { bytes: top.blocks() * BLOCK_BYTES, inodes: 1 };
    let mut linked: HashSet<u64> = HashSet::new();
    let mut directories = vec![root.to_owned()];
    while let Some(directory) = directories.pop() {
        let Ok(entries) = fs::read_dir(&directory) else { continue };
        for entry in entries.flatten() {
            let Ok(meta) = entry.metadata() else { continue };
            let has_links = meta.nlink() > 1 && !meta.is_dir();
            if meta.dev() != top.dev() || (has_links && !linked.insert(meta.ino())) {
                continue;
            }
            usage = usage + DiskUsage { bytes: meta.blocks() * BLOCK_BYTES, inodes: 1 };
            if meta.is_dir() {
                directories.push(entry.path());
            }
        }
    }
    usage
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hard_links_count_once_and_holes_and_link_targets_not_at_all() {
        const MIB: u64 = 1 << 20;
        let dir = tempfile::tempdir().unwrap();
        let inner = dir.path().join("tree/a/b");
        fs::create_dir_all(&inner).unwrap();
        fs::write(dir.path().join("outside"), vec![1; 8 * MIB as usize]).unwrap();
        fs::write(inner.join("file"), vec![1; MIB as usize]).unwrap();
        fs::hard_link(inner.join("file"), dir.path().join("tree/link")).unwrap();
        std::os::unix::fs::symlink("../outside", dir.path().join("tree/symlink")).unwrap();
        fs::File::create(inner.join("hole")).unwrap().set_len(64 * MIB).unwrap();
        let usage = measure(&dir.path().join("tree"));
        assert!((MIB..2 * MIB).contains(&usage.bytes), "{usage:?}");
        assert_eq!(usage.inodes, 6, "three directories, a file, a symbolic link and a hole");
        assert_eq!(measure(&dir.path().join("missing")), DiskUsage::default());
    }
}
