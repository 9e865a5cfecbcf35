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
#[cfg(test)]
mod contract;
pub mod cri;
pub mod disk_usage;
pub mod docker;
pub mod engine;
pub mod error;
pub mod image;
mod interfaces;
pub mod lease;
pub mod log;
pub mod mounts;
pub mod oci;
pub mod open_files;
pub mod private_engine;
pub mod session;
pub mod shim;
mod signal;
pub mod simulated;
pub mod spdy;
pub mod stats;
#[cfg(test)]
mod testing;
mod traits;
pub mod types;
pub mod user_namespace;

pub use disk_usage::DiskUsage;
pub use error::Error;
pub use image::{Pull, SharedBlob};
pub use oci::{cleanup, containers_of_image};
pub use session::{Duplex, Session, Size};
pub use stats::{NodeStats, Stats};
pub use traits::{Containers, Features, Handler, Images, Runtime};
pub use types::{
    AppArmor, Container, ContainerConfig, ContainerState, Device, Event, Exec, Exit, IdRange,
    Image, ImageMount, Mount, NODE_PODS_ACCESSIBLE, NamespaceMode, PortMapping, Resources, RunAs,
    Sandbox, SandboxConfig, Seccomp, SecurityContext, Version,
};

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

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
    /// Programs of RuntimeClass handlers with their arguments, besides those found on the PATH.
    pub handlers: BTreeMap<String, Vec<String>>,
    /// Socket of the engine; `None` for the driver's default.
    pub endpoint: Option<PathBuf>,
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
            handlers: BTreeMap::new(),
            endpoint: None,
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
    Driver { name: "cri", about: "containers by containerd or CRI-O", open: cri::open },
    Driver { name: "docker", about: "containers by Docker Engine", open: docker::open },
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
