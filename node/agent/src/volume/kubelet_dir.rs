//! The kubelet's directory, in which CSI drivers and backup tools look for the volumes of Pods.
//!
//! Data stays in the agent's directory, on the disk that the administrator has chosen for it. Each
//! writable volume has a second mount at the kubelet's path, `pods/UID/volumes/KIND/NAME`.

use super::mount;
use crate::error::{Error, Result};
use parking_lot::Mutex;
use std::fs;
use std::path::Path;

pub(super) const EMPTY_DIR: &str = "kubernetes.io~empty-dir";
pub(super) const LOCAL: &str = "kubernetes.io~local-volume";
pub(super) const NFS: &str = "kubernetes.io~nfs";

/// Held while the directory becomes a mount point: a second mount would hide those in the first.
static SHARING: Mutex<()> = Mutex::new(());

/// Creates the directory, with mounts that propagate between the node and containers.
pub(super) fn create(root: &Path) -> Result<()> {
    fs::create_dir_all(root).map_err(Error::io("create", root))?;
    // Volumes are published and staged below these.
    for dir in ["pods", "plugins/kubernetes.io"].map(|dir| root.join(dir)) {
        stdx::file::create_private_dir(&dir).map_err(Error::io("create", &dir))?;
    }
    let _guard = SHARING.lock();
    mount::share(root)
}

/// Mounts a volume at the kubelet's path. The Pod does not need that, so a failure is only logged.
pub(super) fn expose(root: &Path, uid: &str, (kind, name): (&str, &str), source: &Path) {
    let at = root.join("pods").join(uid).join("volumes").join(kind).join(name);
    let exposed = match mount::is_mounted(&at) {
        Ok(false) => create(root).and_then(|()| mount::bind(source, &at)),
        known => known.map(drop),
    };
    if let Err(error) = exposed {
        tracing::warn!(uid, volume = name, error = error.text(), "volume hidden from backup tools");
    }
}

/// Removes a Pod's mounts from the kubelet's directory, except those of CSI drivers. Deletes only
/// empty directories.
pub fn unmount_exposed_volumes(root: &Path, uid: &str) -> Result<()> {
    let volumes = root.join("pods").join(uid).join("volumes");
    for kind in [EMPTY_DIR, LOCAL, NFS].map(|kind| volumes.join(kind)) {
        let Ok(entries) = fs::read_dir(&kind) else { continue };
        mount::unmount_below(&kind)?;
        let points = entries.flatten().map(|entry| entry.path());
        for dir in points.chain(kind.ancestors().take(3).map(Path::to_owned)) {
            // Fails while the Pod has other volumes.
            let _ = fs::remove_dir(dir);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_exposed_once_and_keeps_its_files_afterwards() {
        requirements::require!(Root);
        let dir = crate::testing::Dir::new("kubelet-dir");
        let [root, volume] = ["kubelet", "volume"].map(|name| dir.path().join(name));
        fs::create_dir_all(volume.join("rows")).unwrap();
        for kind in [LOCAL, LOCAL, EMPTY_DIR] {
            expose(&root, "u", (kind, "pv"), &volume);
        }
        assert_eq!(mount::mount_points(&root.join("pods")).unwrap().len(), 2);
        assert!(root.join("pods/u/volumes/kubernetes.io~local-volume/pv/rows").exists());
        unmount_exposed_volumes(&root, "u").unwrap();
        assert!(volume.join("rows").exists() && !root.join("pods/u").exists());
    }
}
