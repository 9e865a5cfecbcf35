//! The traits of a driver: containers, images, and the features that only some have. The methods follow those of
//! the CRI.
//!
//! All calls are idempotent: stopping what is stopped and removing what is gone succeed.

use crate::{
    Container, ContainerConfig, DiskUsage, Duplex, Error, Event, Exec, Image, NodeStats, Pull,
    Resources, Result, Sandbox, SandboxConfig, Session, SharedBlob, Stats, Version, lease,
};
use async_trait::async_trait;
use std::time::Duration;
use tokio::sync::broadcast;

/// Optional features of a driver. A driver refuses a sandbox or container that asks for one that it lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Features {
    /// Whether containers that are bound to the node's lease end with it, even if the agent has died.
    pub self_fencing: bool,
    /// Whether the driver creates and connects network namespaces, and reports [`Sandbox::ips`].
    pub owns_network: bool,
    /// Whether [`crate::Mount::image`] is supported.
    pub image_volumes: bool,
    /// Whether the cgroups of pods are slices, whose limits systemd sets.
    pub systemd_slices: bool,
    /// Whether [`crate::RunAs::strict_groups`] is supported.
    pub strict_groups: bool,
    /// Handlers for RuntimeClasses, as far as the driver knows them. The default one has an empty name.
    pub handlers: Vec<Handler>,
}

/// A row of a Node's `status.runtimeHandlers`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Handler {
    pub name: String,
    pub recursive_read_only_mounts: bool,
    pub user_namespaces: bool,
}

/// A driver.
#[async_trait]
pub trait Runtime: Containers + Images {
    /// Name and version of the underlying runtime.
    async fn version(&self) -> Result<Version>;
    /// Handlers and what depends on an engine's version are known once the engine has responded.
    fn features(&self) -> Features;
    /// Fails while containers can't be run. The error is the message of the Node's `Ready` condition.
    async fn check_ready(&self) -> Result<()> {
        Ok(())
    }
    /// Sets the CNI configuration of the Pod network, for a driver with [`Features::owns_network`].
    /// Null leaves the network to the configuration that the engine finds.
    fn set_network(&self, _plugin: serde_json::Value) {}
    /// Sets the current term of the node's lease. Needs [`Features::self_fencing`].
    async fn set_lease(&self, _term: lease::Term) -> Result<()> {
        Err(Error::Unsupported("this runtime has no self-fencing".into()))
    }
    /// The term set last, possibly by an earlier process.
    fn lease(&self) -> Option<lease::Term> {
        None
    }
}

/// Runs pod sandboxes and containers.
#[async_trait]
pub trait Containers: Send + Sync + 'static {
    /// Creates the [`SandboxConfig::netns`] of a pod with a user namespace, which has to own it. The caller deletes it
    /// together with [`crate::user_namespace::owner_of`].
    async fn create_owned_netns(
        &self,
        _netns: &std::path::Path,
        _ids: crate::IdRange,
    ) -> Result<()> {
        Err(Error::Unsupported("this runtime has no user namespaces".into()))
    }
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
    /// Whether a sandbox is known to be no longer ready. That of an engine ends with its pause process.
    fn has_sandbox_ended(&self, _id: &str) -> bool {
        false
    }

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
    /// Subscribes to container events.
    fn events(&self) -> broadcast::Receiver<Event>;

    /// Runs an additional process in a running container.
    async fn exec(&self, id: &str, exec: Exec) -> Result<Session>;
    /// Attaches to the streams of a running container's main process.
    async fn attach(&self, id: &str, exec: Exec) -> Result<Session>;
    /// Connects to a port in the sandbox's network namespace.
    async fn port_forward(&self, sandbox: &str, port: u16) -> Result<Box<dyn Duplex>>;
}

/// Stores images.
#[async_trait]
pub trait Images: Send + Sync + 'static {
    /// Disk usage of all images. Visits every file.
    async fn image_usage(&self) -> Result<DiskUsage>;
    /// A directory on the file system of images and writable layers, if the driver knows one.
    async fn image_dir(&self) -> Option<std::path::PathBuf> {
        None
    }
    /// Imports all images of an archive (OCI layout or docker-archive, plain or compressed).
    async fn import_image(&self, archive: &std::path::Path) -> Result<Vec<Image>>;
    /// Pulls an image. The registry is asked even if the image is present.
    async fn pull(&self, pull: Pull) -> Result<Image>;
    async fn list_images(&self) -> Result<Vec<Image>>;
    /// Finds a local image by reference or id.
    async fn resolve_image(&self, reference: &str) -> Result<Option<Image>>;
    /// Opens a blob for another node. Only images that were pulled from this repository are shared.
    async fn shared_blob(&self, _repository: &str, _digest: &str) -> Result<Option<SharedBlob>> {
        Ok(None)
    }
    /// Removes one name of an image, and the image with its last name unless a container uses it.
    async fn remove_image(&self, reference: &str) -> Result<()>;
    /// Protects an image from garbage collection.
    async fn pin_image(&self, reference: &str) -> Result<()>;
    /// Deletes layers and blobs older than the age that belong to no image: leftovers of interrupted
    /// pulls.
    async fn remove_orphans(&self, _age: Duration) -> Result<()> {
        Ok(())
    }
}
