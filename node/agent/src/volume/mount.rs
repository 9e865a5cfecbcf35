//! Mounts of volumes: tmpfs, bind mounts, the mount table, and unmounting.

use crate::error::{Error, Result};
use nix::mount::{MsFlags, mount};
use runtime::mounts::{self, MountPoint};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Whether the kernel has rejected the option `noswap`. It logs each attempt.
static LACKS_NOSWAP: AtomicBool = AtomicBool::new(false);

/// Mount options that protect. A remount clears those that it does not repeat.
const RESTRICTIONS: [(&str, MsFlags); 4] = [
    ("ro", MsFlags::MS_RDONLY),
    ("nodev", MsFlags::MS_NODEV),
    ("noexec", MsFlags::MS_NOEXEC),
    ("nosuid", MsFlags::MS_NOSUID),
];

/// Mounts a tmpfs, unless a file system is mounted there already.
pub(crate) fn tmpfs(dir: &Path, options: Option<&str>) -> Result<()> {
    let options = options.unwrap_or("mode=1777");
    // Keeps Secrets out of swap space, from Linux 6.4 on.
    if !LACKS_NOSWAP.load(Relaxed) && in_memory("tmpfs", dir, &format!("{options},noswap")).is_ok()
    {
        return Ok(());
    }
    in_memory("tmpfs", dir, options).inspect(|()| LACKS_NOSWAP.store(true, Relaxed))
}

/// Mounts a file system without a device, unless one is mounted there already.
pub(super) fn in_memory(kind: &str, dir: &Path, options: &str) -> Result<()> {
    fs::create_dir_all(dir).map_err(Error::io("create", dir))?;
    if is_mount_point(dir) {
        return Ok(());
    }
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    mount(Some(kind), dir, Some(kind), flags, Some(options))
        .map_err(Error::io(&format!("mount {kind} at"), dir))
}

/// Bind-mounts `source` at `target`, which is created if it is missing.
///
/// Later mounts below `source` propagate to `target`, but not the other way round: unmounting the
/// volumes of a Pod must not unmount file systems of the node.
pub(crate) fn bind(source: &Path, target: &Path) -> Result<()> {
    create_mount_point(target, source.is_dir()).map_err(Error::io("create", target))?;
    let none = None::<&str>;
    let flags = MsFlags::MS_BIND | MsFlags::MS_REC;
    mount(Some(source), target, none, flags, none).map_err(Error::io("bind to", target))?;
    make_slave(target)
}

/// Creates a directory or an empty file. An existing file is not opened: data may be mounted there.
pub(super) fn create_mount_point(path: &Path, is_dir: bool) -> std::io::Result<()> {
    fs::create_dir_all(stdx::file::parent(path))?;
    let created = if is_dir { fs::create_dir(path) } else { fs::File::create_new(path).map(drop) };
    match created {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => Ok(()),
        created => created,
    }
}

/// The [`RESTRICTIONS`] of the mount at a path.
pub(crate) fn restrictions(at: &Path) -> Result<Vec<String>> {
    let mut options = find(at)?.map(|point| point.options).unwrap_or_default();
    options.retain(|option| RESTRICTIONS.iter().any(|(name, _)| name == option));
    Ok(options)
}

/// Makes a bind mount read-only, or else unmounts it, so that it does not look ready.
pub(crate) fn make_read_only(at: &Path) -> Result<()> {
    let remounted = restrictions(at).and_then(|options| {
        let kept = RESTRICTIONS.iter().filter(|(name, _)| options.iter().any(|one| one == name));
        let flags = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY;
        let (flags, none) = (kept.fold(flags, |all, (_, flag)| all | *flag), None::<&str>);
        mount(none, at, none, flags, none).map_err(Error::io("make read-only", at))
    });
    remounted.inspect_err(|_| drop(mounts::unmount(at)))
}

/// Makes the mounts at and below `target` slaves: they receive mounts of the node and propagate
/// none.
pub(crate) fn make_slave(target: &Path) -> Result<()> {
    let none = None::<&str>;
    let flags = MsFlags::MS_SLAVE | MsFlags::MS_REC;
    mount(none, target, none, flags, none).map_err(Error::io("set propagation of", target))
}

/// Lets mounts below a directory propagate to other mount namespaces and back. Nothing changes where
/// the file system around it is shared, as systemd configures it.
pub(crate) fn share(dir: &Path) -> Result<()> {
    let dir = dir.canonicalize().map_err(Error::io("resolve", dir))?;
    let table = mounts::table().map_err(Error::io("find the mount of", &dir))?;
    // Of several mounts at one path, the last one is visible.
    let around = table.iter().filter(|point| dir.starts_with(&point.path));
    let around = around.max_by_key(|point| point.path.components().count());
    if around.is_some_and(|point| point.is_shared) {
        return Ok(());
    }
    let none = None::<&str>;
    let flags = MsFlags::MS_BIND | MsFlags::MS_REC;
    mount(Some(&dir), &dir, none, flags, none).map_err(Error::io("bind", &dir))?;
    let flags = MsFlags::MS_SHARED | MsFlags::MS_REC;
    mount(none, &dir, none, flags, none).map_err(Error::io("set propagation of", &dir))
}

/// Whether a directory is on another file system than its parent.
fn is_mount_point(dir: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).map(|meta| meta.dev()).ok();
    dir.parent().is_some_and(|parent| device(parent) != device(dir))
}

/// Mount points at and below a path, outermost first.
pub(crate) fn mount_points(at: &Path) -> Result<Vec<MountPoint>> {
    mounts::at_and_below(at).map_err(Error::io("find the mounts in", at))
}

fn find(at: &Path) -> Result<Option<MountPoint>> {
    mounts::at(at).map_err(Error::io("find the mount at", at))
}

/// Whether anything is mounted at a path, also if it is a bind mount of the same file system.
pub(crate) fn is_mounted(at: &Path) -> Result<bool> {
    Ok(find(at)?.is_some())
}

/// Unmounts everything below a directory. Fails if something stays mounted.
pub(crate) fn unmount_below(dir: &Path) -> Result<()> {
    mounts::unmount_below(dir).map_err(Error::io("unmount the volumes in", dir))
}

pub(super) async fn spawn_blocking(
    work: impl FnOnce() -> Result<()> + Send + 'static,
) -> Result<()> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| Error::Pod("mounting a volume panicked".into()))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unmounting_a_pods_volumes_does_not_unmount_file_systems_of_the_node() {
        requirements::require!(Root);
        let dir = crate::testing::Dir::new("mounts");
        let (host, pod) = (dir.path().join("host"), dir.path().join("pod"));
        let (disk, volume) = (host.join("disk"), pod.join("volume"));
        fs::create_dir_all(&disk).unwrap();
        fs::create_dir_all(&volume).unwrap();
        // As systemd configures it: mounts of the node are shared.
        bind(&host, &host).unwrap();
        let none = None::<&str>;
        mount(none, &host, none, MsFlags::MS_SHARED, none).unwrap();
        tmpfs(&disk, None).unwrap();
        bind(&host, &volume).unwrap();
        assert!(is_mounted(&volume).unwrap() && is_mounted(&volume.join("disk")).unwrap());
        unmount_below(&pod).unwrap();
        assert!(!is_mounted(&volume).unwrap());
        let is_still_mounted = is_mounted(&disk).unwrap();
        unmount_below(dir.path()).unwrap();
        assert!(is_still_mounted, "the node's disk was unmounted with the pod");
    }
}
