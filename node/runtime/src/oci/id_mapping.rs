//! Files of containers in a user namespace. An *id-mapped mount* shows files with the pod's ids in place of those on the
//! disk, so neither images nor volumes change their owners.
//!
//! runc before 1.2 can't create such mounts, and no runtime reaches the node's private directories once it is in the
//! user namespace. So the shim starts the runtime in a temporary mount namespace, in which the root file system and the
//! mapped volumes are below [`STAGE`]. Other processes never see them there, and nothing has to be unmounted.

use crate::IdRange;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::statvfs::{FsFlags, statvfs};
use rustix::mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

/// A mount point that any user can reach.
const STAGE: &str = "/run/trireme-mounts";
/// Exists as an empty directory on the node too: `runc exec` changes to it.
const STAGED_ROOT: &str = "/run/trireme-mounts/rootfs";
const NONE: Option<&str> = None;

/// The mounts that a shim prepares for the OCI runtime.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StagedMounts {
    user_namespace: PathBuf,
    /// The node's id of the pod's root.
    pub(crate) root_id: u32,
    rootfs: PathBuf,
    volumes: Vec<Volume>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Volume {
    source: PathBuf,
    /// Path in the container, for errors.
    destination: String,
    /// Whether it is usable on a file system without id-mapped mounts, where `nobody` owns its files.
    may_be_unmapped: bool,
}

/// Moves a finished spec into the user namespace of the sandbox whose namespaces are in a directory.
pub(super) fn apply(spec: &mut Value, namespaces: &Path, ids: IdRange) -> StagedMounts {
    let user_namespace = namespaces.join("user");
    for map in ["uidMappings", "gidMappings"] {
        spec["linux"][map] = json!([{"containerID": 0, "hostID": ids.first, "size": ids.length}]);
    }
    if let Some(list) = spec["linux"]["namespaces"].as_array_mut() {
        list.push(json!({"type": "user", "path": user_namespace}));
    }
    let swap = |old: &mut Value, new: &str| {
        PathBuf::from(std::mem::replace(old, json!(new)).as_str().unwrap_or_default())
    };
    let rootfs = swap(&mut spec["root"]["path"], STAGED_ROOT);
    let mut volumes = Vec::new();
    for mount in spec["mounts"].as_array_mut().into_iter().flatten() {
        let mut options = mount["options"].as_array().cloned().unwrap_or_default();
        if !options.iter().any(|option| option == "rbind" || option == "bind") {
            continue;
        }
        let source = swap(&mut mount["source"], &format!("{STAGE}/{}", volumes.len()));
        // A user namespace may not clear these flags, which runc 1.1 tries unless they are options.
        let flags = statvfs(&source).map_or(FsFlags::empty(), |found| found.flags());
        let locked = [
            (FsFlags::ST_NOSUID, "nosuid"),
            (FsFlags::ST_NODEV, "nodev"),
            (FsFlags::ST_NOEXEC, "noexec"),
            (FsFlags::ST_RDONLY, "ro"),
        ];
        options.extend(locked.iter().filter(|row| flags.contains(row.0)).map(|row| json!(row.1)));
        let may_be_unmapped = options.contains(&json!("ro")) || source.starts_with(namespaces);
        mount["options"] = options.into();
        let destination = mount["destination"].as_str().unwrap_or_default().to_owned();
        volumes.push(Volume { source, destination, may_be_unmapped });
    }
    StagedMounts { user_namespace, root_id: ids.first, rootfs, volumes }
}

impl StagedMounts {
    /// Moves this thread into a new mount namespace that has the mounts.
    pub(crate) fn enter(&self) -> io::Result<()> {
        fs::create_dir_all(STAGED_ROOT)?;
        unshare(CloneFlags::CLONE_NEWNS)?;
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
        mount(Some("tmpfs"), STAGE, Some("tmpfs"), MsFlags::empty(), Some("mode=755"))?;
        bind(&self.rootfs, Path::new(STAGED_ROOT), None)?;
        // The layers of image volumes are mapped already, like those of the root file system.
        let images = self.rootfs.with_file_name(super::image_volumes::IMAGES_DIR);
        for (at, volume) in self.volumes.iter().enumerate() {
            let target = Path::new(STAGE).join(at.to_string());
            let user = (!volume.source.starts_with(&images)).then_some(&*self.user_namespace);
            let bound = match bind(&volume.source, &target, user) {
                Err(error)
                    if error.kind() == io::ErrorKind::Unsupported && volume.may_be_unmapped =>
                {
                    bind(&volume.source, &target, None)
                }
                bound => bound,
            };
            bound.map_err(|error| {
                io::Error::other(format!("mount {}: {error}", volume.destination))
            })?;
        }
        Ok(())
    }
}

/// Binds a file or directory to a path, which is created, with the ids of a user namespace.
pub(super) fn bind(source: &Path, target: &Path, user_namespace: Option<&Path>) -> io::Result<()> {
    if source.metadata()?.is_dir() {
        fs::create_dir_all(target)?;
    } else {
        File::options().create(true).append(true).open(target)?;
    }
    let here = nix::fcntl::AT_FDCWD;
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_RECURSIVE;
    let tree = open_tree(here, source, flags)?;
    if let Some(user) = user_namespace {
        composefs_ioctls::mount::mount_setattr_idmap(&tree, File::open(user)?).map_err(
            |error| {
                let reason = format!(
                    "`hostUsers: false` needs a file system with id-mapped mounts: {error}"
                );
                io::Error::new(io::ErrorKind::Unsupported, reason)
            },
        )?;
    }
    Ok(move_mount(tree.as_fd(), "", here, target, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?)
}
