//! Provisions local volumes: a directory or, for block devices, a sparse file each. The volume
//! controller requests them from the node's server.

use super::{block_device, mount};
use crate::error::{Error, Result};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

#[derive(Clone, Debug)]
pub(crate) struct LocalProvisioner {
    root: PathBuf,
    /// Whether volumes are created on disk; simulated nodes only return their paths.
    create_files: bool,
}

impl LocalProvisioner {
    pub(crate) fn new(root: &Path, create_files: bool) -> Self {
        Self { root: root.to_owned(), create_files }
    }

    /// Path of a volume. Its name, that of a PersistentVolume, must be a single path component.
    fn path(&self, name: &str) -> Result<PathBuf> {
        let mut parts = Path::new(name).components();
        match (parts.next(), parts.next()) {
            (Some(Component::Normal(part)), None) if part == name => Ok(self.root.join(name)),
            _ => Err(Error::Pod(format!("{name:?} is not a valid volume name"))),
        }
    }

    /// Creates the directory of all volumes; returns the path that a volume has in it.
    pub(crate) fn prepare(&self, name: &str) -> Result<PathBuf> {
        let path = self.path(name)?;
        if !self.create_files {
            return Ok(path);
        }
        // Other users of the machine must not read the data of Pods.
        stdx::file::create_private_dir(&self.root).map_err(Error::io("create", &self.root))?;
        Ok(path)
    }

    /// Creates a volume if it does not exist; returns its path. With `block_bytes` it is a file of
    /// that size, to which an existing one grows.
    pub(crate) fn provision(&self, name: &str, block_bytes: Option<u64>) -> Result<PathBuf> {
        let path = self.prepare(name)?;
        // A repeated request must not change the mode of a directory that is in use.
        if !self.create_files || fs::read_dir(&path).is_ok_and(|mut files| files.next().is_some()) {
            return Ok(path);
        }
        let Some(bytes) = block_bytes else {
            fs::create_dir_all(&path).map_err(Error::io("create", &path))?;
            // Containers may run as any user.
            let open = Permissions::from_mode(0o777);
            fs::set_permissions(&path, open).map_err(Error::io("set mode of", &path))?;
            return Ok(path);
        };
        let file = fs::OpenOptions::new().create(true).append(true).open(&path);
        let file = file.map_err(Error::io("create", &path))?;
        let meta = file.metadata().map_err(Error::io("stat", &path))?;
        if meta.len() < bytes {
            file.set_len(bytes).map_err(Error::io("set size of", &path))?;
        }
        // Also without a change of size: an earlier request may have failed here.
        block_device::update_capacity(&path)?;
        Ok(path)
    }

    /// Deletes a volume with its data. Succeeds if it does not exist.
    pub(crate) fn delete(&self, name: &str) -> Result<()> {
        let path = self.path(name)?;
        if let Some(point) = mount::mount_points(&path)?.first() {
            let point = point.path.display();
            return Err(Error::Pod(format!("volume {name} not deleted: {point} is mounted in it")));
        }
        runtime::mounts::remove_tree(&path).map_err(Error::io("remove", &path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn provisioning_is_idempotent_and_deletion_removes_the_data() {
        let dir = crate::testing::Dir::new("directories");
        let provisioner = LocalProvisioner::new(&dir.path().join("volumes"), true);
        assert!(!provisioner.prepare("pvc-1").unwrap().exists());
        let path = provisioner.provision("pvc-1", None).unwrap();
        fs::write(path.join("row"), "1").unwrap();
        assert_eq!(provisioner.provision("pvc-1", None).unwrap(), path);
        assert_eq!(fs::read_to_string(path.join("row")).unwrap(), "1", "the data is kept");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o777);
        fs::set_permissions(&path, Permissions::from_mode(0o700)).unwrap();
        provisioner.provision("pvc-1", None).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
        provisioner.delete("pvc-1").unwrap();
        provisioner.delete("pvc-1").unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn names_with_other_path_components_are_rejected() {
        let dir = crate::testing::Dir::new("directories-names");
        let root = dir.path().join("volumes");
        fs::create_dir_all(&root).unwrap();
        let provisioner = LocalProvisioner::new(&root, true);
        for name in ["", ".", "..", "../x", "/etc", "a/b", "a/", "./a"] {
            assert!(
                provisioner.provision(name, None).is_err() && provisioner.delete(name).is_err(),
                "{name:?}"
            );
        }
        assert!(root.exists());
    }
}
