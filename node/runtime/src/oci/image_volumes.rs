//! Mounts that come from images: `image` volumes of a Pod, and the directories that the container's
//! own image declares with `VOLUME`. Both are below the container's directory and end with it.

use crate::error::Doing;
use crate::mounts::{self, fd_path};
use crate::{ContainerConfig, Error, Mount, Result, image};
use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag};
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use tokio::process::Command;

/// Directory with the mounted images, below that of a container.
pub(super) const IMAGES_DIR: &str = "images";
/// Directory with the declared volumes, below that of a container.
pub(super) const DECLARED_DIR: &str = "volumes";
const MAX_DECLARED: usize = 256;
/// Directories that the OCI runtime mounts itself.
const KERNEL_DIRS: [&str; 3] = ["/dev", "/proc", "/sys"];

/// Mounts the image volumes of a container; returns its settings with bind mounts in their place.
/// `overlay` mounts layers at `rootfs` in a directory.
pub(super) async fn mount<F: Future<Output = Result<()>>>(
    images: &image::Store,
    dir: &Path,
    config: &ContainerConfig,
    overlay: impl Fn(PathBuf, Vec<PathBuf>) -> F,
) -> Result<ContainerConfig> {
    let mut config = config.clone();
    for (index, mount) in config.mounts.iter_mut().enumerate() {
        let Some(image) = mount.image.take() else { continue };
        let record = images.resolve(&image.id);
        let record = record.ok_or_else(|| Error::NotFound(format!("image {:?}", image.id)))?;
        let work = dir.join(IMAGES_DIR).join(index.to_string());
        let root = work.join("rootfs");
        overlay(work, images.lower_dirs(&record)).await?;
        let source = resolve(&root, Path::new(&image.sub_path)).doing(|| {
            let (sub_path, target) = (&image.sub_path, mount.target.display());
            format!("failed to ensure image subpath {sub_path:?} of the volume at {target}")
        })?;
        (mount.source, mount.read_only) = (Some(root.join(source)), true);
    }
    Ok(config)
}

/// Unmounts the image volumes of a container.
pub(super) fn unmount(dir: &Path) -> io::Result<()> {
    mounts::unmount_below(&dir.join(IMAGES_DIR))
}

/// Adds a writable directory with the image's files for each declared volume, as containerd does.
///
/// Unlike there, none covers a part of a Pod's volume, whose data it would hide and discard.
pub(super) async fn add_declared(
    declared: &[PathBuf],
    dir: &Path,
    rootfs: &Path,
    mounts: &mut Vec<Mount>,
) -> Result<()> {
    if declared.len() > MAX_DECLARED {
        return Err(Error::Invalid(format!("image declares more than {MAX_DECLARED} volumes")));
    }
    let targets: BTreeSet<_> = declared.iter().filter_map(|path| locate(rootfs, path)).collect();
    for (index, relative) in targets.into_iter().enumerate() {
        let (target, content) = (Path::new("/").join(&relative), rootfs.join(&relative));
        let is_covered = |mount: &Mount| {
            // Mounts are made in the order of their depth.
            let is_earlier = mount.target.components().count() <= target.components().count();
            locate(rootfs, &mount.target).is_some_and(|other| {
                relative.starts_with(&other) || is_earlier && other.starts_with(&relative)
            })
        };
        if target.parent().is_none()
            || KERNEL_DIRS.iter().any(|dir| target.starts_with(dir))
            || content.symlink_metadata().is_ok_and(|meta| !meta.is_dir())
            || mounts.iter().any(is_covered)
        {
            continue;
        }
        let source = dir.join(DECLARED_DIR).join(index.to_string());
        let copied = copy(&content, &source).await;
        copied.doing(|| format!("create the image's volume {}", target.display()))?;
        mounts.push(Mount { source: Some(source), target, ..Mount::default() });
    }
    Ok(())
}

/// Copies a directory of an image with owners, links and attributes; a missing one is empty.
async fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    if !from.exists() {
        return fs::set_permissions(to, fs::Permissions::from_mode(0o755));
    }
    let mut command = Command::new("cp");
    let output = command.arg("-a").arg(from.join(".")).arg(to).kill_on_drop(true).output().await?;
    let errors = || io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned());
    output.status.success().then_some(()).ok_or_else(errors)
}

/// Resolves the links in a path as a container would; the result is relative to `root`. It stays
/// valid, because no process has the image's files yet.
fn resolve(root: &Path, path: &Path) -> io::Result<PathBuf> {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let root = fs::File::open(root)?;
    let file = mounts::open_at(&root, &Path::new(".").join(path), how)?;
    let (root, file) = (fs::read_link(fd_path(&root))?, fs::read_link(fd_path(&file))?);
    Ok(file.strip_prefix(root).map_err(|_| Errno::EXDEV)?.to_owned())
}

/// Like [`resolve`] for a path whose end may be missing; `None` if it has a dangling link.
fn locate(root: &Path, path: &Path) -> Option<PathBuf> {
    let (above, mut found) =
        path.ancestors().find_map(|above| Some((above, resolve(root, above).ok()?)))?;
    for part in path.strip_prefix(above).ok()?.components() {
        found.push(part);
        if !matches!(part, Component::Normal(_)) || root.join(&found).is_symlink() {
            return None;
        }
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{MetadataExt, symlink};

    #[tokio::test]
    async fn declared_volumes_stay_in_the_image_and_cover_no_volume_of_the_pod() {
        let dir = tempfile::tempdir().unwrap();
        let (rootfs, outside) = (dir.path().join("rootfs"), dir.path().join("outside"));
        for path in [rootfs.join("data/sub"), rootfs.join("claim/db"), outside.join("sub")] {
            fs::create_dir_all(path).unwrap();
        }
        fs::write(rootfs.join("file"), "").unwrap();
        fs::set_permissions(rootfs.join("data"), fs::Permissions::from_mode(0o710)).unwrap();
        symlink("/claim/db", rootfs.join("db")).unwrap();
        symlink(&outside, rootfs.join("out")).unwrap();
        let declared =
            "/ /data/ data/sub /db /claim/x /out/sub /no/../../outside /file /sys/x /new";
        let declared: Vec<_> = declared.split(' ').map(PathBuf::from).collect();
        let mut mounts = vec![Mount { target: "/claim".into(), ..Mount::default() }];
        add_declared(&declared, dir.path(), &rootfs, &mut mounts).await.unwrap();
        let targets: Vec<_> = mounts.iter().map(|mount| mount.target.as_path()).collect();
        assert_eq!(targets, ["/claim", "/data", "/new"].map(Path::new));
        let copy = mounts[1].source.as_ref().unwrap();
        assert!(copy.join("sub").is_dir());
        assert_eq!(copy.metadata().unwrap().mode() & 0o777, 0o710);
    }
}
