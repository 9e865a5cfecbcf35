//! The mount table, unmounting, and removal of directories that may contain mounts.
//!
//! `std::fs::remove_dir_all` deletes the files of whatever is mounted below its directory, such as a
//! volume, and needs stack for each level of a tree whose depth a Pod or an image chooses.
//! [`remove_tree`] does neither.

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::mount::{MntFlags, umount2};
use nix::unistd::{UnlinkatFlags, unlinkat};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Maximum number of attempts of [`open_at`].
const MAX_OPEN_ATTEMPTS: usize = 64;

/// A line of the mount table.
#[derive(Debug)]
pub struct MountPoint {
    pub path: PathBuf,
    pub fs_type: String,
    /// Options of this mount, such as `ro` and `noexec`.
    pub options: Vec<String>,
    /// Whether mounts below it propagate to other mount namespaces.
    pub is_shared: bool,
}

/// All mounts of this thread's namespace, in the order of mounting.
pub fn table() -> io::Result<Vec<MountPoint>> {
    let table = fs::read("/proc/thread-self/mountinfo")?;
    Ok(table.split(|byte| *byte == b'\n').filter_map(parse).collect())
}

fn parse(line: &[u8]) -> Option<MountPoint> {
    let mut fields = line.split(|byte| *byte == b' ').skip(4);
    let path = unescape(fields.next()?);
    let mut fields = fields.map(String::from_utf8_lossy);
    let options = fields.next()?.split(',').map(str::to_owned).collect();
    let tags: Vec<_> = fields.by_ref().take_while(|tag| tag != "-").collect();
    let is_shared = tags.iter().any(|tag| tag.starts_with("shared:"));
    Some(MountPoint { path, fs_type: fields.next()?.into_owned(), options, is_shared })
}

/// Decodes a path of the mount table, in which whitespace and backslashes are octal escapes.
fn unescape(mut text: &[u8]) -> PathBuf {
    let mut path = Vec::new();
    loop {
        let (byte, rest) = match text {
            [b'\\', a, b, c, rest @ ..] => (((a & 3) << 6) | ((b & 7) << 3) | (c & 7), rest),
            [byte, rest @ ..] => (*byte, rest),
            [] => return OsString::from_vec(path).into(),
        };
        path.push(byte);
        text = rest;
    }
}

/// Resolves the links in a path except in its last component, whose file server may be unreachable.
fn resolve_parent(path: &Path) -> Option<PathBuf> {
    Some(stdx::file::parent(path).canonicalize().ok()?.join(path.file_name()?))
}

/// The visible mount at a path, also if it is a bind mount of the same file system.
pub fn at(path: &Path) -> io::Result<Option<MountPoint>> {
    let Some(path) = resolve_parent(path) else { return Ok(None) };
    Ok(table()?.into_iter().rfind(|point| point.path == path))
}

/// Mounts at and below a path, outermost first.
pub fn at_and_below(path: &Path) -> io::Result<Vec<MountPoint>> {
    let Some(path) = resolve_parent(path) else { return Ok(Vec::new()) };
    let mut points = table()?;
    points.retain(|point| point.path.starts_with(&path));
    points.sort_by_key(|point| point.path.components().count());
    Ok(points)
}

/// Detaches all mounts at a path, with those below them. Succeeds if there is none.
pub fn unmount(path: &Path) -> io::Result<()> {
    loop {
        match umount2(path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW) {
            Ok(()) => {}
            Err(Errno::EINVAL | Errno::ENOENT) => return Ok(()),
            Err(error) => return Err(with_path(path, &error.into())),
        }
    }
}

/// Detaches everything below a directory, but not the directory itself, which may be a disk of the
/// administrator. Fails if something stays mounted.
pub fn unmount_below(dir: &Path) -> io::Result<()> {
    let Ok(dir) = dir.canonicalize() else { return Ok(()) };
    // Outermost first, so that no path leads through a volume, in which a Pod may have put links.
    for point in at_and_below(&dir)?.iter().filter(|point| point.path != dir) {
        unmount(&point.path)?;
    }
    match at_and_below(&dir)?.iter().find(|point| point.path != dir) {
        Some(point) => Err(with_path(&point.path, &ErrorKind::ResourceBusy.into())),
        None => Ok(()),
    }
}

/// Deletes a file, or a directory with its content. Succeeds if it does not exist.
///
/// Links are not followed and mounts are not entered, also at `path` itself. After a failure the
/// rest is deleted, and the first error is returned: [`ErrorKind::ResourceBusy`] for a mount.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let name = path.file_name().ok_or_else(|| with_path(path, &ErrorKind::InvalidInput.into()))?;
    remove_entries(stdx::file::parent(path), |_| Ok(vec![name.to_owned()]))
}

/// Like [`remove_tree`] for each entry of a directory, which may itself be a mount point or a link.
pub fn remove_contents(dir: &Path) -> io::Result<()> {
    remove_entries(dir, list)
}

/// Deletes some entries of `base`. Only the current directory is open, whatever the depth.
fn remove_entries(
    base: &Path,
    select: impl FnOnce(&File) -> io::Result<Vec<OsString>>,
) -> io::Result<()> {
    let mut dir = match File::open(base) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        dir => dir?,
    };
    let identity = |dir: &File| dir.metadata().map(|meta| (meta.dev(), meta.ino()));
    let (mut path, mut entries) = (base.to_owned(), select(&dir)?);
    let (mut above, mut result) = (Vec::new(), Ok(()));
    loop {
        let (name, removed) = if let Some(name) = entries.pop() {
            match unlink_or_open(&dir, &name) {
                Ok(Some(child)) => {
                    path.push(&name);
                    above.push((identity(&dir)?, entries, name));
                    (entries, dir) = (list(&child)?, child);
                    continue;
                }
                removed => (name, removed.map(drop)),
            }
        } else if let Some((parent, rest, name)) = above.pop() {
            (dir, entries) = (open_dir(&dir, OsStr::new(".."))?, rest);
            if identity(&dir)? != parent {
                return Err(with_path(&path, &io::Error::other("moved during its removal")));
            }
            path.pop();
            let removed = unlinkat(&dir, name.as_os_str(), UnlinkatFlags::RemoveDir);
            (name, removed)
        } else {
            return result;
        };
        if let Some(error) = removed.err().filter(|error| *error != Errno::ENOENT) {
            result = result.and_then(|()| Err(with_path(&path.join(name), &error.into())));
        }
    }
}

/// Deletes a file, or opens a directory.
fn unlink_or_open(dir: &File, name: &OsStr) -> nix::Result<Option<File>> {
    match unlinkat(dir, name, UnlinkatFlags::NoRemoveDir) {
        Err(Errno::EISDIR) => open_dir(dir, name).map(Some),
        unlinked => unlinked.map(|()| None),
    }
}

fn open_dir(parent: &File, name: &OsStr) -> nix::Result<File> {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_NO_XDEV | ResolveFlag::RESOLVE_NO_SYMLINKS);
    openat2(parent, name, how).map(File::from)
}

fn list(dir: &File) -> io::Result<Vec<OsString>> {
    fs::read_dir(fd_path(dir))?.map(|entry| Ok(entry?.file_name())).collect()
}

/// Calls `openat2`. A confined lookup of `..` has to be repeated if anything on the machine is
/// mounted or renamed meanwhile.
pub fn open_at(dir: &File, path: &Path, how: OpenHow) -> nix::Result<File> {
    let mut attempts = (0..MAX_OPEN_ATTEMPTS).map(|_| openat2(dir, path, how).map(File::from));
    attempts.find(|opened| !matches!(opened, Err(Errno::EAGAIN))).unwrap_or(Err(Errno::EAGAIN))
}

/// A path that denotes an open file, even if its name is given to another one.
pub fn fd_path(file: &impl AsRawFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    let path = path.display();
    match error.kind() {
        ErrorKind::ResourceBusy | ErrorKind::CrossesDevices => {
            io::Error::new(ErrorKind::ResourceBusy, format!("{path} is still mounted"))
        }
        kind => io::Error::new(kind, format!("{path}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::in_sandbox;
    use nix::mount::{MsFlags, mount};

    #[test]
    fn a_removal_keeps_what_is_mounted_or_linked_and_deletes_the_rest() {
        in_sandbox(|dir| {
            let (volume, pod) = (dir.join("volume"), dir.join("pod"));
            let mounted = pod.join(OsString::from_vec(b"a/odd \\\xff name".to_vec()));
            for dir in [&volume, &mounted, &pod.join("b/c")] {
                fs::create_dir_all(dir).unwrap();
            }
            let row = volume.join("row");
            fs::write(&row, "kept").unwrap();
            fs::write(pod.join("file"), "").unwrap();
            std::os::unix::fs::symlink(&volume, pod.join("b/link")).unwrap();
            for (from, to) in [(&volume, &mounted), (&row, &pod.join("file"))] {
                mount(Some(from), to, None::<&str>, MsFlags::MS_BIND, None::<&str>).unwrap();
            }
            for path in [&mounted, &pod] {
                assert_eq!(remove_tree(path).unwrap_err().kind(), ErrorKind::ResourceBusy);
            }
            assert!(!pod.join("b").exists() && at(&mounted).unwrap().is_some());
            unmount_below(&pod).unwrap();
            remove_tree(&pod).unwrap();
            remove_tree(&pod).unwrap();
            assert!(!pod.exists());
            assert_eq!(fs::read_to_string(&row).unwrap(), "kept");
            remove_contents(&volume).unwrap();
            assert!(volume.exists() && !row.exists());
        });
    }

    #[test]
    fn a_tree_of_any_depth_is_removed() {
        in_sandbox(|top| {
            let mut dir = File::open(top).unwrap();
            for _ in 0..20_000 {
                fs::create_dir(fd_path(&dir).join("d")).unwrap();
                dir = open_dir(&dir, OsStr::new("d")).unwrap();
            }
            drop(dir);
            remove_tree(&top.join("d")).unwrap();
            assert!(!top.join("d").exists());
        });
    }
}
