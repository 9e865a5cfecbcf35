//! Settings and states of sandboxes, containers and images, as the agent and a runtime exchange
//! them.

use crate::lease;
use crate::session::Size;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

/// Name and version of a runtime.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Version {
    /// For example `runc`.
    pub name: String,
    /// For example `1.1.5`.
    pub version: String,
}

/// Owner of a namespace that a container uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamespaceMode {
    /// Shared by the containers of the pod.
    #[default]
    Pod,
    /// The node's own.
    Node,
}

/// A range of user and group ids of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdRange {
    pub first: u32,
    pub length: u32,
}

/// A `hostPort` of a pod.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PortMapping {
    /// `TCP`, `UDP` or `SCTP`.
    pub protocol: String,
    /// Address of the node; `None` for all of both families.
    pub host_ip: Option<IpAddr>,
    pub host_port: u16,
    pub container_port: u16,
}

/// Settings of a pod sandbox.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SandboxConfig {
    /// Name of the pod.
    pub name: String,
    pub namespace: String,
    pub uid: String,
    /// Number of sandboxes that the pod had before.
    pub attempt: u32,
    /// Runtime handler of the pod's RuntimeClass; empty for the default runtime.
    #[serde(default)]
    pub handler: String,
    /// Host name of the pod; empty keeps the node's.
    pub hostname: String,
    pub network: NamespaceMode,
    /// Network namespace created and deleted by the caller. Without one, the runtime creates a
    /// namespace that has only a loopback interface.
    pub netns: Option<PathBuf>,
    /// Host ports for the CNI plugins of an engine.
    #[serde(default)]
    pub port_mappings: Vec<PortMapping>,
    /// Annotations of the pod for the CNI plugins of an engine.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
    pub ipc: NamespaceMode,
    /// Process namespace: `Node` for hostPID.
    pub pid: NamespaceMode,
    /// One process namespace for all containers of the pod (`shareProcessNamespace`).
    pub share_processes: bool,
    /// Kernel parameters of the pod's namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// The pod's cgroup below the node's, for example `burstable/pod<uid>`.
    pub cgroup: String,
    /// The node's ids that are the pod's users and groups from 0 on (`hostUsers: false`).
    #[serde(default)]
    pub user_namespace: Option<IdRange>,
    /// Whether a container of the pod is privileged.
    #[serde(default)]
    pub privileged: bool,
    /// Directory that contains the logs of the pod's containers.
    #[serde(default)]
    pub log_dir: PathBuf,
    /// Resource limits of the whole pod.
    pub resources: Resources,
    /// Metadata of the caller, returned by the lists.
    pub labels: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sandbox {
    pub id: String,
    pub config: SandboxConfig,
    /// Path of the network namespace; `None` for the node's own, or if the runtime has none.
    pub netns: Option<PathBuf>,
    /// Addresses of the pod, if the driver owns the network.
    #[serde(default)]
    pub ips: Vec<IpAddr>,
    /// Whether its namespaces exist. A reboot deletes them.
    pub ready: bool,
    /// Creation time in nanoseconds since 1970.
    pub created_at: i64,
}

/// A bind mount or tmpfs of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// Path on the node; `None` for a tmpfs.
    pub source: Option<PathBuf>,
    pub target: PathBuf,
    pub read_only: bool,
    /// Mount propagation: `None`, `HostToContainer` or `Bidirectional`. Empty is `None`.
    pub propagation: String,
    /// Further mount options, such as `size=64m`.
    pub options: Vec<String>,
    /// Files of a local image, in place of `source`.
    #[serde(default)]
    pub image: Option<ImageMount>,
}

/// The source of an image volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageMount {
    /// Id of the image.
    pub id: String,
    /// Directory in the image; empty for all of it.
    pub sub_path: String,
}

impl Mount {
    /// Option that makes the mounts below the source read-only too.
    pub const RECURSIVE_READ_ONLY: &str = "rro";
}

/// A device node of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// Path on the node.
    pub source: PathBuf,
    pub target: PathBuf,
    /// Access rights: a subset of `rwm`.
    pub permissions: String,
}

/// Resource limits. Zero and `None` mean unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    /// CPU weight on the scale of cgroup v1 (`cpu.shares`).
    pub cpu_shares: u64,
    /// CPU time per period in microseconds.
    pub cpu_quota: i64,
    /// Length of the CPU period in microseconds.
    pub cpu_period: u64,
    pub memory_bytes: i64,
    /// Maximum number of processes.
    pub pids: i64,
    /// Adjustment of the kernel's OOM score.
    pub oom_score_adj: Option<i32>,
    /// CPUs that may be used, as a list such as `0-3,8`.
    pub cpuset: String,
    /// Limits in bytes by page size, which is written as in the names of cgroup files: `2MB`.
    #[serde(default)]
    pub huge_pages: BTreeMap<String, u64>,
}

/// User and groups of a container's process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunAs {
    /// User id; `None` takes the image's user.
    pub uid: Option<u32>,
    /// Group id; `None` takes the primary group of the user, else 0.
    pub gid: Option<u32>,
    /// Supplementary groups.
    pub groups: Vec<u32>,
    /// Refuse to start as user 0 (`runAsNonRoot`).
    pub non_root: bool,
    /// Only the groups listed here, not those of the user in the image's `/etc/group`
    /// (`supplementalGroupsPolicy: Strict`).
    #[serde(default)]
    pub strict_groups: bool,
}

/// Seccomp profile of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Seccomp {
    /// No filter.
    #[default]
    Unconfined,
    /// The default profile of the runtime.
    RuntimeDefault,
    /// A custom profile in the OCI format.
    Profile(serde_json::Value),
}

/// AppArmor profile of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AppArmor {
    #[default]
    Unconfined,
    /// The default profile of the runtime.
    RuntimeDefault,
    /// Name of a profile that is loaded on the node.
    Localhost(String),
}

/// Security settings of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecurityContext {
    pub run_as: RunAs,
    /// All capabilities and devices, no filters.
    pub privileged: bool,
    /// Read-only root file system.
    pub read_only_root: bool,
    /// Prevents `execve` from gaining privileges (`allowPrivilegeEscalation: false`).
    pub no_new_privileges: bool,
    /// Capabilities added to the default set, without `CAP_`; `ALL` for all.
    pub add_capabilities: Vec<String>,
    /// Capabilities removed from the default set.
    pub drop_capabilities: Vec<String>,
    /// Show all of `/proc` (`procMount: Unmasked`).
    pub unmasked_proc: bool,
    #[serde(default)]
    pub seccomp: Seccomp,
    #[serde(default)]
    pub apparmor: AppArmor,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ContainerConfig {
    /// Name of the container in its pod.
    pub name: String,
    /// Number of earlier containers of this name in the pod.
    pub attempt: u32,
    /// Reference or id of a local image.
    pub image: String,
    /// Id of the image that the caller has checked. Takes precedence over `image`, which a pull may
    /// have given to another image since.
    #[serde(default)]
    pub image_id: Option<String>,
    /// Replaces the image's entrypoint unless empty.
    pub command: Vec<String>,
    /// Replaces the image's arguments unless empty, or if `command` is set.
    pub args: Vec<String>,
    /// Working directory; empty takes the image's.
    pub working_dir: String,
    /// Environment variables on top of the image's, in order.
    pub env: Vec<(String, String)>,
    pub mounts: Vec<Mount>,
    pub devices: Vec<Device>,
    /// Devices of the Container Device Interface: `vendor/class=name`.
    #[serde(default)]
    pub cdi_devices: Vec<String>,
    /// Annotations for the OCI runtime, from device plugins.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
    /// Id of the container whose process namespace this one joins (`targetContainerName`).
    #[serde(default)]
    pub pid_target: Option<String>,
    pub resources: Resources,
    pub security: SecurityContext,
    /// Whether the process gets a terminal.
    pub tty: bool,
    /// Whether standard input stays open for attached clients.
    pub stdin: bool,
    /// Whether standard input closes after the first attach.
    pub stdin_once: bool,
    /// Path of the log file; `None` discards the output.
    pub log_path: Option<PathBuf>,
    /// Stop signal; empty takes the image's, else `SIGTERM`.
    pub stop_signal: String,
    /// Stops the container when the node loses its lease; `None` lets it run.
    #[serde(default)]
    pub lease: Option<lease::Bound>,
    /// Metadata of the caller, returned by the lists.
    pub labels: BTreeMap<String, String>,
}

/// Life cycle of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContainerState {
    /// Created and not started.
    Created,
    Running,
    Exited(Exit),
    /// The container is dead, but its exit status was lost with its shim.
    Unknown,
}

impl ContainerState {
    /// Name of the state for error messages.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Running => "running",
            Self::Exited(_) => "exited",
            Self::Unknown => "lost",
        }
    }
}

/// Exit status of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// Exit code; 128 plus the signal number for a killed process.
    pub code: i32,
    /// The signal that killed the process.
    pub signal: Option<i32>,
    /// Whether the kernel killed a process of the container for lack of memory.
    pub oom_killed: bool,
    /// Whether the container was stopped because the node had lost its lease.
    #[serde(default)]
    pub lease_lost: bool,
    /// Time of the exit in nanoseconds since 1970.
    pub finished_at: i64,
    /// Reason why the process could not be started; empty otherwise.
    pub message: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Container {
    pub id: String,
    /// Id of its sandbox.
    pub sandbox: String,
    pub config: ContainerConfig,
    /// Full reference of the image.
    pub image: String,
    /// `imageID` of the image, for the pod's status.
    pub image_id: String,
    pub state: ContainerState,
    /// Process id of the main process while it runs.
    pub pid: Option<i32>,
    /// Creation time in nanoseconds since 1970.
    pub created_at: i64,
    /// Start time in nanoseconds since 1970; 0 if not started.
    pub started_at: i64,
    /// Effective user id, group id and supplementary groups.
    pub user: (u32, u32, Vec<u32>),
}

impl Container {
    /// Ids of the images of its root file system and of its volumes.
    pub(crate) fn image_ids(&self) -> impl Iterator<Item = &String> {
        let volumes = self.config.mounts.iter().filter_map(|mount| mount.image.as_ref());
        volumes.map(|image| &image.id).chain([&self.image_id])
    }

    /// Whether an image is its root file system or one of its volumes.
    pub fn uses(&self, image: &Image) -> bool {
        self.image_ids().any(|id| image.is(id))
    }
}

/// A change in the life cycle of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The main process was started.
    Started {
        /// Id of the container.
        id: String,
        /// Id of its sandbox.
        sandbox: String,
    },
    /// The main process has exited.
    Exited {
        /// Id of the container.
        id: String,
        /// Id of its sandbox.
        sandbox: String,
        exit: Exit,
    },
}

/// Parameters of an exec or attach.
#[derive(Clone, Debug, Default)]
pub struct Exec {
    /// The command; empty for an attach.
    pub command: Vec<String>,
    /// Whether to open standard input.
    pub stdin: bool,
    /// Whether to open standard output.
    pub stdout: bool,
    /// Whether to open standard error.
    pub stderr: bool,
    /// Whether the process gets a terminal.
    pub tty: bool,
    /// Initial size of the terminal.
    pub size: Option<Size>,
    /// Time after which the caller drops the session of a probe or hook. The CRI kills a process only if it is told
    /// beforehand.
    pub timeout: Option<std::time::Duration>,
    /// Additional environment variables.
    pub env: Vec<(String, String)>,
}

/// A local image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// Digest of the configuration (the image id).
    pub id: String,
    /// Digest of the manifest.
    pub digest: String,
    /// References by tag, such as `docker.io/library/busybox:1`.
    pub tags: Vec<String>,
    /// Size of the layers in bytes, as stored by registries.
    pub size: u64,
    /// Default user, `user[:group]`, as written in the image.
    pub user: String,
    /// References by digest under which it was pulled, such as
    /// `docker.io/library/busybox@sha256:…`.
    #[serde(default)]
    pub digests: Vec<String>,
    /// Whether garbage collection keeps it.
    #[serde(default)]
    pub pinned: bool,
    /// Whether it was imported from an archive. Every pod of the node may use such an image.
    #[serde(default)]
    pub imported: bool,
    /// Access keys by repository: identities (Secrets, credentials, service accounts) with which
    /// the image was pulled from there.
    #[serde(default)]
    pub access: BTreeMap<String, BTreeSet<String>>,
}

/// Access key of images that every pod of the node may use, like `nodePodsAccessible` in the
/// kubelet's pull records.
pub const NODE_PODS_ACCESSIBLE: &str = "anybody";

impl Image {
    /// Whether a pod with these access keys may use the image under a repository's name without
    /// asking the registry.
    pub fn allows(&self, repository: &str, keys: &[String]) -> bool {
        let fits = |known: &String| known == NODE_PODS_ACCESSIBLE || keys.contains(known);
        // Every pulled image has a reference by digest.
        self.imported
            || self.digests.is_empty()
            || self.access.get(repository).is_some_and(|known| known.iter().any(fits))
    }

    /// `imageID` in a pod's status: the reference by digest, else the id.
    pub fn status_id(&self) -> &str {
        self.digests.first().unwrap_or(&self.id)
    }

    /// Whether `image_id`, as recorded by a container, denotes this image.
    pub fn is(&self, image_id: &str) -> bool {
        self.id == image_id || self.digests.iter().any(|name| name == image_id)
    }
}
