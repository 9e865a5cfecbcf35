//! `fsGroup`: gives the files of a volume to the Pod's group, with read and write permission.

use crate::error::{Error, Result};
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use runtime::mounts::fd_path;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

const FILE_MODE: u32 = 0o660;
/// With the setgid bit, so that new files belong to the group too.
const DIRECTORY_MODE: u32 = FILE_MODE | 0o2110;

/// Gives a directory and everything below it to a group. With `only_on_mismatch`
/// (`fsGroupChangePolicy: OnRootMismatch`), nothing changes if the directory itself has group and
/// mode already.
///
/// As upstream, files that can't be changed are logged and skipped: a file server may deny it to root.
pub(crate) fn set_fs_group(dir: &Path, group: u32, only_on_mismatch: bool) -> Result<()> {
    let root = File::open(dir).map_err(Error::io("open", dir))?;
    let meta = root.metadata().map_err(Error::io("stat", dir))?;
    if only_on_mismatch && meta.gid() == group && meta.mode() & DIRECTORY_MODE == DIRECTORY_MODE {
        return Ok(());
    }
    let mut paths = entries(&root, Path::new("")).map_err(Error::io("read", dir))?;
    let mut failure = None;
    while let Some(path) = paths.pop() {
        match visit(&root, &path, group, &mut paths) {
            // Another Pod may be using the volume.
            Err(error) if error.kind() != ErrorKind::NotFound => failure = Some((path, error)),
            _ => {}
        }
    }
    // The root comes last, so that an interrupted change shows as a mismatch.
    let of_root = set_group(&root, group).err().map(|error| (PathBuf::new(), error));
    if let Some((path, error)) = of_root.or(failure) {
        tracing::warn!(example = ?dir.join(path), %error, "fsGroup not applied to all files");
    }
    Ok(())
}

/// Changes one file; adds the entries of a directory to `paths`. The file is opened without following
/// links, because a running Pod can replace any part of its path by a link to a file of the node.
fn visit(root: &File, path: &Path, group: u32, paths: &mut Vec<PathBuf>) -> io::Result<()> {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_SYMLINKS);
    let file = File::from(openat2(root, path, how)?);
    if file.metadata()?.is_dir() {
        paths.extend(entries(&file, path)?);
    }
    set_group(&file, group)
}

fn entries(dir: &File, path: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(fd_path(dir))?.map(|entry| Ok(path.join(entry?.file_name()))).collect()
}

fn set_group(file: &File, group: u32) -> io::Result<()> {
    let meta = file.metadata()?;
    if meta.gid() != group {
        // For an open link, this path denotes the link itself.
        chown(fd_path(file), None, Some(group))?;
    }
    let required = if meta.is_dir() { DIRECTORY_MODE } else { FILE_MODE };
    if meta.is_symlink() || meta.mode() & required == required && meta.gid() == group {
        return Ok(());
    }
    // `chown` may have cleared the setgid bit.
    fs::set_permissions(fd_path(file), Permissions::from_mode(meta.mode() & 0o7777 | required))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn on_root_mismatch_changes_files_only_if_the_root_differs() {
        let dir = crate::testing::Dir::new("ownership");
        let root = dir.path().join("volume");
        fs::create_dir_all(root.join("deep")).unwrap();
        fs::write(root.join("deep/file"), "x").unwrap();
        std::os::unix::fs::symlink("nowhere", root.join("link")).unwrap();
        let set = |mode: u32| {
            let path = root.join("deep/file");
            fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        };
        let mode = |name: &str| fs::metadata(root.join(name)).unwrap().mode() & 0o7777;
        set(0o604);
        // Without privileges, files can only be given to the own group.
        let group = nix::unistd::getegid().as_raw();
        set_fs_group(&root, group, true).unwrap();
        assert_eq!((mode("deep/file"), mode("") & DIRECTORY_MODE), (0o664, DIRECTORY_MODE));
        assert_eq!(mode("deep") & DIRECTORY_MODE, DIRECTORY_MODE);
        set(0o604);
        set_fs_group(&root, group, true).unwrap();
        assert_eq!(mode("deep/file"), 0o604, "the root matches");
        set_fs_group(&root, group, false).unwrap();
        assert_eq!(mode("deep/file"), 0o664);
    }

    #[test]
    fn links_are_not_followed_even_if_they_replace_a_listed_directory() {
        requirements::require!(Root);
        let dir = crate::testing::Dir::new("ownership-links");
        let [root, outside] = ["volume", "outside"].map(|name| dir.path().join(name));
        fs::create_dir(&root).and_then(|()| fs::write(&outside, "")).unwrap();
        std::os::unix::fs::symlink(dir.path(), root.join("link")).unwrap();
        set_fs_group(&root, 7, false).unwrap();
        assert!(
            visit(&File::open(&root).unwrap(), Path::new("link/outside"), 7, &mut Vec::new())
                .is_err()
        );
        let group = |path: &Path| path.symlink_metadata().unwrap().gid();
        assert_eq!([group(&root.join("link")), group(dir.path()), group(&outside)], [7, 0, 0]);
    }

    #[test]
    fn files_that_cannot_be_changed_are_skipped() {
        requirements::require!(Root);
        let dir = crate::testing::Dir::new("ownership-denied");
        let [fixed, file] = ["fixed", "file"].map(|name| dir.path().join(name));
        crate::volume::mount::tmpfs(&fixed, None).unwrap();
        crate::volume::mount::make_read_only(&fixed).unwrap();
        fs::write(&file, "").unwrap();
        set_fs_group(dir.path(), 7, false).unwrap();
        assert_eq!([fixed, file].map(|path| path.metadata().unwrap().gid()), [0, 7]);
    }
}
