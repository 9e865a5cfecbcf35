//! The `cri` driver: runs containers on an engine with the Container Runtime Interface, such as containerd or CRI-O.
//!
//! The engine owns processes, namespaces and images, and writes the logs. It connects Pods by calling this binary as a
//! CNI plugin. The driver creates the cgroups of Pods, rotates logs, and keeps the settings that the engine does not
//! return in `cri/` of the data directory. It acts only on sandboxes and containers with the labels of this node.

mod cni;
mod connection;
mod containers;
mod images;
mod inventory;
mod log_rotation;
mod own_images;
mod requests;
mod sandboxes;
mod streams;
#[cfg(test)]
mod tests;

use crate::engine::cgroups::{Measured, PodCgroups};
use crate::error::Doing;
use crate::{
    Config, Container, ContainerConfig, Containers, DiskUsage, Duplex, Error, Event, Exec,
    Features, Image, Images, NodeStats, Pull, Resources, Result, Runtime, Sandbox, SandboxConfig,
    Session, Stats, Version, engine, mounts,
};
use ::cri::pb;
use async_trait::async_trait;
use connection::Connection;
use inventory::Inventory;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::broadcast;
use tokio_util::task::AbortOnDropHandle;

pub use own_images::PAUSE_IMAGE;

/// The kubelet's default endpoint.
pub const DEFAULT_SOCKET: &str = "/run/containerd/containerd.sock";

struct Cri {
    engine: Arc<Connection>,
    inventory: Arc<Inventory>,
    images: images::EngineImages,
    network: cni::Installer,
    monitor: OnceLock<AbortOnDropHandle<()>>,
}

/// Opens the driver, also while the engine is absent. Must be called in a Tokio runtime.
pub(crate) fn open(config: Config) -> Result<Arc<dyn Runtime>> {
    Ok(Arc::new(Cri::new(config)?))
}

/// Removes the node's sandboxes and CNI files from the engine; images stay. Does nothing on a node that has never used
/// this driver. No agent of the node may be running.
pub async fn cleanup(mut config: Config) -> Result<()> {
    let dir = inventory::directory(&config);
    if !dir.exists() {
        return Ok(());
    }
    config.endpoint = config.endpoint.take().or_else(|| inventory::last_socket(&config));
    let driver = Cri::new(config.clone())?;
    match sandboxes::remove_all(&driver.inventory).await {
        // The engine may have been uninstalled first.
        Err(error @ Error::Unavailable { .. }) => {
            tracing::warn!(%error, "killing the node's containers; the engine will list them as exited");
            for uses_systemd in [false, true] {
                PodCgroups::new(&config, uses_systemd)?.remove_all().await;
            }
        }
        removed => removed?,
    }
    driver.network.uninstall()?;
    for dir in ["sandboxes", "containers"].map(|name| dir.join(name)) {
        mounts::remove_tree(&dir).doing(|| format!("remove {}", dir.display()))?;
    }
    Ok(())
}

impl Cri {
    fn new(config: Config) -> Result<Self> {
        let socket = config.endpoint.clone().unwrap_or_else(|| DEFAULT_SOCKET.into());
        let (engine, dir) =
            (Arc::new(Connection::new(socket, &config)), inventory::directory(&config));
        Ok(Self {
            images: images::EngineImages::new(engine.clone(), &config, &dir),
            network: cni::Installer::open(&config, &dir)?,
            inventory: Arc::new(Inventory::open(engine.clone(), config)?),
            monitor: OnceLock::new(),
            engine,
        })
    }

    /// Not part of `new`, because commands such as `trireme image` open the driver beside the agent.
    fn start_monitor(&self) {
        self.monitor.get_or_init(|| {
            let inventory = self.inventory.clone();
            AbortOnDropHandle::new(stdx::task::spawn("cri-monitor", async move {
                tokio::join!(inventory.follow(), log_rotation::run(&inventory));
            }))
        });
    }

    /// `imageID` of all containers.
    fn used_images(&self) -> Vec<String> {
        self.inventory.containers.select(|one| Some(one.image_id.clone()))
    }
}

#[async_trait]
impl Runtime for Cri {
    async fn version(&self) -> Result<Version> {
        Ok(self.engine.refresh().await?.version.clone())
    }

    fn features(&self) -> Features {
        let info = self.engine.last_info();
        Features {
            owns_network: true,
            systemd_slices: info.as_ref().is_some_and(|info| info.cgroups.uses_systemd()),
            strict_groups: info
                .as_ref()
                .is_some_and(|info| info.features.supplemental_groups_policy),
            image_volumes: info.as_ref().is_some_and(|info| info.has_image_volumes()),
            handlers: info.map(|info| info.handlers.clone()).unwrap_or_default(),
            ..Features::default()
        }
    }

    async fn check_ready(&self) -> Result<()> {
        self.engine.check("RuntimeReady").await?;
        self.network.prepare(&self.engine).await
    }

    fn set_network(&self, plugin: serde_json::Value) {
        self.network.set(plugin);
    }
}

#[async_trait]
impl Containers for Cri {
    async fn run_pod_sandbox(&self, config: SandboxConfig) -> Result<Sandbox> {
        self.start_monitor();
        if config.network == crate::NamespaceMode::Pod {
            self.network.prepare(&self.engine).await?;
        }
        self.images.provide_pause_image().await?;
        sandboxes::run(&self.inventory, config).await
    }

    async fn stop_pod_sandbox(&self, id: &str) -> Result<()> {
        sandboxes::stop(&self.inventory, id).await
    }

    async fn remove_pod_sandbox(&self, id: &str) -> Result<()> {
        sandboxes::remove(&self.inventory, id).await
    }

    async fn update_pod_sandbox(&self, id: &str, resources: &Resources) -> Result<()> {
        let sandbox = self.inventory.sandbox(id)?;
        self.engine.info().await?.cgroups.apply(&sandbox.config, resources).await?;
        self.inventory.sandboxes.update(id, |sandbox| sandbox.config.resources = resources.clone())
    }

    async fn list_pod_sandboxes(&self) -> Result<Vec<Sandbox>> {
        self.inventory.list_sandboxes().await
    }

    fn has_sandbox_ended(&self, id: &str) -> bool {
        self.inventory.sandboxes.get(id).is_none_or(|sandbox| !sandbox.ready)
    }

    async fn create_container(&self, sandbox: &str, config: ContainerConfig) -> Result<String> {
        self.start_monitor();
        containers::create(&self.inventory, &self.images, sandbox, config).await
    }

    async fn start_container(&self, id: &str) -> Result<()> {
        containers::start(&self.inventory, id).await
    }

    async fn stop_container(&self, id: &str, signal: Option<&str>, grace: Duration) -> Result<()> {
        containers::stop(&self.inventory, id, signal, grace).await
    }

    async fn remove_container(&self, id: &str) -> Result<()> {
        containers::remove(&self.inventory, id).await
    }

    async fn list_containers(&self) -> Result<Vec<Container>> {
        self.inventory.list_containers().await
    }

    /// While the engine is absent, a container has its last known state.
    async fn inspect_container(&self, id: &str) -> Result<Container> {
        self.inventory.refresh(id).await.or_else(|_| self.inventory.container(id))
    }

    async fn update_container(&self, id: &str, resources: &Resources) -> Result<()> {
        self.inventory.container(id)?;
        let linux = Some(requests::resources(resources, &*self.engine.info().await?));
        let request = pb::UpdateContainerResourcesRequest { container_id: id.into(), linux };
        self.engine.call(self.engine.client.runtime().update_container_resources(request)).await?;
        self.inventory.containers.update(id, |one| one.config.resources = resources.clone())
    }

    async fn container_stats(&self, id: &str) -> Result<Stats> {
        let (container, info) = (self.inventory.container(id)?, self.engine.info().await?);
        let pod = info.cgroups.path(&self.inventory.sandbox(&container.sandbox)?.config);
        Ok(container
            .pid
            .and_then(|pid| info.cgroups.container_stats(&pod, pid))
            .unwrap_or_default())
    }

    async fn stats(&self) -> Result<NodeStats> {
        let info = self.engine.info().await?;
        let ready =
            |one: &Sandbox| one.ready.then(|| (one.id.clone(), info.cgroups.path(&one.config)));
        let mut measured = Vec::new();
        for (id, cgroup) in self.inventory.sandboxes.select(ready) {
            let own = |one: &Container| {
                one.pid.filter(|_| one.sandbox == id).map(|pid| (one.id.clone(), pid))
            };
            measured.push(Measured {
                containers: self.inventory.containers.select(own),
                id,
                cgroup,
            });
        }
        engine::blocking(move || Ok(info.cgroups.node_stats(measured))).await
    }

    async fn writable_layer_usage(&self, id: &str) -> Result<DiskUsage> {
        let request = pb::Id { id: self.inventory.container(id)?.id };
        let response =
            self.engine.call(self.engine.client.runtime().container_stats(request)).await?;
        Ok(disk_usage(&response.stats.and_then(|stats| stats.writable_layer).unwrap_or_default()))
    }

    fn events(&self) -> broadcast::Receiver<Event> {
        let events = self.inventory.events.subscribe();
        self.start_monitor();
        events
    }

    async fn exec(&self, id: &str, exec: Exec) -> Result<Session> {
        streams::exec(&self.inventory, id, exec).await
    }

    async fn attach(&self, id: &str, exec: Exec) -> Result<Session> {
        streams::attach(&self.inventory, id, exec).await
    }

    async fn port_forward(&self, sandbox: &str, port: u16) -> Result<Box<dyn Duplex>> {
        engine::netns::connect(sandboxes::netns(&self.inventory, sandbox).await?, port).await
    }
}

#[async_trait]
impl Images for Cri {
    async fn image_usage(&self) -> Result<DiskUsage> {
        Ok(disk_usage(&self.images.file_system().await?))
    }

    async fn image_dir(&self) -> Option<std::path::PathBuf> {
        Some(self.images.file_system().await.ok()?.fs_id?.mountpoint.into())
    }

    async fn import_image(&self, archive: &Path) -> Result<Vec<Image>> {
        self.images.import(archive).await
    }

    async fn pull(&self, pull: Pull) -> Result<Image> {
        match self.images.node_image.resolve(&pull.image, || self.used_images()).await? {
            Some(image) => Ok(image),
            None => self.images.pull(&pull).await,
        }
    }

    async fn list_images(&self) -> Result<Vec<Image>> {
        self.images.list().await
    }

    async fn resolve_image(&self, reference: &str) -> Result<Option<Image>> {
        match self.images.node_image.resolve(reference, || self.used_images()).await? {
            Some(image) => Ok(Some(image)),
            None => self.images.resolve(reference).await,
        }
    }

    async fn remove_image(&self, reference: &str) -> Result<()> {
        self.images.remove(reference, &self.used_images()).await
    }

    async fn pin_image(&self, reference: &str) -> Result<()> {
        self.images.pin(reference).await
    }
}

fn disk_usage(usage: &pb::FilesystemUsage) -> DiskUsage {
    let [bytes, inodes] =
        [usage.used_bytes, usage.inodes_used].map(|one| one.unwrap_or_default().value);
    DiskUsage { bytes, inodes }
}
