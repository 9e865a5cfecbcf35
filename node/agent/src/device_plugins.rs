//! Devices of plugins in admission, containers and statuses. The crate `devices` allocates them.

use crate::config::Config;
use crate::error::{Error, Result};
use crate::pod::admission::Rejection;
use crate::pod::manager::{PodManager, has_ended};
use crate::pod::spec;
use crate::resource_list;
use devices::{Edits, Manager, Server};
use k8s_openapi::api::core::v1::{
    Container, NodeStatus, Pod, PodStatus, ResourceHealth, ResourceStatus,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use runtime::{ContainerConfig, Device, Mount};
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};
use stdx::Shutdown;

pub(crate) fn open(config: &Config, shutdown: &Shutdown) -> Server {
    let manager = Manager::open(config.data_dir.join("devices.json"));
    Server::new(manager, config.kubelet_dir.clone(), is_extended, shutdown.clone())
}

pub(crate) async fn run(config: &Config, server: &Server, pods: Arc<PodManager>) {
    if config.create_files {
        server.run(pods).await;
    }
}

/// Accepts a plugin that registers through `plugins_registry`.
pub(crate) async fn register(server: &Server, plugin: &csi::registration::Plugin) {
    if let Err(error) = plugin.notify(server.add(plugin.name.clone(), plugin.socket.clone())).await
    {
        tracing::warn!(%error, resource = plugin.name, "device plugin not notified");
    }
}

/// Upstream's `IsExtendedResourceName`.
fn is_extended(name: &str) -> bool {
    name.contains('/')
        && !name.contains("kubernetes.io/")
        && !name.starts_with("requests.")
        && api::meta::qualified_name(&format!("requests.{name}")).is_empty()
}

fn requests(pod: &Pod) -> devices::Pod {
    let claimed =
        client::resource_claim::extended(pod).map_or(&[][..], |all| &all.request_mappings);
    let is_for_plugin =
        |name: &str| is_extended(name) && claimed.iter().all(|one| one.resource_name != name);
    let of = |container: &Container, is_init: bool| {
        let limits = container.resources.iter().flat_map(|all| all.limits.iter().flatten());
        let limits = limits.filter(|(name, _)| is_for_plugin(name)).map(|(name, count)| {
            (name.clone(), resource_list::integer_value(count).try_into().unwrap_or(0))
        });
        devices::Container { name: container.name.clone(), is_init, limits: limits.collect() }
    };
    let containers = pod.spec.iter().flat_map(|all| {
        let inits = all.init_containers.iter().flatten().map(|one| of(one, !spec::is_sidecar(one)));
        inits.chain(all.containers.iter().map(|one| of(one, false)))
    });
    let spec::PodId { uid, namespace, name } = spec::id(pod);
    let is_terminating = pod.metadata.deletion_timestamp.is_some();
    devices::Pod { uid, namespace, name, containers: containers.collect(), is_terminating }
}

impl devices::Pods for PodManager {
    fn list(&self) -> Vec<devices::Pod> {
        // First, because a Pod moves from these to the others.
        let unclaimed = self.unclaimed_uids().into_iter();
        let unclaimed =
            unclaimed.map(|uid| devices::Pod { uid, is_terminating: true, ..Default::default() });
        let known = self.all().into_iter().filter_map(|handle| {
            let (pod, runs) = (handle.pod(), handle.runtime_pod().running().next().is_some());
            let mut found = requests(&pod);
            found.is_terminating |= handle.is_deleted() || has_ended(&pod);
            (!handle.is_finished() && (runs || !has_ended(&pod))).then_some(found)
        });
        unclaimed.chain(known).collect()
    }

    fn wake(&self, uid: &str) {
        if let Some(handle) = self.get(uid) {
            handle.wake();
        }
    }
}

/// Allocates the devices of a new Pod. If that can succeed later, its containers wait for it.
pub(crate) async fn admit(manager: &Manager, pod: &Pod) -> Option<Rejection> {
    if has_ended(pod) || pod.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let Err(devices::Error::Refused(why)) = Box::pin(manager.allocate(&requests(pod))).await else {
        return None;
    };
    let message = format!("Allocate failed due to {why}, which is unexpected");
    Some(Rejection { reason: "UnexpectedAdmissionError".into(), message })
}

/// Adds its devices to a container that is about to start.
pub(crate) async fn add_to(
    manager: &Manager,
    pod: &Pod,
    config: &mut ContainerConfig,
) -> Result<()> {
    let prepared = Box::pin(manager.prepare(&requests(pod), &config.name)).await;
    let all = prepared.map_err(|error| Error::Pod(error.to_string()))?;
    all.into_iter().try_for_each(|edits| apply(edits, config))
}

/// In a conflict the Pod's spec wins, then the first plugin.
fn apply(edits: Edits, config: &mut ContainerConfig) -> Result<()> {
    for (name, value) in BTreeMap::from_iter(edits.envs) {
        if config.env.iter().all(|one| one.0 != name) {
            config.env.push((name, value));
        }
    }
    for mount in edits.mounts {
        let (source, target) =
            (PathBuf::from(mount.host_path), PathBuf::from(mount.container_path));
        if !source.is_absolute() {
            return Err(Error::Pod(format!(
                "host path {source:?} of a device plugin is not absolute"
            )));
        }
        // Plugins rely on this from containerd.
        if !source.exists() {
            std::fs::create_dir_all(&source).map_err(Error::io("create", &source))?;
        }
        if config.mounts.iter().all(|one| one.target != target) {
            let (source, read_only) = (Some(source), mount.read_only);
            config.mounts.push(Mount { source, target, read_only, ..Mount::default() });
        }
    }
    for device in edits.devices {
        let (source, target) = (device.host_path.into(), device.container_path.into());
        add_device(Device { source, target, permissions: device.permissions }, config)?;
    }
    for (name, value) in edits.annotations {
        config.annotations.entry(name).or_insert(value);
    }
    config.cdi_devices.extend(edits.cdi_devices.into_iter().map(|device| device.name));
    Ok(())
}

/// A directory, such as `/dev/snd`, stands for the devices in it, as with containerd.
fn add_device(device: Device, config: &mut ContainerConfig) -> Result<()> {
    use std::os::unix::fs::FileTypeExt;
    let Device { source, target, permissions } = &device;
    if !source.metadata().map_err(Error::io("read the device", source))?.is_dir() {
        if config.devices.iter().all(|one| one.target != *target) {
            config.devices.push(device);
        }
        return Ok(());
    }
    for entry in source.read_dir().map_err(Error::io("read", source))?.flatten() {
        if entry
            .file_type()
            .is_ok_and(|one| one.is_dir() || one.is_char_device() || one.is_block_device())
        {
            let (source, target) = (entry.path(), target.join(entry.file_name()));
            add_device(Device { source, target, permissions: permissions.clone() }, config)?;
        }
    }
    Ok(())
}

pub(crate) fn with_capacity(manager: &Manager, mut status: NodeStatus) -> NodeStatus {
    for (name, count) in manager.counts() {
        let lists =
            [(&mut status.capacity, count.capacity), (&mut status.allocatable, count.allocatable)];
        for (list, count) in lists {
            list.get_or_insert_default().insert(name.clone(), Quantity(count.to_string()));
        }
    }
    status
}

/// Fills `allocatedResourcesStatus`.
pub(crate) fn with_health(manager: &Manager, uid: &str, mut status: PodStatus) -> PodStatus {
    for container in status.container_statuses.iter_mut().flatten() {
        let all = manager.health(uid, &container.name).into_iter().map(|(name, devices)| {
            let devices = devices.into_iter().map(|(resource_id, health)| ResourceHealth {
                resource_id,
                health: Some(health.into()),
                message: None,
            });
            ResourceStatus { name, resources: Some(devices.collect()) }
        });
        container.allocated_resources_status =
            Some(Vec::from_iter(all)).filter(|all| !all.is_empty());
    }
    status
}
