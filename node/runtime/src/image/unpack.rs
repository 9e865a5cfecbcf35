//! Unpacks one layer into a directory, never outside of it.
//!
//! Every parent directory is opened with `RESOLVE_IN_ROOT`, so that neither `..` nor a symbolic
//! link of an earlier entry leads outside. The entry itself is created relative to the open
//! directory, through `/proc/self/fd`.
//!
//! A *whiteout* hides a path of the layers below. In the archive it is a file `.wh.name`, in
//! overlayfs a character device 0:0. An *opaque* directory hides everything that the layers below
//! have in it. In the archive it contains a file `.wh..wh..opq`, in overlayfs it has an extended
//! attribute.
//!
//! A layer may contain a file but no entry for its directory. The missing directory is created, and
//! gets owner, mode and attributes from the layers below once they are installed ([`inherit`]).
//! This allows layers to be unpacked in any order.

use super::tar_entries;
use crate::mounts::{self, fd_path};
use nix::fcntl::{AtFlags, OFlag, OpenHow, ResolveFlag};
use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use nix::unistd::{Gid, Uid};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File, FileTimes};
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown, symlink};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};
use tar::{Entry, EntryType};

/// Name prefix of whiteouts.
const WHITEOUT_PREFIX: &[u8] = b".wh.";
/// Name of the marker file in opaque directories.
const OPAQUE_MARKER: &str = ".wh..wh..opq";
/// Extended attribute of opaque directories in overlayfs.
const OPAQUE_XATTR: &str = "trusted.overlay.opaque";
/// Prefix of extended attributes in PAX headers.
const XATTR_PREFIX: &str = "SCHILY.xattr.";
/// Buffer size for file contents, in bytes.
const BUFFER_BYTES: usize = 1 << 17;

/// A directory into which a layer is unpacked.
struct Unpacker {
    base: File,
    /// The last parent directory, kept open because archives are sorted by directory.
    parent: Option<(PathBuf, OwnedFd)>,
    /// Created directories for which the layer has had no entry so far.
    implied: BTreeSet<PathBuf>,
    buffer: Vec<u8>,
}

/// Unpacks a layer into `root`. Returns the directories for which the layer has no entry.
pub(super) fn layer(reader: impl Read, root: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let base = File::open(root)?;
    let mut unpacker =
        Unpacker { base, parent: None, implied: BTreeSet::new(), buffer: vec![0; BUFFER_BYTES] };
    let mut directories = Vec::new();
    tar_entries::for_each(reader, |mut entry| {
        let path = relative_path(&entry.path()?)?;
        let is_directory = entry.header().entry_type() == EntryType::Directory;
        if let Some(name) = path.file_name() {
            unpacker.entry(&mut entry, &path, name).map_err(|error| {
                io::Error::new(error.kind(), format!("{}: {error}", path.display()))
            })?;
        }
        if is_directory {
            unpacker.implied.remove(&path);
            directories.push((path, mode(&entry)?, time(&entry)));
        }
        Ok(())
    })?;
    // Done last, because creating files changes the times of their directory, and a mode may forbid
    // writing.
    for (path, mode, time) in directories.iter().rev() {
        let directory = resolve(&unpacker.base, path)?;
        let path = fd_path(&directory);
        fs::set_permissions(&path, fs::Permissions::from_mode(*mode))?;
        File::open(&path)?.set_times(*time)?;
    }
    Ok(unpacker.implied)
}

/// Copies owner, mode, times and attributes of `implied` directories from the layers below. `lower`
/// lists these with the top one first.
pub(super) fn inherit(
    root: &Path,
    implied: &BTreeSet<PathBuf>,
    lower: &[PathBuf],
) -> io::Result<()> {
    let base = File::open(root)?;
    let lower: Vec<File> = lower.iter().map(File::open).collect::<io::Result<_>>()?;
    for path in implied {
        let Ok(directory) = resolve(&base, path) else { continue };
        let Some(below) = lower.iter().find_map(|layer| resolve(layer, path).ok()) else {
            continue;
        };
        let (path, below) = (fd_path(&directory), fd_path(&below));
        let is_overlayfs = |name: &OsStr| name.to_string_lossy().starts_with("trusted.overlay.");
        for name in xattr::list_deref(&below)?.filter(|name| !is_overlayfs(name)) {
            if let Some(value) = xattr::get_deref(&below, &name)? {
                xattr::set_deref(&path, &name, &value)?;
            }
        }
        let meta = fs::metadata(&below)?;
        std::os::unix::fs::chown(&path, Some(meta.uid()), Some(meta.gid()))?;
        fs::set_permissions(&path, fs::Permissions::from_mode(meta.mode() & 0o7777))?;
        File::open(&path)?.set_times(FileTimes::new().set_modified(meta.modified()?))?;
    }
    Ok(())
}

/// Makes a path of an archive relative. Fails if it leaves the root directory.
fn relative_path(path: &Path) -> io::Result<PathBuf> {
    let mut clean = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(part) => clean.push(part),
            Component::ParentDir => {
                let reason = format!("path {} leaves the image", path.display());
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
            _ => {}
        }
    }
    Ok(clean)
}

/// Opens a directory below `base`, with `base` as root directory for symbolic links.
fn resolve(base: &File, path: &Path) -> io::Result<OwnedFd> {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    Ok(mounts::open_at(base, path, how)?.into())
}

impl Unpacker {
    /// Creates the file of an archive entry.
    fn entry(
        &mut self,
        entry: &mut Entry<'_, impl Read>,
        path: &Path,
        name: &OsStr,
    ) -> io::Result<()> {
        let parent_path = path.parent().unwrap_or(Path::new(""));
        let parent = match self.parent.take() {
            Some((known, parent)) if known == parent_path => parent,
            _ => self.directory(parent_path)?,
        };
        let (parent_dir, path) = (fd_path(&parent), fd_path(&parent).join(name));
        if name == OPAQUE_MARKER {
            xattr::set_deref(&parent_dir, OPAQUE_XATTR, b"y")?;
        } else if let Some(hidden) = name.as_bytes().strip_prefix(WHITEOUT_PREFIX) {
            create_whiteout(&parent_dir, hidden)?;
        } else {
            self.create(entry, &path)?;
        }
        // Never stale: an entry that replaces a component of this path has another parent
        // directory, whose descriptor then replaces this one.
        self.parent = Some((parent_path.to_owned(), parent));
        Ok(())
    }

    /// Opens a directory, creating missing components.
    fn directory(&mut self, path: &Path) -> io::Result<OwnedFd> {
        match resolve(&self.base, path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            other => return other,
        }
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return resolve(&self.base, path);
        };
        let parent = self.directory(parent)?;
        fs::DirBuilder::new().mode(0o755).create(fd_path(&parent).join(name))?;
        self.implied.insert(path.to_owned());
        resolve(&self.base, path)
    }

    fn create(&mut self, entry: &mut Entry<'_, impl Read>, path: &Path) -> io::Result<()> {
        let kind = entry.header().entry_type();
        let is_file =
            matches!(kind, EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse);
        if is_file {
            let create = || File::options().write(true).create_new(true).open(path);
            let file = match create() {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    remove_existing(path, kind)?;
                    create()?
                }
                file => file?,
            };
            return self.write_file(entry, file);
        }
        remove_existing(path, kind)?;
        match kind {
            EntryType::Directory => {
                if fs::symlink_metadata(path).is_err() {
                    fs::DirBuilder::new().mode(0o755).create(path)?;
                }
            }
            EntryType::Symlink => symlink(link_name(entry)?, path)?,
            EntryType::Link => return hard_link(&self.base, &link_name(entry)?, path),
            EntryType::Fifo => mknod(path, SFlag::S_IFIFO, Mode::from_bits_truncate(0o600), 0)?,
            EntryType::Char | EntryType::Block => {
                let header = entry.header();
                let major = header.device_major()?.unwrap_or_default();
                let minor = header.device_minor()?.unwrap_or_default();
                let kind = if kind == EntryType::Char { SFlag::S_IFCHR } else { SFlag::S_IFBLK };
                let device = makedev(u64::from(major), u64::from(minor));
                mknod(path, kind, Mode::from_bits_truncate(0o600), device)?;
            }
            // Other types, such as global headers, have no file.
            _ => return Ok(()),
        }
        let header = entry.header();
        set_owner(path, header.uid()?, header.gid()?)?;
        if kind != EntryType::Symlink {
            fs::set_permissions(path, fs::Permissions::from_mode(mode(entry)?))?;
        }
        set_xattrs(entry, |name, value| xattr::set(path, name, value))?;
        set_mtime(path, mtime(entry))
    }

    fn write_file(&mut self, entry: &mut Entry<'_, impl Read>, mut file: File) -> io::Result<()> {
        loop {
            let count = entry.read(&mut self.buffer)?;
            if count == 0 {
                break;
            }
            file.write_all(&self.buffer[..count])?;
        }
        let header = entry.header();
        fchown(&file, Some(id(header.uid()?)?), Some(id(header.gid()?)?))?;
        file.set_permissions(fs::Permissions::from_mode(mode(entry)?))?;
        // After the owner, because `chown` removes file capabilities.
        let path = fd_path(&file);
        set_xattrs(entry, |name, value| xattr::set_deref(&path, name, value))?;
        file.set_times(time(entry))
    }
}

/// Removes an existing file before an entry replaces it. A directory is kept for a directory entry.
fn remove_existing(path: &Path, kind: EntryType) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() && kind == EntryType::Directory => Ok(()),
        Ok(_) => mounts::remove_tree(path),
        Err(_) => Ok(()),
    }
}

/// Sets the extended attributes of an entry. They are ignored if the file system does not support
/// them.
fn set_xattrs(
    entry: &mut Entry<'_, impl Read>,
    set: impl Fn(&str, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    for extension in entry.pax_extensions()?.into_iter().flatten() {
        let extension = extension?;
        let Some(name) = extension.key().ok().and_then(|key| key.strip_prefix(XATTR_PREFIX)) else {
            continue;
        };
        // These would control overlayfs, for example make a directory opaque.
        if name.starts_with("trusted.") {
            continue;
        }
        match set(name, extension.value_bytes()) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                tracing::debug!(name, "extended attributes are not supported by the file system");
            }
            set => set.map_err(|error| {
                io::Error::new(error.kind(), format!("extended attribute {name}: {error}"))
            })?,
        }
    }
    Ok(())
}

/// Creates a hard link to a file of the same layer.
fn hard_link(base: &File, target: &Path, path: &Path) -> io::Result<()> {
    let target = relative_path(target)?;
    let (Some(parent), Some(name)) = (target.parent(), target.file_name()) else {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "hard link to a directory"));
    };
    fs::hard_link(fd_path(&resolve(base, parent)?).join(name), path)
}

fn link_name(entry: &Entry<'_, impl Read>) -> io::Result<PathBuf> {
    let name = entry.link_name()?;
    name.map(|name| name.into_owned())
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "link without a target"))
}

/// Permission bits of an entry.
fn mode(entry: &Entry<'_, impl Read>) -> io::Result<u32> {
    Ok(entry.header().mode()? & 0o7777)
}

/// Modification time of an entry.
fn mtime(entry: &Entry<'_, impl Read>) -> i64 {
    entry.header().mtime().ok().and_then(|time| i64::try_from(time).ok()).unwrap_or_default()
}

/// File times of an entry, for open files.
fn time(entry: &Entry<'_, impl Read>) -> FileTimes {
    let seconds = u64::try_from(mtime(entry)).unwrap_or_default();
    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
    FileTimes::new().set_modified(time).set_accessed(time)
}

/// Converts a user or group id.
fn id(id: u64) -> io::Result<u32> {
    u32::try_from(id).map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "owner out of range"))
}

/// Sets the owner, without following symbolic links.
fn set_owner(path: &Path, uid: u64, gid: u64) -> io::Result<()> {
    let (uid, gid) = (Uid::from_raw(id(uid)?), Gid::from_raw(id(gid)?));
    let here = nix::fcntl::AT_FDCWD;
    Ok(nix::unistd::fchownat(here, path, Some(uid), Some(gid), AtFlags::AT_SYMLINK_NOFOLLOW)?)
}

/// Sets the times of a file that can't be opened.
fn set_mtime(path: &Path, mtime: i64) -> io::Result<()> {
    use nix::sys::stat::{UtimensatFlags, utimensat};
    let time = nix::sys::time::TimeSpec::new(mtime, 0);
    let flags = UtimensatFlags::NoFollowSymlink;
    Ok(utimensat(nix::fcntl::AT_FDCWD, path, &time, &time, flags)?)
}

/// Creates a whiteout.
fn create_whiteout(parent: &Path, hidden: &[u8]) -> io::Result<()> {
    // These denote the directory itself, or the one above it.
    if matches!(hidden, b"" | b"." | b"..") {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "invalid whiteout name"));
    }
    let path = &parent.join(OsStr::from_bytes(hidden));
    remove_existing(path, EntryType::Char)?;
    Ok(mknod(path, SFlag::S_IFCHR, Mode::empty(), makedev(0, 0))?)
}
