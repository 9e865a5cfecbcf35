//! The agent of one node: what upstream calls the kubelet.
//!
//! It registers its Node, renews its heartbeat Lease, watches the Pods that are bound to it, and
//! makes the container runtime run exactly those. Definitions:
//!
//! * The *Pod manager* has the Pods of the node and admits new ones.
//! * Each Pod has a *worker*, a task that repeats a *sync* after every change.
//! * A sync follows a *plan*: the next steps, as a pure function of the Pod, of the *runtime Pod*
//!   (its sandboxes and containers at the runtime), and of the worker's state.
//!
//! The agent keeps no Pods on disk. After a restart it finds sandboxes and containers
//! in the runtime by their labels and takes them over without restarting anything, so killing it
//! affects no Pod.

mod config;
mod ctx;
mod device_plugins;
mod dra_drivers;
mod error;
mod events;
mod eviction;
mod images;
mod ip_allocator;
mod labels;
mod metrics;
mod node;
mod node_shutdown;
mod orphaned_pods;
mod pod;
mod pod_logs;
mod resource_config;
mod resource_list;
mod run;
mod server;
mod static_pods;
mod stats;
mod sysctls;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod threshold;
mod timestamps;
mod url_host;
mod volume;

pub use config::{Config, ImageConfig, NetworkConfig, Profile, ServerAccess};
pub use error::{Error, Result};
pub use images::credentials::of_node as node_credentials;
pub use node_shutdown::config::GracefulShutdown;
pub use pod::host_port::{HostPort, HostPorts};
pub use pod::network_policy::{NetworkPolicies, StartingPod};
pub use pod_logs::{LogConfig, remove_pod_logs};
pub use resource_config::{EvictionConfig, Reservation, ResourceConfig};
pub use run::{Links, run};
pub use sysctls::SysctlPattern;
pub use threshold::{Amount, Signal, Threshold};
pub use volume::kubelet_dir::unmount_exposed_volumes;
