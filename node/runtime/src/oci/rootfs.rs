//! The root file system of a container: an overlay mount of its image.

use crate::error::Doing;
use crate::{Error, Result};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use std::fs;
use std::path::{Path, PathBuf};

/// Directory of a container's writable layer (`upperdir` of the overlay mount).
pub(super) const WRITABLE_LAYER: &str = "upper";
/// Temporary mount point of the layers with the ids of a user namespace.
pub(super) const MAPPED_LAYERS: &str = "mapped";
/// Maximum length of mount options: the kernel accepts one page.
const MAX_MOUNT_OPTIONS_BYTES: usize = 4095;

/// Mounts an image's layers with a writable layer on top.
pub(super) fn overlay(dir: &Path, rootfs: &Path, lower: &[PathBuf]) -> Result<()> {
    let (upper, work) = (dir.join(WRITABLE_LAYER), dir.join("work"));
    for dir in [&upper, &work, &rootfs.to_owned()] {
        fs::create_dir_all(dir).doing(|| format!("create {}", dir.display()))?;
    }
    let empty = dir.join("empty");
    let lower = match lower {
        [] => {
            fs::create_dir_all(&empty).doing(|| format!("create {}", empty.display()))?;
            vec![empty]
        }
        dirs => dirs.to_vec(),
    };
    // Relative names, so that as many layers as possible fit into the options.
    let layers = lower[0].parent().unwrap_or(Path::new("/"));
    let names: Vec<String> =
        lower.iter().map(|dir| escape(dir.strip_prefix(layers).unwrap_or(dir))).collect();
    let options = format!(
        "lowerdir={},upperdir={},workdir={}",
        names.join(":"),
        escape(&upper),
        escape(&work)
    );
    if options.len() > MAX_MOUNT_OPTIONS_BYTES {
        let reason = format!("image has {} layers, too many for one mount", lower.len());
        return Err(Error::Invalid(reason));
    }
    let mount_here = || -> std::io::Result<()> {
        // From here on this thread has its own working directory.
        unshare(CloneFlags::CLONE_FS)?;
        std::env::set_current_dir(layers)?;
        let (kind, flags) = (Some("overlay"), MsFlags::empty());
        Ok(mount(kind, rootfs, kind, flags, Some(options.as_str()))?)
    };
    let mounted = std::thread::scope(|scope| scope.spawn(mount_here).join());
    let mounted = mounted.unwrap_or_else(|_| Err(std::io::Error::other("the thread panicked")));
    mounted.doing(|| format!("mount the image at {}", rootfs.display()))
}

/// Like [`overlay`], with the files of the image owned by the ids of a pinned user namespace.
pub(super) fn mapped_overlay(
    dir: &Path,
    rootfs: &Path,
    lower: &[PathBuf],
    user: &Path,
    root_id: u32,
) -> Result<()> {
    let mapped = dir.join(MAPPED_LAYERS);
    if let Some(layers) = lower.first().and_then(|layer| layer.parent()) {
        super::id_mapping::bind(layers, &mapped, Some(user)).doing(|| "map the image".into())?;
    }
    let names = lower.iter().filter_map(|layer| layer.file_name());
    overlay(dir, rootfs, &names.map(|name| mapped.join(name)).collect::<Vec<_>>())?;
    // The overlay has references of its own.
    crate::mounts::unmount(&mapped).doing(|| "unmount the mapped image".into())?;
    let owned = std::os::unix::fs::chown(rootfs, Some(root_id), Some(root_id));
    owned.doing(|| format!("change the owner of {}", rootfs.display()))
}

/// Escapes a path for mount options, where colons and commas are separators.
fn escape(path: &Path) -> String {
    let text = path.to_string_lossy();
    text.replace('\\', "\\\\").replace(':', "\\:").replace(',', "\\,")
}
