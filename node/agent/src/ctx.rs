//! Components and settings that all parts of one agent share. Nothing is global: many agents run in
//! one process.

use crate::config::Config;
use crate::events::Events;
use crate::images::puller::ImagePuller;
use crate::ip_allocator::IpAllocator;
use crate::node::lease::NodeLease;
use crate::node::resources::NodeResources;
use crate::node_shutdown::state::NodeShutdown;
use crate::pod::downward_api::DownwardApiContext;
use crate::pod::host_port::HostPorts;
use crate::pod::network_policy::NetworkPolicies;
use crate::resource_list::ResourceList;
use crate::stats::NodeUsage;
use crate::volume::csi::drivers::Drivers;
use crate::volume::watched_objects::WatchedObjects;
use client::{Client, Informer};
use k8s_openapi::api::core::v1::Service;
use network::Network;
use runtime::Runtime;
use std::net::IpAddr;
use std::sync::Arc;
use stdx::Shutdown;

pub(crate) struct Ctx {
    pub(crate) config: Config,
    pub(crate) client: Client,
    pub(crate) runtime: Arc<dyn Runtime>,
    /// Read once, because that starts a process. Its name is the scheme of container ids in statuses.
    pub(crate) runtime_version: runtime::Version,
    /// Range of the Pods' addresses; `None` on a node that was never registered.
    pub(crate) pod_cidr: Option<stdx::PerFamily<ipnet::IpNet>>,
    /// The pod network. Without one, Pods get addresses from `ip_allocator` that nothing routes to.
    pub(crate) network: Option<Network>,
    pub(crate) cni: network::plugins::Plugins,
    pub(crate) host_ports: Option<Arc<dyn HostPorts>>,
    pub(crate) policies: Option<Arc<dyn NetworkPolicies>>,
    pub(crate) ip_allocator: IpAllocator,
    pub(crate) events: Events,
    /// Services, for the environment variables of containers.
    pub(crate) services: Informer<Service>,
    pub(crate) images: Arc<ImagePuller>,
    /// ConfigMaps and Secrets that Pods refer to.
    pub(crate) objects: Arc<WatchedObjects>,
    pub(crate) csi: Drivers,
    pub(crate) devices: devices::Server,
    pub(crate) lease: NodeLease,
    pub(crate) node_shutdown: NodeShutdown,
    /// Resource usage, for the metrics endpoints.
    pub(crate) usage: Arc<NodeUsage>,
    pub(crate) allocatable: ResourceList,
    pub(crate) resources: NodeResources,
    /// Lowest `oom_score_adj` that this process may set.
    pub(crate) min_oom_score_adj: i32,
    pub(crate) shutdown: Shutdown,
}

impl Ctx {
    /// Memory of the machine in bytes.
    pub(crate) fn memory_bytes(&self) -> i64 {
        i64::try_from(self.resources.machine.memory_bytes).unwrap_or(i64::MAX)
    }

    /// Values of the downward API for a Pod with these addresses.
    pub(crate) fn downward_api(&self, ips: &[IpAddr]) -> DownwardApiContext {
        DownwardApiContext {
            pod_ips: ips.iter().map(ToString::to_string).collect(),
            host_ips: self.config.node_ips().iter().map(|ip| ip.to_string()).collect(),
            node_name: self.config.name.clone(),
            allocatable: self.allocatable.clone(),
        }
    }
}
