//! Atomic update of all files of a volume, as upstream's `AtomicWriter` does it: a reader sees
//! either the old files or the new ones.
//!
//! ```text
//! ..2026_11_25_18_00_00.123456789/cfg/app.ini   current files
//! ..data -> ..2026_11_25_18_00_00.123456789     replaced by one rename
//! cfg -> ..data/cfg                             path that containers open
//! ```
//!
//! Mount points of other volumes are real files and directories among the links, so that they
//! outlast updates.

use super::mount;
use super::payload::Payload;
use crate::error::{Error, Result};
use nix::unistd::{Gid, Uid, chown};
use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Component, Path, PathBuf};

/// Link to the directory with the current files.
const DATA_LINK: &str = "..data";
/// Name of the new link before it replaces the old one.
const NEW_DATA_LINK: &str = "..data_tmp";
/// Depth to which existing files are counted; ConfigMaps cannot be deeper.
const MAX_DEPTH: usize = 32;

/// Replaces the files of a volume; returns whether they have changed.
pub(crate) fn write(dir: &Path, payload: &Payload, group: Option<u32>) -> Result<bool> {
    let cleaned = payload.iter().map(|(name, file)| Ok((clean_path(name)?, file.clone())));
    let payload = &cleaned.collect::<Result<Payload>>()?;
    directory(dir, 0o755, group)?;
    let link = dir.join(DATA_LINK);
    // The target is deleted later, so it counts only if it is an entry of the volume.
    let old = fs::read_link(&link).ok().filter(|old| old.file_name() == Some(old.as_os_str()));
    if let Some(old) = &old
        && contains_exactly(&dir.join(old), payload, group)
    {
        // An earlier agent may have ended before this step.
        return update_links(dir, Path::new("")).map(|()| false);
    }
    let stamp = jiff::Timestamp::now().strftime("..%Y_%m_%d_%H_%M_%S.%9f").to_string();
    let fresh = dir.join(&stamp);
    directory(&fresh, 0o755, group)?;
    for (name, file) in payload {
        let path = fresh.join(name);
        for parent in parents(name) {
            directory(&fresh.join(parent), 0o755, group)?;
        }
        fs::write(&path, &file.bytes).map_err(Error::io("write", &path))?;
        set_owner(&path, file.user, group)?;
        let mode = Permissions::from_mode(mode(file.mode, group));
        fs::set_permissions(&path, mode).map_err(Error::io("set mode of", &path))?;
    }
    let next = dir.join(NEW_DATA_LINK);
    remove(&next)?;
    symlink(&stamp, &next).map_err(Error::io("link", &next))?;
    fs::rename(&next, &link).map_err(Error::io("switch", &link))?;
    update_links(dir, Path::new(""))?;
    if let Some(old) = old.filter(|old| old.as_os_str() != stamp.as_str()) {
        let old = dir.join(old);
        runtime::mounts::remove_tree(&old).map_err(Error::io("remove", &old))?;
    }
    Ok(true)
}

/// Creates a directory, or changes the mode and group of an existing one.
pub(crate) fn directory(dir: &Path, mode: u32, group: Option<u32>) -> Result<()> {
    fs::create_dir_all(dir).map_err(Error::io("create", dir))?;
    set_owner(dir, None, group)?;
    let mode = if group.is_some() { mode | 0o2550 } else { mode };
    let meta = fs::metadata(dir).map_err(Error::io("stat", dir))?;
    if meta.mode() & 0o7777 != mode {
        let mode = Permissions::from_mode(mode);
        fs::set_permissions(dir, mode).map_err(Error::io("set mode of", dir))?;
    }
    Ok(())
}

/// Mode of a file. With a group, the group can read it.
fn mode(mode: u32, group: Option<u32>) -> u32 {
    if group.is_some() { mode | 0o440 } else { mode }
}

fn set_owner(path: &Path, user: Option<u32>, group: Option<u32>) -> Result<()> {
    if user.is_none() && group.is_none() {
        return Ok(());
    }
    chown(path, user.map(Uid::from_raw), group.map(Gid::from_raw))
        .map_err(Error::io("change owner of", path))
}

/// Normalizes a path. Rejects one that leads out of the volume or collides with the writer's links.
fn clean_path(name: &str) -> Result<String> {
    let parts = Path::new(name).components().filter(|part| *part != Component::CurDir);
    let plain = parts.clone().all(|part| matches!(part, Component::Normal(_)));
    let clean = parts.collect::<PathBuf>().to_string_lossy().into_owned();
    if plain && !clean.is_empty() && !clean.starts_with("..") {
        Ok(clean)
    } else {
        Err(Error::Pod(format!("invalid path {name:?} in a volume")))
    }
}

/// Creates the mount point of another volume, which the runtime can't do in a read-only one.
pub(crate) fn create_mount_point(dir: &Path, path: &Path, is_dir: bool) -> Result<()> {
    let name = clean_path(&path.to_string_lossy())?;
    for below in parents(&name).into_iter().chain(is_dir.then_some(Path::new(&name))) {
        let visible = dir.join(below);
        if visible.is_symlink() {
            remove(&visible)?;
        }
        directory(&visible, 0o755, None)?;
        update_links(dir, below)?;
    }
    let point = dir.join(&name);
    mount::create_mount_point(&point, is_dir).map_err(Error::io("create", &point))
}

/// Directories above a relative path, outermost first.
fn parents(name: &str) -> Vec<&Path> {
    let mut all: Vec<&Path> = Path::new(name).ancestors().skip(1).collect();
    all.retain(|parent| !parent.as_os_str().is_empty());
    all.reverse();
    all
}

/// Creates links for the entries of a visible directory, and removes those of files that are gone.
fn update_links(dir: &Path, below: &Path) -> Result<()> {
    let mut pending = vec![below.to_owned()];
    while let Some(below) = pending.pop() {
        let (visible, data) = (dir.join(&below), Path::new(DATA_LINK).join(&below));
        for entry in fs::read_dir(&visible).map_err(Error::io("read", &visible))?.flatten() {
            let (path, name) = (entry.path(), below.join(entry.file_name()));
            if path.is_symlink() && !path.exists() {
                remove(&path)?;
            } else if !path.is_symlink()
                && path.is_dir()
                && !name.to_string_lossy().starts_with("..")
            {
                pending.push(name);
            }
        }
        let up: PathBuf = below.components().map(|_| Component::ParentDir).collect();
        for entry in fs::read_dir(dir.join(&data)).into_iter().flatten().flatten() {
            let link = visible.join(entry.file_name());
            if !link.exists() {
                let target = up.join(&data).join(entry.file_name());
                symlink(target, &link).map_err(Error::io("link", &link))?;
            }
        }
    }
    Ok(())
}

/// Removes a file or link, if it exists.
fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::io("remove", path)(error)),
        _ => Ok(()),
    }
}

fn contains_exactly(dir: &Path, payload: &Payload, group: Option<u32>) -> bool {
    let same = payload.iter().all(|(name, file)| {
        let path = dir.join(name);
        let right = |meta: &fs::Metadata| meta.mode() & 0o777 == mode(file.mode, group);
        fs::metadata(&path).is_ok_and(|meta| right(&meta))
            && fs::read(&path).is_ok_and(|bytes| bytes == file.bytes)
    });
    same && count_files(dir, MAX_DEPTH) == payload.len()
}

/// Number of files below a directory.
fn count_files(dir: &Path, depth: usize) -> usize {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .map(|entry| {
            let is_dir = entry.file_type().is_ok_and(|kind| kind.is_dir());
            if is_dir && depth > 0 { count_files(&entry.path(), depth - 1) } else { 1 }
        })
        .sum()
}

#[cfg(test)]
mod tests {
    use super::super::payload::File;
    use super::*;

    fn payload(files: &[(&str, &str)]) -> Payload {
        let file = |text: &str| File { bytes: text.into(), mode: 0o640, user: None };
        files.iter().map(|(name, text)| ((*name).to_owned(), file(text))).collect()
    }

    #[test]
    fn an_update_replaces_all_files_and_an_equal_one_changes_nothing() {
        let dir = crate::testing::Dir::new("atomic");
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).ok();
        assert!(write(dir.path(), &payload(&[("a", "1"), ("d/x", "2")]), None).unwrap());
        assert_eq!((read("a"), read("d/x")), (Some("1".into()), Some("2".into())));
        let mode = fs::metadata(dir.path().join("a")).unwrap().mode() & 0o777;
        assert_eq!(mode, 0o640);
        let before = fs::read_link(dir.path().join(DATA_LINK)).unwrap();
        assert!(!write(dir.path(), &payload(&[("a", "1"), ("d/x", "2")]), None).unwrap());
        assert_eq!(fs::read_link(dir.path().join(DATA_LINK)).unwrap(), before);
        assert!(write(dir.path(), &payload(&[("b", "3")]), None).unwrap());
        assert_eq!((read("a"), read("b")), (None, Some("3".into())));
        let left = fs::read_dir(dir.path()).unwrap().count();
        assert_eq!(left, 3, "the files' directory, ..data and one visible link");
    }

    #[test]
    fn paths_outside_of_the_volume_are_rejected() {
        let dir = crate::testing::Dir::new("atomic-names");
        for name in ["../x", "/etc/x", "..data", "a/../../x", "", ".", "./..data"] {
            assert!(write(dir.path(), &payload(&[(name, "1")]), None).is_err(), "{name}");
        }
    }

    #[test]
    fn an_update_deletes_nothing_outside_of_the_volume() {
        let dir = crate::testing::Dir::new("atomic-link");
        let [volume, other] = ["volume", "other"].map(|name| dir.path().join(name));
        fs::create_dir(&volume).and_then(|()| fs::create_dir(&other)).unwrap();
        symlink("../other", volume.join(DATA_LINK)).unwrap();
        write(&volume, &payload(&[("a", "1")]), None).unwrap();
        assert!(other.exists() && volume.join("a").exists());
    }

    #[test]
    fn mount_points_outlast_updates_and_hide_no_file() {
        let dir = crate::testing::Dir::new("atomic-nested");
        let path = |name: &str| dir.path().join(name);
        write(dir.path(), &payload(&[("./d//x", "1"), ("d/old", "")]), None).unwrap();
        let points = [("tls", true), ("d/more/deep", true), ("d/file", false)];
        let inodes = points.map(|(name, is_dir)| {
            create_mount_point(dir.path(), Path::new(name), is_dir).unwrap();
            path(name).metadata().unwrap().ino()
        });
        assert_eq!(fs::read_to_string(path("d/x")).unwrap(), "1");
        write(dir.path(), &payload(&[("d/x", "2"), ("d/more/y", "3")]), None).unwrap();
        assert_eq!(points.map(|(name, _)| path(name).metadata().unwrap().ino()), inodes);
        assert_eq!(["d/x", "d/more/y"].map(|one| fs::read(path(one)).unwrap()), [b"2", b"3"]);
        assert!(!path("d/old").is_symlink());
        assert!(create_mount_point(dir.path(), Path::new("../x"), true).is_err());
    }
}
