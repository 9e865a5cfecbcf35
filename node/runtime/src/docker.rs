//! The `docker` driver: runs containers through the API of a Docker Engine on this machine.
//!
//! A sandbox is a container that runs the pause process of this binary; the Pod's containers join its namespaces. The
//! driver keeps a record of each sandbox and container in `docker/` of the data directory, and acts on no other
//! container. A task for each running container copies its log and waits for its exit.
//!
//! Opening the driver starts nothing, so other processes can use its images beside the agent.

mod accounts;
mod api;
mod containers;
mod images;
mod logs;
mod monitor;
mod node_image;
mod sandbox;
mod sessions;
mod spec;
mod streams;
#[cfg(test)]
mod tests;

use crate::engine::cgroups::{Measured, PodCgroups};
use crate::engine::images::ImageRecords;
use crate::engine::records::Records;
use crate::engine::{blocking, netns};
use crate::{
    Config, Container, ContainerConfig, ContainerState, Containers, DiskUsage, Duplex, Error,
    Event, Exec, Features, Handler, Images, NodeStats, Resources, Result, Runtime, Sandbox,
    SandboxConfig, Session, Stats, Version,
};
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OnceCell, broadcast};
use tokio_util::sync::CancellationToken;

const DEFAULT_SOCKET: &str = "/var/run/docker.sock";

struct Docker(Arc<Node>);

/// State shared by the driver and its tasks.
struct Node {
    config: Config,
    engine: api::Engine,
    sandboxes: Records<SandboxRecord>,
    containers: Records<Container>,
    images: ImageRecords,
    node_image: OnceCell<node_image::NodeImage>,
    /// Set once the containers of an earlier run are monitored.
    restored: OnceCell<()>,
    /// Held while the base image or the account files of an image are created.
    preparing: tokio::sync::Mutex<()>,
    events: broadcast::Sender<Event>,
    /// Ends the tasks.
    closed: CancellationToken,
}

#[derive(Clone, Serialize, Deserialize)]
struct SandboxRecord {
    sandbox: Sandbox,
    /// Id of the node image whose files its pause container mounts.
    image_id: String,
}

pub(crate) fn open(config: Config) -> Result<Arc<dyn Runtime>> {
    Ok(Arc::new(Docker::new(config)?))
}

/// Removes the node's containers from the engine, and unless `keep_images`, the images that only the node has used.
/// No agent of the node may be running.
pub async fn cleanup(config: Config, keep_images: bool) -> Result<()> {
    let docker = Docker::new(config)?;
    if let Err(error) = docker.check_ready().await {
        // The engine may have been uninstalled first.
        tracing::warn!(%error, "killing the node's containers; the engine will list them as exited");
        for uses_systemd in [false, true] {
            PodCgroups::new(&docker.0.config, uses_systemd)?.remove_all().await;
        }
        return Ok(());
    }
    for sandbox in docker.list_pod_sandboxes().await? {
        docker.remove_pod_sandbox(&sandbox.id).await?;
    }
    docker.0.engine.api().await?.cgroups.remove_all().await;
    if keep_images {
        return Ok(());
    }
    for image in docker.list_images().await?.iter().filter(|image| !image.pinned) {
        docker.remove_image(&image.id).await?;
    }
    docker.remove_image(node_image::BASE).await
}

impl Docker {
    fn new(config: Config) -> Result<Self> {
        let dir = config.data_dir.join("docker");
        Ok(Self(Arc::new(Node {
            engine: api::Engine::new(
                config.endpoint.clone().unwrap_or_else(|| DEFAULT_SOCKET.into()),
                &config,
            ),
            sandboxes: Records::open(&dir.join("sandboxes"))?,
            containers: Records::open(&dir.join("containers"))?,
            images: ImageRecords::new(&dir),
            node_image: OnceCell::new(),
            restored: OnceCell::new(),
            preparing: tokio::sync::Mutex::default(),
            events: broadcast::Sender::new(crate::EVENT_CHANNEL_CAPACITY),
            closed: CancellationToken::new(),
            config,
        })))
    }

    /// The node, once its records have been compared with the engine.
    async fn node(&self) -> Result<&Arc<Node>> {
        self.0.restored.get_or_try_init(|| Box::pin(monitor::restore(&self.0))).await?;
        Ok(&self.0)
    }
}

impl Drop for Docker {
    fn drop(&mut self) {
        self.0.closed.cancel();
    }
}

impl Node {
    fn sandbox(&self, id: &str) -> Result<Sandbox> {
        let found = self.sandboxes.get(id).map(|record| record.sandbox);
        found.ok_or_else(|| Error::NotFound(format!("sandbox {id}")))
    }

    fn container(&self, id: &str) -> Result<Container> {
        self.containers.get(id).ok_or_else(|| Error::NotFound(format!("container {id}")))
    }

    fn container_in(&self, id: &str, wanted: &ContainerState) -> Result<Container> {
        let container = self.container(id)?;
        if container.state != *wanted {
            return Err(Error::State {
                id: id.into(),
                state: container.state.word(),
                wanted: wanted.word(),
            });
        }
        Ok(container)
    }

    fn containers_of(&self, sandbox: &str) -> Vec<String> {
        self.containers.select(|one| (one.sandbox == sandbox).then(|| one.id.clone()))
    }

    /// A file that exists while a sandbox is ready. A reboot deletes it.
    fn ready_marker(&self, sandbox: &str) -> std::path::PathBuf {
        self.config.state_dir.join("docker/ready").join(sandbox)
    }
}

#[async_trait]
impl Runtime for Docker {
    async fn version(&self) -> Result<Version> {
        Ok(Version { name: "docker".into(), version: self.0.engine.api().await?.release.clone() })
    }

    fn features(&self) -> Features {
        let Some(api) = self.0.engine.last_api() else { return Features::default() };
        let names = [String::new()].into_iter().chain(api.runtimes.iter().cloned());
        let handler = |name: String| Handler {
            recursive_read_only_mounts: name.is_empty()
                && api.version >= spec::RECURSIVE_READ_ONLY_SINCE,
            user_namespaces: false,
            name,
        };
        Features {
            strict_groups: true,
            systemd_slices: api.cgroups.uses_systemd(),
            handlers: names.map(handler).collect(),
            ..Features::default()
        }
    }

    async fn check_ready(&self) -> Result<()> {
        self.0.engine.ping().await
    }
}

#[async_trait]
impl Containers for Docker {
    async fn run_pod_sandbox(&self, config: SandboxConfig) -> Result<Sandbox> {
        sandbox::run(self.node().await?, config).await
    }

    async fn stop_pod_sandbox(&self, id: &str) -> Result<()> {
        sandbox::stop(self.node().await?, id).await
    }

    async fn remove_pod_sandbox(&self, id: &str) -> Result<()> {
        sandbox::remove(self.node().await?, id).await
    }

    async fn update_pod_sandbox(&self, id: &str, resources: &Resources) -> Result<()> {
        self.0.engine.api().await?.cgroups.apply(&self.0.sandbox(id)?.config, resources).await?;
        self.0.sandboxes.update(id, |record| record.sandbox.config.resources = resources.clone())
    }

    async fn list_pod_sandboxes(&self) -> Result<Vec<Sandbox>> {
        Ok(self.node().await?.sandboxes.select(|record| Some(record.sandbox.clone())))
    }

    fn has_sandbox_ended(&self, id: &str) -> bool {
        sandbox::ready(&self.0, id).is_err()
    }

    async fn create_container(&self, sandbox: &str, config: ContainerConfig) -> Result<String> {
        let node = self.node().await?;
        containers::create(node, &sandbox::ensure_running(node, sandbox).await?, config).await
    }

    async fn start_container(&self, id: &str) -> Result<()> {
        let (node, id) = (self.node().await?.clone(), id.to_owned());
        // A caller that gives up must not leave a running container without a monitor.
        let started =
            stdx::task::spawn("docker-start", async move { containers::start(&node, &id).await });
        started.await.map_err(|error| Error::Invalid(error.to_string()))?
    }

    async fn stop_container(&self, id: &str, signal: Option<&str>, grace: Duration) -> Result<()> {
        containers::stop(self.node().await?, id, signal, grace).await
    }

    async fn remove_container(&self, id: &str) -> Result<()> {
        containers::remove(self.node().await?, id).await
    }

    async fn list_containers(&self) -> Result<Vec<Container>> {
        Ok(self.node().await?.containers.all())
    }

    async fn inspect_container(&self, id: &str) -> Result<Container> {
        self.node().await?.container(id)
    }

    async fn update_container(&self, id: &str, resources: &Resources) -> Result<()> {
        containers::update(self.node().await?, id, resources).await
    }

    async fn container_stats(&self, id: &str) -> Result<Stats> {
        let (container, api) = (self.node().await?.container(id)?, self.0.engine.api().await?);
        let pod = api.cgroups.path(&self.0.sandbox(&container.sandbox)?.config);
        Ok(container.pid.and_then(|pid| api.cgroups.container_stats(&pod, pid)).unwrap_or_default())
    }

    async fn stats(&self) -> Result<NodeStats> {
        let node = self.node().await?;
        // Eviction needs them while the engine is absent, too.
        let api = match node.engine.last_api() {
            Some(api) => api,
            None => node.engine.api().await?,
        };
        let mut sandboxes = node.sandboxes.select(|SandboxRecord { sandbox, .. }| {
            let cgroup = api.cgroups.path(&sandbox.config);
            sandbox.ready.then(|| Measured {
                id: sandbox.id.clone(),
                cgroup,
                containers: Vec::new(),
            })
        });
        for Measured { id, containers, .. } in &mut sandboxes {
            *containers = node.containers.select(|one| {
                one.pid.filter(|_| one.sandbox == *id).map(|pid| (one.id.clone(), pid))
            });
        }
        blocking(move || Ok(api.cgroups.node_stats(sandboxes))).await
    }

    async fn writable_layer_usage(&self, id: &str) -> Result<DiskUsage> {
        containers::writable_layer_usage(&self.0, id).await
    }

    fn events(&self) -> broadcast::Receiver<Event> {
        self.0.events.subscribe()
    }

    async fn exec(&self, id: &str, exec: Exec) -> Result<Session> {
        sessions::exec(self.node().await?, id, exec).await
    }

    async fn attach(&self, id: &str, exec: Exec) -> Result<Session> {
        sessions::attach(self.node().await?, id, exec).await
    }

    async fn port_forward(&self, sandbox: &str, port: u16) -> Result<Box<dyn Duplex>> {
        netns::connect(sandbox::ready(self.node().await?, sandbox)?.netns, port).await
    }
}
