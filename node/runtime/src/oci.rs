//! The `oci` driver: runs containers with the command line of an OCI runtime, each under a shim.
//!
//! Files in the data directory: `images/`, `sandboxes/ID.json`, and `containers/ID/` with the
//! record (`container.json`), the OCI bundle and the files of the shim. The agent loads them when
//! it starts.

mod cdi;
mod cleanup;
pub(crate) mod cli;
mod create;
mod exec;
mod gvisor;
mod handlers;
pub(crate) mod id_mapping;
mod image_volumes;
mod images;
mod monitor;
mod pause;
mod rootfs;
mod sandbox;
mod seccomp;
mod spec;
mod stats;
#[cfg(test)]
mod tests;
pub(crate) mod users;

pub use cleanup::cleanup;
pub(crate) use create::CREATE_FAILED_EXIT_CODE;
pub use handlers::is_kernel_at_least;
pub(crate) use sandbox::NETWORK_SYSCTLS;
pub(crate) use sandbox::{raise_loopback, set_network_sysctls};
pub(crate) use spec::READ_ONLY_PATHS;
pub(crate) use spec::masked_paths;
pub(crate) use spec::{capabilities::names as capability_names, command};

use crate::error::Doing;
use crate::shim::{
    EXIT_FILE, PROCESS_FILE, ProcessRecord, SETTINGS_FILE, Settings, client, protocol::Request,
};
use crate::{
    Config, Container, ContainerConfig, ContainerState, Containers, DiskUsage, Duplex, Error,
    Event, Exec, Exit, Features, Image, NodeStats, Resources, Result, Runtime, Sandbox,
    SandboxConfig, Session, Stats, Version, cgroup, disk_usage, image, lease, signal,
};
use async_trait::async_trait;
use cli::Cli;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{broadcast, watch};

/// Time for a shim to exit after it has reported the container's exit.
const SHIM_EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for a process to exit after SIGKILL.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

struct Oci(Arc<Inner>);

/// State shared by the driver and its tasks.
pub(crate) struct Inner {
    config: Config,
    handlers: handlers::Handlers,
    cgroups: cgroup::Hierarchy,
    images: Arc<image::Store>,
    /// Shared while a container is created, exclusive while an image is removed.
    image_removal: tokio::sync::RwLock<()>,
    sandboxes: Mutex<HashMap<String, Sandbox>>,
    containers: Mutex<HashMap<String, Entry>>,
    events: broadcast::Sender<Event>,
}

/// A container, with channels for tasks that wait for it.
#[derive(Clone)]
struct Entry {
    container: Container,
    /// Notifies of state changes.
    state: watch::Sender<ContainerState>,
    /// Whether the shim has exited.
    shim_exited: watch::Sender<bool>,
}

/// Opens the driver. Must be called in a Tokio runtime: tasks that monitor the running containers
/// are spawned.
pub(crate) fn open(config: Config) -> Result<Arc<dyn Runtime>> {
    if !nix::unistd::geteuid().is_root() {
        let reason = "the oci runtime needs root; run as root or use --runtime simulated";
        return Err(Error::Unsupported(reason.into()));
    }
    let root = config.state_dir.join("oci");
    let handlers = handlers::Handlers::find(&config, &root)?;
    // They hold the environment, the files and the shared memory of containers.
    for dir in [&config.data_dir, &config.state_dir] {
        stdx::file::create_private_dir(dir).doing(|| format!("create {}", dir.display()))?;
    }
    for dir in ["sandboxes", "containers"] {
        let dir = config.data_dir.join(dir);
        fs::create_dir_all(&dir).doing(|| format!("create {}", dir.display()))?;
    }
    fs::create_dir_all(&root).doing(|| format!("create {}", root.display()))?;
    let inner = Arc::new(Inner {
        handlers,
        cgroups: cgroup::Hierarchy::detect().doing(|| "find cgroups".into())?,
        images: Arc::new(image::Store::open(&config.images())?),
        image_removal: tokio::sync::RwLock::default(),
        sandboxes: Mutex::default(),
        containers: Mutex::default(),
        events: broadcast::Sender::new(crate::EVENT_CHANNEL_CAPACITY),
        config,
    });
    inner.load_sandboxes()?;
    inner.load_containers()?;
    inner.create_binary_image();
    Ok(Arc::new(Oci(inner)))
}

fn new_id() -> String {
    hex::encode(rand::random::<[u8; 16]>())
}

impl Inner {
    fn dir(&self, id: &str) -> PathBuf {
        self.config.data_dir.join("containers").join(id)
    }

    /// The runtime that a container was created with, whatever its handler means by now.
    fn cli(&self, id: &str) -> Cli {
        let settings = read_json::<Settings>(&self.dir(id).join(SETTINGS_FILE));
        settings.map_or_else(|| self.handlers.default_cli().clone(), |settings| settings.cli())
    }

    /// Path of the file with the node's lease.
    fn lease_file(&self) -> PathBuf {
        self.config.state_dir.join(lease::FILE)
    }

    fn entry(&self, id: &str) -> Result<Entry> {
        let found = self.containers.lock().get(id).cloned();
        found.ok_or_else(|| Error::NotFound(format!("container {id}")))
    }

    fn sandbox(&self, id: &str) -> Result<Sandbox> {
        let found = self.sandboxes.lock().get(id).cloned();
        found.ok_or_else(|| Error::NotFound(format!("sandbox {id}")))
    }

    /// Loads the containers of an earlier run and monitors those that are running.
    fn load_containers(self: &Arc<Self>) -> Result<()> {
        let dir = self.config.data_dir.join("containers");
        for entry in fs::read_dir(&dir).doing(|| format!("read {}", dir.display()))?.flatten() {
            let path = entry.path();
            match read_record(&path.join("container.json"))? {
                Some(container) => self.restore(container),
                // Incomplete: the agent died before it wrote the record.
                None => create::remove_dir(&path),
            }
        }
        Ok(())
    }

    /// Creates the image of this binary. Without it a node runs all pods except addons.
    fn create_binary_image(&self) {
        let Some(program) = self.config.shim.first() else { return };
        let containers = self.containers.lock();
        let used = containers.values().flat_map(|one| one.container.image_ids()).cloned().collect();
        drop(containers);
        if let Err(error) = self.images.create_binary_image(Path::new(program), &used) {
            let (image, error) = (image::node_binary::name(), stdx::chain(&error));
            tracing::warn!(
                image,
                error,
                "failed to create the image of this binary; addons can't run on this node"
            );
        }
    }

    /// Restores a container of an earlier run, with the state that its shim has recorded.
    fn restore(self: &Arc<Self>, mut container: Container) {
        let dir = self.dir(&container.id);
        let process: ProcessRecord = read_json(&dir.join(PROCESS_FILE)).unwrap_or_default();
        container.pid = process.pid;
        container.started_at = process.started_at;
        container.state = match read_json::<Exit>(&dir.join(EXIT_FILE)) {
            Some(exit) => ContainerState::Exited(exit),
            None if process.started_at > 0 => ContainerState::Running,
            None => ContainerState::Created,
        };
        self.monitor(container);
    }

    /// Waits until a container has exited. Returns `false` on a timeout.
    async fn wait_for_exit(entry: &Entry, timeout: Duration) -> bool {
        let mut state = entry.state.subscribe();
        let exited = state
            .wait_for(|state| matches!(state, ContainerState::Exited(_) | ContainerState::Unknown));
        tokio::time::timeout(timeout, exited).await.is_ok()
    }

    fn containers_of(&self, sandbox: &str) -> Vec<String> {
        let containers = self.containers.lock();
        let own = containers.values().filter(|entry| entry.container.sandbox == sandbox);
        own.map(|entry| entry.container.id.clone()).collect()
    }
}

/// Reads the containers that use an image from disk, for processes that have no runtime open.
pub fn containers_of_image(config: &Config, image: &Image) -> Vec<Container> {
    let entries = fs::read_dir(config.data_dir.join("containers")).into_iter().flatten().flatten();
    let all = entries.filter_map(|entry| read_json(&entry.path().join("container.json")));
    all.filter(|container: &Container| container.uses(image)).collect()
}

/// Reads a JSON file; `None` if it is missing or invalid.
fn read_json<T: serde::de::DeserializeOwned>(path: &Path) -> Option<T> {
    read_record(path).ok()?
}

/// Like [`read_json`], but a failed read is an error: it is no reason to delete anything.
fn read_record<T: serde::de::DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    use std::io::ErrorKind::{IsADirectory, NotADirectory, NotFound};
    let bytes = match fs::read(path) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | IsADirectory) => Vec::new(),
        bytes => bytes.doing(|| format!("read {}", path.display()))?,
    };
    Ok(serde_json::from_slice(&bytes).ok())
}

#[async_trait]
impl Runtime for Oci {
    async fn version(&self) -> Result<Version> {
        self.0.handlers.probe_all().await;
        Ok(self.0.handlers.get("").await?.version.clone())
    }

    async fn check_ready(&self) -> Result<()> {
        let program = &self.0.handlers.default_cli().program;
        program.metadata().map(drop).doing(|| format!("find the OCI runtime {}", program.display()))
    }

    fn features(&self) -> Features {
        Features {
            self_fencing: true,
            image_volumes: true,
            strict_groups: true,
            handlers: self.0.handlers.features(),
            ..Features::default()
        }
    }

    async fn set_lease(&self, term: lease::Term) -> Result<()> {
        lease::write(&self.0.lease_file(), term)
    }

    fn lease(&self) -> Option<lease::Term> {
        lease::read(&self.0.lease_file())
    }
}

#[async_trait]
impl Containers for Oci {
    async fn create_owned_netns(&self, netns: &Path, ids: crate::IdRange) -> Result<()> {
        self.0.create_owned_netns(netns, ids).await
    }

    async fn run_pod_sandbox(&self, config: SandboxConfig) -> Result<Sandbox> {
        self.0.create_sandbox(config).await
    }

    async fn stop_pod_sandbox(&self, id: &str) -> Result<()> {
        for container in self.0.containers_of(id) {
            self.stop_container(&container, None, Duration::ZERO).await?;
        }
        self.0.release_sandbox(id);
        Ok(())
    }

    async fn remove_pod_sandbox(&self, id: &str) -> Result<()> {
        self.stop_pod_sandbox(id).await?;
        for container in self.0.containers_of(id) {
            self.remove_container(&container).await?;
        }
        self.0.delete_sandbox(id);
        Ok(())
    }

    async fn update_pod_sandbox(&self, id: &str, resources: &Resources) -> Result<()> {
        self.0.update_sandbox(id, resources)
    }

    async fn list_pod_sandboxes(&self) -> Result<Vec<Sandbox>> {
        Ok(self.0.sandboxes.lock().values().cloned().collect())
    }

    async fn create_container(&self, sandbox: &str, config: ContainerConfig) -> Result<String> {
        let _no_removal = self.0.image_removal.read().await;
        let container = self.0.create(sandbox, config).await?;
        let id = container.id.clone();
        self.0.monitor(container);
        Ok(id)
    }

    async fn start_container(&self, id: &str) -> Result<()> {
        let entry = self.0.entry(id)?;
        if let Some(error) = create_error(&entry.container) {
            return Err(error);
        }
        if entry.container.state != ContainerState::Created {
            let state = entry.container.state.word();
            return Err(Error::State { id: id.into(), state, wanted: "created" });
        }
        let dir = self.0.dir(id);
        if let Err(error) = client::call(&dir, id, &Request::Start).await {
            // The shim records the failure as the exit of the container.
            Inner::wait_for_exit(&entry, SHIM_EXIT_TIMEOUT).await;
            return Err(create_error(&self.0.entry(id)?.container).unwrap_or(error));
        }
        self.0.mark_started(id);
        Ok(())
    }

    async fn stop_container(&self, id: &str, signal: Option<&str>, grace: Duration) -> Result<()> {
        let Ok(entry) = self.0.entry(id) else { return Ok(()) };
        if matches!(entry.container.state, ContainerState::Exited(_)) {
            return Ok(());
        }
        if entry.container.state == ContainerState::Unknown {
            return self.0.cli(id).delete(id).await.doing(|| format!("delete container {id}"));
        }
        let dir = self.0.dir(id);
        if !grace.is_zero() && entry.container.state == ContainerState::Running {
            let name = signal.unwrap_or(entry.container.config.stop_signal.as_str());
            let number = signal::parse(name).unwrap_or(nix::libc::SIGTERM);
            match client::call(&dir, id, &Request::Kill(number)).await {
                Ok(()) if Inner::wait_for_exit(&entry, grace).await => return Ok(()),
                Ok(()) => {}
                Err(error) => {
                    let error = stdx::chain(&error);
                    tracing::info!(
                        container = id,
                        signal = name,
                        error,
                        "failed to send the stop signal"
                    );
                }
            }
        }
        if let Err(error) = client::call(&dir, id, &Request::Kill(nix::libc::SIGKILL)).await
            && !Inner::wait_for_exit(&entry, SHIM_EXIT_TIMEOUT).await
        {
            let error = stdx::chain(&error);
            tracing::warn!(
                container = id,
                error,
                "shim not available, killing the container with the OCI runtime"
            );
            self.0.cli(id).delete(id).await.doing(|| format!("delete container {id}"))?;
        }
        if Inner::wait_for_exit(&entry, KILL_TIMEOUT).await {
            Ok(())
        } else {
            Err(Error::Timeout("killing a container"))
        }
    }

    async fn remove_container(&self, id: &str) -> Result<()> {
        let Ok(entry) = self.0.entry(id) else { return Ok(()) };
        if entry.container.state == ContainerState::Running {
            return Err(Error::State { id: id.into(), state: "running", wanted: "stopped" });
        }
        if entry.container.state == ContainerState::Created {
            self.stop_container(id, None, Duration::ZERO).await?;
        }
        let mut shim_exited = entry.shim_exited.subscribe();
        let shim_exited = shim_exited.wait_for(|exited| *exited);
        // After a timeout the container is deleted without the shim.
        let _ = tokio::time::timeout(SHIM_EXIT_TIMEOUT, shim_exited).await;
        if self.0.cli(id).has_state(id) {
            self.0.cli(id).delete(id).await.doing(|| format!("delete container {id}"))?;
        }
        self.0.containers.lock().remove(id);
        // Unmounting an overlay syncs the disk below it.
        let dir = self.0.dir(id);
        let _ = tokio::task::spawn_blocking(move || create::remove_dir(&dir)).await;
        if let Ok(sandbox) = self.0.sandbox(&entry.container.sandbox) {
            let pod = self.0.pod_cgroup(&sandbox.config);
            self.0.cgroups.remove_empty(&format!("{pod}/{id}"));
        }
        Ok(())
    }

    async fn list_containers(&self) -> Result<Vec<Container>> {
        Ok(self.0.containers.lock().values().map(|entry| entry.container.clone()).collect())
    }

    async fn inspect_container(&self, id: &str) -> Result<Container> {
        Ok(self.0.entry(id)?.container)
    }

    async fn update_container(&self, id: &str, resources: &Resources) -> Result<()> {
        self.0.update(id, resources).await
    }

    async fn container_stats(&self, id: &str) -> Result<Stats> {
        let entry = self.0.entry(id)?;
        let sandbox = self.0.sandbox(&entry.container.sandbox)?;
        let group = format!("{}/{id}", self.0.pod_cgroup(&sandbox.config));
        Ok(self.0.cgroups.stats(&group))
    }

    async fn stats(&self) -> Result<NodeStats> {
        let inner = self.0.clone();
        blocking("the measurement", move || Ok(inner.stats())).await
    }

    async fn writable_layer_usage(&self, id: &str) -> Result<DiskUsage> {
        self.0.entry(id)?;
        let layer = self.0.dir(id).join(rootfs::WRITABLE_LAYER);
        let volumes = self.0.dir(id).join(image_volumes::DECLARED_DIR);
        let measure = move || Ok(disk_usage::measure(&layer) + disk_usage::measure(&volumes));
        blocking("the measurement", measure).await
    }

    fn events(&self) -> broadcast::Receiver<Event> {
        self.0.events.subscribe()
    }

    async fn exec(&self, id: &str, exec: Exec) -> Result<Session> {
        self.0.exec(id, exec).await
    }

    async fn attach(&self, id: &str, exec: Exec) -> Result<Session> {
        self.0.attach(id, exec).await
    }

    async fn port_forward(&self, sandbox: &str, port: u16) -> Result<Box<dyn Duplex>> {
        self.0.port_forward(sandbox, port).await
    }
}

/// Runs blocking work on a separate thread. `what` names it in the error if it panics.
async fn blocking<T: Send + 'static>(
    what: &str,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| Error::Invalid(format!("{what} panicked")))?
}

/// The error of a container whose process could not be created; `None` if it exited otherwise.
fn create_error(container: &Container) -> Option<Error> {
    match &container.state {
        ContainerState::Exited(exit) if container.started_at == 0 && !exit.message.is_empty() => {
            let message = exit.message.clone();
            Some(Error::Oci { operation: "failed to create task", message })
        }
        _ => None,
    }
}
