//! The runtime's settings of a container.

use super::expansion::expand;
use super::spec::{self, PodId};
use super::{qos, security_context};
use crate::config::Config;
use crate::error::{Error, Result};
use crate::labels;
use crate::volume;
use k8s_openapi::api::core::v1::{Container, Pod, Volume, VolumeMount};
use runtime::{ContainerConfig, Device, ImageMount, Mount};
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Default of `terminationMessagePath`.
const DEFAULT_MESSAGE_PATH: &str = "/dev/termination-log";

pub(crate) struct ContainerConfigBuilder<'a> {
    pub(crate) config: &'a Config,
    pub(crate) pod: &'a Pod,
    pub(crate) container: &'a Container,
    /// Number of earlier instances.
    pub(crate) attempt: u32,
    /// Image ids by volume name.
    pub(crate) volume_images: &'a HashMap<String, String>,
    pub(crate) env: Vec<(String, String)>,
    /// Allocatable memory of the node in bytes.
    pub(crate) memory_capacity: i64,
    /// Lowest `oom_score_adj` that this process may set.
    pub(crate) min_oom_score_adj: i32,
}

/// Path of the log file of a container's instance.
pub(crate) fn log_path(config: &Config, id: &PodId, container: &str, attempt: u32) -> PathBuf {
    let dir = config.pod_logs(&id.namespace, &id.name, &id.uid);
    dir.join(container).join(format!("{attempt}.log"))
}

impl ContainerConfigBuilder<'_> {
    /// Returns the settings, and creates the files and directories that the container mounts.
    pub(crate) fn build(self) -> Result<ContainerConfig> {
        let id = spec::id(self.pod);
        let container = self.container;
        let lookup = |name: &str| {
            let found = self.env.iter().find(|(key, _)| key == name);
            found.map(|(_, value)| value.clone())
        };
        let expand_all = |list: Option<&Vec<String>>| -> Vec<String> {
            list.into_iter().flatten().map(|text| expand(text, lookup)).collect()
        };
        let mut resources = qos::container_resources(self.pod, container, self.memory_capacity);
        let score = resources.oom_score_adj.map(|score| score.max(self.min_oom_score_adj));
        resources.oom_score_adj = score;
        let security = security_context::with_profiles(self.config, self.pod, container)?;
        let mut labels = labels(self.pod, &id, container);
        let (mut mounts, mut devices) = (Vec::new(), Vec::new());
        if self.config.create_files {
            mounts = self.mounts(&id, security.read_only_root)?;
            devices = self.devices(&id)?;
            let (file, mount) = self.message_file(&id)?;
            labels.insert(labels::MESSAGE_FILE.into(), file.to_string_lossy().into_owned());
            mounts.push(mount);
            volume::create_nested_mount_points(self.pod, &self.config.pod_dir(&id.uid), &mounts)?;
        }
        Ok(ContainerConfig {
            name: container.name.clone(),
            attempt: self.attempt,
            image: container.image.clone().unwrap_or_default(),
            command: expand_all(container.command.as_ref()),
            args: expand_all(container.args.as_ref()),
            working_dir: container.working_dir.clone().unwrap_or_default(),
            mounts,
            devices,
            resources,
            security,
            tty: container.tty.unwrap_or(false),
            stdin: container.stdin.unwrap_or(false),
            stdin_once: container.stdin_once.unwrap_or(false),
            log_path: Some(log_path(self.config, &id, &container.name, self.attempt)),
            stop_signal: stop_signal(container),
            labels,
            env: self.env,
            ..ContainerConfig::default()
        })
    }

    /// Volumes, then `/etc/hosts` and `/etc/resolv.conf` unless a volume is mounted there.
    fn mounts(&self, id: &PodId, read_only_root: bool) -> Result<Vec<Mount>> {
        let dir = self.config.pod_dir(&id.uid);
        let mut mounts = Vec::new();
        for (at, mount) in self.container.volume_mounts.iter().flatten().enumerate() {
            mounts.push(self.volume_mount(&dir, at, mount)?);
        }
        // Upstream, the first is a writable mount of the kubelet, the others are of containerd.
        for (file, target, read_only) in [
            ("etc-hosts", "/etc/hosts", false),
            ("hostname", "/etc/hostname", read_only_root),
            ("resolv.conf", "/etc/resolv.conf", read_only_root),
        ] {
            let taken = mounts.iter().any(|mount: &Mount| mount.target == Path::new(target));
            let source = dir.join(file);
            if !taken && source.exists() {
                mounts.push(Mount {
                    source: Some(source),
                    target: target.into(),
                    read_only,
                    ..Mount::default()
                });
            }
        }
        Ok(mounts)
    }

    /// Finds the Pod's volume for a mount or device at a path.
    fn volume(&self, name: &str, path: &str) -> Result<&Volume> {
        let volumes = self.pod.spec.as_ref().and_then(|spec| spec.volumes.as_ref());
        let volume = volumes.into_iter().flatten().find(|volume| volume.name == name);
        volume.ok_or_else(|| Error::Pod(format!("no volume {name:?} for the mount {path:?}")))
    }

    /// Devices for `volumeDevices`.
    fn devices(&self, id: &PodId) -> Result<Vec<Device>> {
        let dir = self.config.pod_dir(&id.uid);
        let volume_devices = self.container.volume_devices.iter().flatten();
        let devices = volume_devices.map(|device| {
            let volume = self.volume(&device.name, &device.device_path)?;
            let (read_only, _) = restrictions(&dir, volume)?;
            let permissions = if read_only { "r" } else { "rwm" };
            Ok(Device {
                source: volume::path(&dir, volume),
                target: Path::new("/").join(&device.device_path),
                permissions: permissions.into(),
            })
        });
        devices.collect()
    }

    fn volume_mount(&self, dir: &Path, at: usize, mount: &VolumeMount) -> Result<Mount> {
        let volume = self.volume(&mount.name, &mount.mount_path)?;
        // The API accepts relative paths.
        let target = Path::new("/").join(&mount.mount_path);
        if let Some(id) = self.volume_images.get(&volume.name) {
            let sub_path = self.sub_path(mount)?.unwrap_or_default();
            let image = Some(ImageMount { id: id.clone(), sub_path });
            return Ok(Mount { target, read_only: true, image, ..Mount::default() });
        }
        let (read_only, mut options) = restrictions(dir, volume)?;
        if security_context::is_recursive_read_only(mount)? {
            options.push(Mount::RECURSIVE_READ_ONLY.into());
        }
        let mut source = volume::path(dir, volume);
        if let Some(sub) = self.sub_path(mount)? {
            let container = &self.container.name;
            let target = dir.join("volume-subpaths").join(&mount.name).join(container);
            let target = target.join(format!("{}-{at}", self.attempt));
            source = volume::subpath::prepare(&source, &sub, &target).map_err(|error| {
                Error::Pod(format!(
                    "failed to prepare subPath for volumeMount \"{}\" of container \"{container}\": {}",
                    mount.name,
                    error.text()
                ))
            })?;
        } else if volume.host_path.is_some() && !source.exists() {
            fs::create_dir_all(&source).map_err(Error::io("create", &source))?;
        }
        Ok(Mount {
            source: Some(source),
            target,
            read_only: mount.read_only.unwrap_or(false) || read_only,
            propagation: mount.mount_propagation.clone().unwrap_or_default(),
            options,
            image: None,
        })
    }

    /// The expanded `subPath` or `subPathExpr`.
    fn sub_path(&self, mount: &VolumeMount) -> Result<Option<String>> {
        let own = mount.sub_path.clone().filter(|path| !path.is_empty());
        let Some(text) = mount.sub_path_expr.as_deref().filter(|text| !text.is_empty()) else {
            return Ok(own);
        };
        // An empty value would mount the directory above the intended one.
        let find = |name: &str| self.env.iter().find(|(key, text)| key == name && !text.is_empty());
        let missing = super::expansion::unresolved(text, |name| find(name).is_some());
        if !missing.is_empty() {
            return Err(Error::Pod(format!("missing value for {}", missing.join(", "))));
        }
        let path = expand(text, |name| find(name).map(|(_, value)| value.clone()));
        // The words of upstream's `makeMounts`.
        if path.starts_with('/') {
            return Err(Error::Pod(format!("error SubPath `{path}` must not be an absolute path")));
        }
        if path.split('/').any(|part| part == "..") {
            let message = format!("unable to provision SubPath `{path}`: must not contain '..'");
            return Err(Error::Pod(message));
        }
        Ok(Some(path))
    }

    /// Creates the file for the container's termination message.
    fn message_file(&self, id: &PodId) -> Result<(PathBuf, Mount)> {
        let dir = self.config.pod_dir(&id.uid).join("containers").join(&self.container.name);
        fs::create_dir_all(&dir).map_err(Error::io("create", &dir))?;
        let file = dir.join(format!("{}.message", self.attempt));
        fs::write(&file, b"").map_err(Error::io("create", &file))?;
        // The container may run as any user.
        let mode = fs::Permissions::from_mode(0o666);
        fs::set_permissions(&file, mode).map_err(Error::io("set mode of", &file))?;
        let target = self.container.termination_message_path.as_deref();
        let target = target.filter(|path| !path.is_empty()).unwrap_or(DEFAULT_MESSAGE_PATH);
        let mount = Mount { source: Some(file.clone()), target: target.into(), ..Mount::default() };
        Ok((file, mount))
    }
}

/// Whether a volume is read-only, and its other restrictions, such as `noexec`. A PersistentVolume or
/// a driver sets them on the node's mount, and runc clears those that are not repeated.
fn restrictions(pod_dir: &Path, volume: &Volume) -> Result<(bool, Vec<String>)> {
    let mut options = Vec::new();
    if volume.persistent_volume_claim.is_some()
        || volume.ephemeral.is_some()
        || volume.csi.is_some()
    {
        options = volume::mount::restrictions(&volume::path(pod_dir, volume))?;
    }
    let read_only = volume::is_read_only(volume) || options.iter().any(|option| option == "ro");
    options.retain(|option| option != "ro");
    Ok((read_only, options))
}

/// The stop signal in the container's spec; empty for the image's.
fn stop_signal(container: &Container) -> String {
    let lifecycle = container.lifecycle.as_ref();
    lifecycle.and_then(|lifecycle| lifecycle.stop_signal.clone()).unwrap_or_default()
}

fn labels(pod: &Pod, id: &PodId, container: &Container) -> BTreeMap<String, String> {
    let mut labels = pod_labels(pod, id);
    labels.insert(labels::CONTAINER_NAME.into(), container.name.clone());
    if let Some(image) = &container.image {
        labels.insert(labels::CONTAINER_IMAGE.into(), image.clone());
    }
    if let Some(policy) = &container.termination_message_policy {
        labels.insert(labels::MESSAGE_POLICY.into(), policy.clone());
    }
    labels
}

/// Labels of the Pod's sandboxes and containers.
pub(crate) fn pod_labels(pod: &Pod, id: &PodId) -> BTreeMap<String, String> {
    BTreeMap::from([
        (labels::POD_NAME.to_owned(), id.name.clone()),
        (labels::POD_NAMESPACE.to_owned(), id.namespace.clone()),
        (labels::POD_UID.to_owned(), id.uid.clone()),
        (labels::POD_GRACE.to_owned(), spec::grace_seconds(pod).to_string()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn containers_get_the_restrictions_of_a_volume_and_of_its_mount() {
        requirements::require!(Root);
        let dir = crate::testing::Dir::new("restrictions");
        let inline = json!({"name": "v", "csi": {"driver": "d", "readOnly": true}});
        assert!(restrictions(dir.path(), &from_value(inline).unwrap()).unwrap().0);
        let claim = json!({"name": "v", "persistentVolumeClaim": {"claimName": "c"}});
        let claim: Volume = from_value(claim).unwrap();
        let (at, options) =
            (volume::path(dir.path(), &claim), ["nosuid", "nodev"].map(String::from));
        volume::mount::tmpfs(&at, None).unwrap();
        assert_eq!(restrictions(dir.path(), &claim).unwrap(), (false, options.to_vec()));
        volume::mount::make_read_only(&at).unwrap();
        assert_eq!(restrictions(dir.path(), &claim).unwrap(), (true, options.to_vec()));
    }
}
