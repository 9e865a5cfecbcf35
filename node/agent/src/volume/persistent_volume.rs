//! Mounts PersistentVolumes below a Pod's directory.
//!
//! A volume is formatted and its ownership is set before it is mounted at its final path. A mount
//! there is therefore ready for containers, also when a restarted agent finds it.

use super::{block_device, claim, command, csi, host_path, kubelet_dir, mount, ownership};
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use crate::pod::security_context;
use crate::url_host;
use k8s_openapi::api::core::v1::{
    HostPathVolumeSource, LocalVolumeSource, NFSVolumeSource, PersistentVolume,
    PersistentVolumeSpec, Pod, Volume,
};
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// Directory of PersistentVolumes below a Pod's `volumes`.
pub(crate) const PLUGIN_DIR: &str = "kubernetes.io~persistent-volume";
/// Directories in which `mount` looks for helpers such as `mount.nfs`.
const MOUNT_HELPER_DIRS: [&str; 2] = ["/sbin", "/usr/sbin"];

struct VolumeMount {
    pod_dir: PathBuf,
    /// Mount point below `pod_dir`.
    at: PathBuf,
    /// `fsGroup`; `None` for read-only volumes.
    group: Option<u32>,
    /// See [`ownership::set_fs_group`].
    only_on_mismatch: bool,
}

/// Mounts the PersistentVolume of a claim at `at`, unless it is mounted already.
pub(crate) async fn prepare(
    ctx: &Ctx,
    pod: &Pod,
    volume: &Volume,
    (claim, at): (&str, PathBuf),
) -> Result<()> {
    if mount::is_mounted(&at)? {
        return Ok(());
    }
    let found = claim::find(ctx, pod, volume, claim).await?;
    let source = volume.persistent_volume_claim.as_ref();
    let read_only = source.and_then(|source| source.read_only).unwrap_or(false);
    if found.spec.as_ref().is_some_and(|spec| spec.csi.is_some()) {
        return csi::mount_persistent(ctx, pod, &found, (&at, read_only)).await;
    }
    let context = pod.spec.as_ref().and_then(|spec| spec.security_context.as_ref());
    let policy = context.and_then(|context| context.fs_group_change_policy.as_deref());
    let uid = pod.metadata.uid.as_deref().unwrap_or_default();
    let mount = VolumeMount {
        pod_dir: ctx.config.pod_dir(uid),
        at,
        group: security_context::fs_group(pod).filter(|_| !read_only),
        only_on_mismatch: policy == Some("OnRootMismatch"),
    };
    let claim = claim.to_owned();
    let (root, uid) = (ctx.config.kubelet_dir.clone(), uid.to_owned());
    mount::spawn_blocking(move || {
        mount.run(&found, &claim)?;
        if !claim::is_block(&found) {
            let is_nfs = found.spec.is_some_and(|spec| spec.nfs.is_some());
            let kind = if is_nfs { kubelet_dir::NFS } else { kubelet_dir::LOCAL };
            let name = found.metadata.name.unwrap_or_default();
            kubelet_dir::expose(&root, &uid, (kind, &name), &mount.at);
        }
        Ok(())
    })
    .await
}

/// Mounts an `nfs` volume of a Pod's spec, unless it is mounted already.
pub(crate) async fn prepare_nfs(source: &NFSVolumeSource, at: PathBuf) -> Result<()> {
    if mount::is_mounted(&at)? {
        return Ok(());
    }
    let source = source.clone();
    mount::spawn_blocking(move || mount_nfs(&source, &[], &at)).await
}

impl VolumeMount {
    fn run(&self, volume: &PersistentVolume, claim: &str) -> Result<()> {
        let name = volume.metadata.name.as_deref().unwrap_or_default();
        let Some(spec) = &volume.spec else { return Ok(()) };
        if let Some(LocalVolumeSource { path, .. }) = &spec.local
            && !Path::new(path).exists()
        {
            return Err(Error::Pod(format!(
                "MountVolume.NewMounter initialization failed for volume \"{name}\" : path \
                 \"{path}\" does not exist"
            )));
        }
        if let Some(parent) = self.at.parent() {
            fs::create_dir_all(parent).map_err(Error::io("create", parent))?;
        }
        let (mounted, operation) = if claim::is_block(volume) {
            (self.mount_device(spec, claim), "MapVolume.SetUpDevice")
        } else {
            (self.mount_file_system(spec, claim), "MountVolume.SetUp")
        };
        mounted.map_err(|error| {
            Error::Pod(format!("{operation} failed for volume \"{name}\" : {}", error.text()))
        })
    }

    /// Mounts a volume with `volumeMode: Block`.
    fn mount_device(&self, spec: &PersistentVolumeSpec, claim: &str) -> Result<()> {
        let local = spec.local.as_ref().map(|source| &source.path);
        let host = spec.host_path.as_ref().map(|source| &source.path);
        let Some(path) = local.or(host).map(Path::new) else {
            return Err(unsupported(spec, claim));
        };
        let kind = fs::metadata(path).map_err(Error::io("stat", path))?.file_type();
        if kind.is_block_device() {
            return mount::bind(path, &self.at);
        }
        if kind.is_file() {
            return block_device::bind_file(path, &self.at, &self.pod_dir);
        }
        Err(Error::Pod(format!("{} is not a block device", path.display())))
    }

    /// Mounts a volume with `volumeMode: Filesystem`.
    fn mount_file_system(&self, spec: &PersistentVolumeSpec, claim: &str) -> Result<()> {
        let options = spec.mount_options.as_deref().unwrap_or_default();
        if let Some(source) = &spec.local {
            return self.mount_local(source, options);
        }
        if let Some(source) = &spec.nfs {
            return mount_nfs(source, options, &self.at);
        }
        let Some(source) = &spec.host_path else { return Err(unsupported(spec, claim)) };
        if !options.is_empty() {
            return Err(Error::Pod("Mount options are not supported for this volume type".into()));
        }
        self.mount_host_path(source)
    }

    /// Mounts a `local` volume: a directory or a block device of this node.
    fn mount_local(&self, source: &LocalVolumeSource, options: &[String]) -> Result<()> {
        let path = Path::new(&source.path);
        let meta = fs::metadata(path).map_err(Error::io("stat", path))?;
        fs::create_dir_all(&self.at).map_err(Error::io("create", &self.at))?;
        if meta.file_type().is_block_device() {
            let kind = block_device::format(path, source.fs_type.as_deref())?;
            return self.mount_disk(path, &kind, options);
        }
        if !meta.is_dir() {
            return Err(Error::Pod(format!("{} is not a directory", path.display())));
        }
        // Only the first Pod changes the owner, because the others are using the files.
        if !self.is_used_by_other_pod(&meta)? {
            self.set_fs_group(path)?;
        }
        if options.is_empty() {
            return mount::bind(path, &self.at);
        }
        mount_by_program(&["-o", &format!("bind,{}", options.join(","))], path, &self.at)
    }

    fn mount_disk(&self, device: &Path, fs_type: &str, options: &[String]) -> Result<()> {
        let options = options.join(",");
        let mut args = vec!["-t", fs_type];
        if !options.is_empty() {
            args.extend(["-o", &options]);
        }
        mount_by_program(&args, device, &self.at)?;
        self.set_fs_group(&self.at).inspect_err(|_| {
            // A mount without the right owner must not look ready.
            let _ = nix::mount::umount2(&self.at, nix::mount::MntFlags::MNT_DETACH);
        })
    }

    fn mount_host_path(&self, source: &HostPathVolumeSource) -> Result<()> {
        host_path::prepare(source).map_err(Error::Pod)?;
        let path = Path::new(&source.path);
        if !path.exists() {
            fs::create_dir_all(path).map_err(Error::io("create", path))?;
        }
        mount::bind(path, &self.at)
    }

    fn set_fs_group(&self, dir: &Path) -> Result<()> {
        match self.group {
            Some(group) => ownership::set_fs_group(dir, group, self.only_on_mismatch),
            None => Ok(()),
        }
    }

    /// Whether another Pod of this node has the same directory mounted.
    fn is_used_by_other_pod(&self, dir: &fs::Metadata) -> Result<bool> {
        let Some(pods) = self.pod_dir.parent().filter(|_| self.group.is_some()) else {
            return Ok(false);
        };
        let points = mount::mount_points(pods)?;
        let mut local = points.iter().filter(|point| {
            // An unreachable file server would block.
            !point.fs_type.starts_with("nfs")
                && point.path.components().any(|part| part.as_os_str() == PLUGIN_DIR)
        });
        let same = |meta: fs::Metadata| (meta.dev(), meta.ino()) == (dir.dev(), dir.ino());
        Ok(local.any(|point| fs::metadata(&point.path).is_ok_and(same)))
    }
}

fn mount_nfs(source: &NFSVolumeSource, options: &[String], at: &Path) -> Result<()> {
    if !MOUNT_HELPER_DIRS.iter().any(|dir| Path::new(dir).join("mount.nfs").exists()) {
        let text = "this node has no program mount.nfs: install the package nfs-common (Debian, \
                    Ubuntu) or nfs-utils";
        return Err(Error::Pod(text.into()));
    }
    fs::create_dir_all(at).map_err(Error::io("create", at))?;
    let mut options = options.to_vec();
    if source.read_only == Some(true) {
        options.push("ro".into());
    }
    let options = options.join(",");
    let mut args = vec!["-t", "nfs"];
    if !options.is_empty() {
        args.extend(["-o", &options]);
    }
    let server = url_host::bracketed(&source.server);
    mount_by_program(&args, Path::new(&format!("{server}:{}", source.path)), at)
}

/// Mounts with the node's `mount` program, which supports the options of all file systems. Errors have upstream's text.
fn mount_by_program(args: &[&str], source: &Path, at: &Path) -> Result<()> {
    // The program would take it for an option.
    if source.to_string_lossy().starts_with('-') {
        return Err(Error::Pod(format!("invalid mount source {}", source.display())));
    }
    let mut all: Vec<&std::ffi::OsStr> = args.iter().map(AsRef::as_ref).collect();
    all.extend([source.as_os_str(), at.as_os_str()]);
    let (code, output, errors) = command::output("mount", &all)?;
    if code != Some(0) {
        let status =
            code.map_or("killed by a signal".to_owned(), |code| format!("exit status {code}"));
        let args: Vec<_> = all.iter().map(|arg| arg.to_string_lossy()).collect();
        return Err(Error::Pod(format!(
            "mount failed: {status}\nMounting command: mount\nMounting arguments: {}\nOutput: {output}{errors}",
            args.join(" ")
        )));
    }
    mount::make_slave(at)
}

/// The error for a volume of a kind that this node cannot mount.
fn unsupported(spec: &PersistentVolumeSpec, claim: &str) -> Error {
    let fields = serde_json::to_value(spec).unwrap_or_default();
    // The other fields that are objects.
    let known = ["capacity", "claimRef", "nodeAffinity"];
    let mut fields = fields.as_object().into_iter().flatten();
    let source = fields.find(|(name, value)| value.is_object() && !known.contains(&name.as_str()));
    let kind = source.map_or("unknown", |(name, _)| name.as_str());
    Error::Pod(format!("this node does not support volumes of kind {kind} (claim \"{claim}\")"))
}

/// Removes the mount points of a Pod's volumes after they were unmounted. Fails if one is not
/// empty, so that no data of a volume is deleted.
pub(crate) fn remove_mount_points(pod_dir: &Path) -> Result<()> {
    let mount_points =
        fs::read_dir(pod_dir.join("volumes").join(PLUGIN_DIR)).into_iter().flatten().flatten();
    for path in mount_points.map(|entry| entry.path()) {
        let removed = if path.is_dir() { fs::remove_dir(&path) } else { fs::remove_file(&path) };
        removed.map_err(Error::io("remove", &path))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_kind_and_claim_of_an_unsupported_volume_are_named() {
        let spec = json!({"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
            "claimRef": {"name": "orders-0"}, "iscsi": {"iqn": "x", "lun": 0, "targetPortal": "y"}});
        let error = unsupported(&serde_json::from_value(spec).unwrap(), "orders-0");
        let expected = "this node does not support volumes of kind iscsi (claim \"orders-0\")";
        assert_eq!(error.text(), expected);
    }

    #[test]
    fn a_failed_mount_names_its_arguments() {
        requirements::require!(Root);
        let dir = crate::testing::Dir::new("failed-mount");
        let args = ["-t", "nosuchfs", "-o", "vers=4.1,ro"];
        let failed = mount_by_program(&args, Path::new("[fd00::1]:/exports"), dir.path());
        let text = failed.unwrap_err().text();
        let expected = format!(
            "Mounting arguments: -t nosuchfs -o vers=4.1,ro [fd00::1]:/exports {}\n",
            dir.path().display()
        );
        assert!(
            text.starts_with("mount failed: exit status 32\nMounting command: mount\n"),
            "{text}"
        );
        assert!(text.contains(&expected) && text.contains("\nOutput: mount: "), "{text}");
    }

    #[test]
    fn a_mount_point_with_files_is_not_removed() {
        let dir = crate::testing::Dir::new("places");
        let mount_point = dir.path().join("volumes").join(PLUGIN_DIR).join("data");
        fs::create_dir_all(&mount_point).unwrap();
        fs::write(mount_point.join("precious"), "x").unwrap();
        assert!(remove_mount_points(dir.path()).is_err());
        fs::remove_file(mount_point.join("precious")).unwrap();
        remove_mount_points(dir.path()).unwrap();
        assert!(!mount_point.exists());
    }

    #[test]
    fn the_source_of_a_mount_cannot_be_an_option() {
        let dir = crate::testing::Dir::new("mount-option");
        let error = mount_by_program(&[], Path::new("--version"), dir.path()).unwrap_err();
        assert_eq!(error.text(), "invalid mount source --version");
    }
}
