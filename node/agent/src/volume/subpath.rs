//! `subPath` mounts: one path inside a volume.
//!
//! The path is opened with `RESOLVE_BENEATH`, so that no link in it leads out of the volume, and
//! the open file is bind-mounted instead of its path, so that a container cannot replace a
//! directory by a link meanwhile.

use super::mount;
use crate::error::{Error, Result};
use nix::fcntl::{OFlag, OpenHow, ResolveFlag};
use nix::sys::stat::{Mode, mkdirat};
use runtime::mounts::{self, fd_path};
use std::fs::{self, File};
use std::path::{Component, Path, PathBuf};

/// Mounts the path `sub` of a volume at `target`, and creates it as a directory if it does not
/// exist.
pub(crate) fn prepare(volume: &Path, sub: &str, target: &Path) -> Result<PathBuf> {
    let relative = Path::new(sub);
    if !relative.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir)) {
        return Err(Error::Pod(format!("subPath {sub:?} must be a path inside the volume")));
    }
    let root = File::open(volume).map_err(Error::io("open", volume))?;
    let found = match open(&root, relative) {
        Err(nix::Error::ENOENT) => {
            create_dirs(&root, relative)?;
            open(&root, relative)
        }
        // An absolute link in a directory of the node may lead back into it.
        Err(nix::Error::EXDEV) => match resolve_on_node(volume, relative) {
            Some(inside) => open(&root, &inside),
            None => Err(nix::Error::EXDEV),
        },
        found => found,
    };
    let found = found.map_err(|error| match error {
        nix::Error::EXDEV => Error::Pod(format!("subPath {sub:?} leads out of the volume")),
        error => Error::io("open", &volume.join(sub))(error),
    })?;
    // A failed start of the container leaves its mount, whose source may have been replaced since.
    let cleared = mounts::unmount(target).and_then(|()| mounts::remove_tree(target));
    cleared.map_err(Error::io("remove", target))?;
    mount::bind(&fd_path(&found), target)?;
    Ok(target.to_owned())
}

/// A path of a volume without links; `None` if it ends outside.
fn resolve_on_node(volume: &Path, path: &Path) -> Option<PathBuf> {
    let (path, volume) = (volume.join(path).canonicalize().ok()?, volume.canonicalize().ok()?);
    Some(Path::new(".").join(path.strip_prefix(volume).ok()?))
}

/// Opens a path inside a volume with `O_PATH`.
fn open(root: &File, path: &Path) -> nix::Result<File> {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    mounts::open_at(root, path, how)
}

/// Creates the directories of a path inside a volume, with the mode of its root.
fn create_dirs(root: &File, path: &Path) -> Result<()> {
    let mode = root.metadata().map_err(Error::io("stat", path))?.permissions();
    let mut created = PathBuf::new();
    for part in path.components() {
        let parent = if created.as_os_str().is_empty() {
            root.try_clone().map_err(Error::io("open", path))?
        } else {
            open(root, &created).map_err(Error::io("open", &created))?
        };
        created.push(part);
        match mkdirat(&parent, Path::new(part.as_os_str()), Mode::from_bits_truncate(0o750)) {
            Ok(()) => {
                let new = open(root, &created).map_err(Error::io("open", &created))?;
                fs::set_permissions(fd_path(&new), mode.clone())
                    .map_err(Error::io("set mode of", &created))?;
            }
            Err(nix::Error::EEXIST) => {}
            Err(error) => return Err(Error::io("create", path)(error)),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_sub_path_must_stay_inside_the_volume() {
        let dir = crate::testing::Dir::new("subpath");
        let volume = dir.path().join("volume");
        fs::create_dir_all(volume.join("inside")).unwrap();
        symlink("/etc", volume.join("out")).unwrap();
        symlink("inside", volume.join("link")).unwrap();
        let target = dir.path().join("target");
        for sub in ["../x", "/etc", "a/../../x"] {
            let error = prepare(&volume, sub, &target).unwrap_err();
            assert!(error.text().contains("inside the volume"), "{sub}: {}", error.text());
        }
        for sub in ["out", "out/passwd"] {
            let error = prepare(&volume, sub, &target).unwrap_err();
            assert!(error.text().contains("leads out"), "{sub}: {}", error.text());
        }
        let root = File::open(&volume).unwrap();
        assert!(open(&root, Path::new("link")).is_ok(), "a link inside the volume");
        create_dirs(&root, Path::new("new/deep")).unwrap();
        let mode = |path: &str| fs::metadata(volume.join(path)).unwrap().permissions();
        assert_eq!(mode("new/deep"), mode(""));
    }

    #[test]
    fn a_repeated_mount_keeps_the_data_and_replaces_the_earlier_one() {
        requirements::require!(Root);
        let dir = crate::testing::Dir::new("subpath-retry");
        let (volume, target) = (dir.path().join("volume"), dir.path().join("target"));
        fs::create_dir_all(volume.join("dir")).unwrap();
        fs::write(volume.join("dir/db"), "rows").unwrap();
        symlink(volume.join("dir"), volume.join("absolute")).unwrap();
        for sub in ["dir/db", "dir/db", "dir", "dir", "absolute/db"] {
            prepare(&volume, sub, &target).unwrap();
            assert_eq!(fs::read_to_string(volume.join("dir/db")).unwrap(), "rows");
            assert_eq!(mount::mount_points(&target).unwrap().len(), 1);
        }
        assert_eq!(fs::read_to_string(&target).unwrap(), "rows");
    }
}
