//! Container runtimes behind one trait, so that the agent's pod worker does not depend on which
//! runtime runs its pods.
//!
//! A *pod sandbox* is what the containers of a pod share: namespaces, host name, a parent cgroup. A
//! *container* is one process tree in a sandbox with its own root file system. A *driver*
//! implements both; [`DRIVERS`] lists the drivers.
//!
//! `oci` runs containers with the command line of an OCI runtime (runc and compatible ones), each
//! under a shim process (see [`shim`]) that outlives the agent. `simulated` keeps the same life
//! cycle in memory.

pub mod apparmor;
pub mod cgroup;
pub mod disk_usage;
pub mod error;
pub mod image;
mod interfaces;
pub mod lease;
pub mod log;
pub mod mounts;
pub mod oci;
pub mod open_files;
pub mod session;
pub mod shim;
mod signal;
pub mod simulated;
pub mod stats;
#[cfg(test)]
mod testing;
pub mod types;

pub use disk_usage::DiskUsage;
pub use error::Error;
pub use image::{Pull, SharedBlob};
pub use oci::{cleanup, containers_of_image};
pub use session::{Duplex, Session, Size};
pub use stats::{NodeStats, Stats};
pub use types::{
    AppArmor, Container, ContainerConfig, ContainerState, Device, Event, Exec, Exit, Image, Mount,
    NODE_PODS_ACCESSIBLE, NamespaceMode, Resources, RunAs, Sandbox, SandboxConfig, Seccomp,
    SecurityContext, Version,
};

use async_trait::async_trait;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Capacity of the event channel. A subscriber that falls further behind has to list again.
pub const EVENT_CHANNEL_CAPACITY: usize = 4096;

/// Settings of a runtime.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of the node. Part of cgroup and state paths, so that several nodes can share a machine.
    pub node: String,
    /// Directory of images and container state, which survive a restart of the agent and of the
    /// machine.
    pub data_dir: PathBuf,
    /// Directory of state that a reboot clears: OCI runtime state, pinned namespaces.
    pub state_dir: PathBuf,
    /// Binary of the OCI runtime, by name or path.
    pub runtime: PathBuf,
    /// Command line of the shim; the container's directory is appended.
    pub shim: Vec<String>,
    /// Parent cgroup of all pods, for example `/trireme/node-1`.
    pub cgroup_parent: String,
    /// Size at which a container's log file is rotated.
    pub log_max_bytes: u64,
    /// Maximum number of log files per container, the current one included.
    pub log_max_files: usize,
}

impl Config {
    /// Default settings of a node with its data below `dir`. The shim is this binary.
    pub fn new(node: &str, dir: &std::path::Path) -> Self {
        let program = std::env::current_exe().unwrap_or_else(|_| "trireme".into());
        Self {
            node: node.to_owned(),
            data_dir: dir.join("runtime"),
            state_dir: PathBuf::from("/run/trireme").join(node),
            runtime: "runc".into(),
            shim: vec![program.to_string_lossy().into_owned(), "shim".into()],
            cgroup_parent: format!("/trireme/{node}"),
            log_max_bytes: 10 << 20,
            log_max_files: 5,
        }
    }

    /// Directory of the image store.
    pub fn images(&self) -> PathBuf {
        self.data_dir.join("images")
    }
}

/// A runtime implementation.
pub struct Driver {
    /// Value of `--runtime`.
    pub name: &'static str,
    /// Description in `--help`.
    pub about: &'static str,
    /// Opens the runtime and restores the containers of an earlier run.
    pub open: fn(Config) -> Result<Arc<dyn Runtime>>,
}

/// All drivers; the first one is the default.
pub const DRIVERS: &[Driver] = &[
    Driver { name: "oci", about: "containers by runc or another OCI runtime", open: oci::open },
    Driver { name: "simulated", about: "pods without containers", open: simulated::open },
];

/// Opens a driver by name.
pub fn open(driver: &str, config: Config) -> Result<Arc<dyn Runtime>> {
    match DRIVERS.iter().find(|row| row.name == driver) {
        Some(row) => (row.open)(config),
        None => {
            let names: Vec<_> = DRIVERS.iter().map(|row| row.name).collect();
            Err(Error::Invalid(format!("no runtime {driver:?}; there are {}", names.join(", "))))
        }
    }
}

/// Runs pod sandboxes and containers, and stores their images. The methods follow those of the CRI.
///
/// All calls are idempotent: stopping what is stopped and removing what is gone succeed.
#[async_trait]
pub trait Runtime: Send + Sync + 'static {
    /// Name and version of the underlying runtime.
    async fn version(&self) -> Result<Version>;

    /// Creates the namespaces and the cgroup that the containers of a pod share.
    async fn run_pod_sandbox(&self, config: SandboxConfig) -> Result<Sandbox>;
    /// Kills the containers of a sandbox and releases its namespaces.
    async fn stop_pod_sandbox(&self, id: &str) -> Result<()>;
    /// Stops a sandbox and deletes it with all its containers.
    async fn remove_pod_sandbox(&self, id: &str) -> Result<()>;
    /// Changes the resource limits of a pod's cgroup.
    async fn update_pod_sandbox(&self, id: &str, resources: &Resources) -> Result<()>;
    /// Lists all sandboxes, also those of earlier runs.
    async fn list_pod_sandboxes(&self) -> Result<Vec<Sandbox>>;

    /// Creates a container without starting it. Returns its id.
    async fn create_container(&self, sandbox: &str, config: ContainerConfig) -> Result<String>;
    async fn start_container(&self, id: &str) -> Result<()>;
    /// Sends `signal` (default: the container's stop signal, else SIGTERM), and SIGKILL when the
    /// grace period is over. Returns after the container has exited.
    async fn stop_container(&self, id: &str, signal: Option<&str>, grace: Duration) -> Result<()>;
    /// Deletes a stopped container with its files, except its log.
    async fn remove_container(&self, id: &str) -> Result<()>;
    /// Lists all containers, also those of earlier runs.
    async fn list_containers(&self) -> Result<Vec<Container>>;
    async fn inspect_container(&self, id: &str) -> Result<Container>;
    /// Changes the resource limits of a running container.
    async fn update_container(&self, id: &str, resources: &Resources) -> Result<()>;
    /// Resource usage of a container.
    async fn container_stats(&self, id: &str) -> Result<Stats>;
    /// Resource usage of the node and everything that runs on it.
    async fn stats(&self) -> Result<NodeStats>;
    /// Disk usage of a container's writable layer. Visits every file.
    async fn writable_layer_usage(&self, id: &str) -> Result<DiskUsage>;
    /// Disk usage of all images. Visits every file.
    async fn image_usage(&self) -> Result<DiskUsage>;
    /// Sets the current term of the node's lease. Containers that are bound to the lease end with
    /// it, even if the agent has died.
    async fn set_lease(&self, term: lease::Term) -> Result<()>;
    /// The term set last, possibly by an earlier process.
    fn lease(&self) -> Option<lease::Term>;
    /// Subscribes to container events.
    fn events(&self) -> broadcast::Receiver<Event>;

    /// Runs an additional process in a running container.
    async fn exec(&self, id: &str, exec: Exec) -> Result<Session>;
    /// Attaches to the streams of a running container's main process.
    async fn attach(&self, id: &str, exec: Exec) -> Result<Session>;
    /// Connects to a port in the sandbox's network namespace.
    async fn port_forward(&self, sandbox: &str, port: u16) -> Result<Box<dyn Duplex>>;

    /// Imports all images of an archive (OCI layout or docker-archive, plain or compressed).
    async fn import_image(&self, archive: &std::path::Path) -> Result<Vec<Image>>;
    /// Pulls an image. The registry is asked even if the image is present.
    async fn pull(&self, pull: Pull) -> Result<Image>;
    async fn list_images(&self) -> Result<Vec<Image>>;
    /// Finds a local image by reference or id.
    async fn resolve_image(&self, reference: &str) -> Result<Option<Image>>;
    /// Opens a blob for another node. Only images that were pulled from this repository are shared.
    async fn shared_blob(&self, repository: &str, digest: &str) -> Result<Option<SharedBlob>>;
    /// Removes one name of an image, and the image with its last name unless a container uses it.
    async fn remove_image(&self, reference: &str) -> Result<()>;
    /// Protects an image from garbage collection.
    async fn pin_image(&self, reference: &str) -> Result<()>;
    /// Deletes layers and blobs older than `age` that belong to no image: leftovers of interrupted
    /// pulls.
    async fn remove_orphans(&self, age: Duration) -> Result<()>;
}
