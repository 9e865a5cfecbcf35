//! Configuration of the service proxy.

use crate::kernel_settings::Conntrack;
use ipnet::IpNet;
use std::net::{IpAddr, SocketAddr};
use stdx::PerFamily;

/// Default name of the nftables tables. Nodes that share a network namespace need different names.
pub const TABLE: &str = "trireme-proxy";

/// Configuration of the service proxy.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of the Node object, which identifies local endpoints.
    pub node_name: String,
    pub node_ip: PerFamily<IpAddr>,
    /// Pod ranges of the cluster. Connections that enter or leave them are masqueraded. The proxy
    /// has a table for each of their families.
    pub cluster_cidr: PerFamily<IpNet>,
    /// Address ranges of Services besides those of ServiceCIDR objects. Packets to unassigned
    /// addresses are dropped.
    pub service_cidr: Option<PerFamily<IpNet>>,
    /// Name of the nftables tables.
    pub table: String,
    /// Bit of the packet mark that requests masquerading.
    pub masquerade_mark: u32,
    /// File that keeps the last rules for a start without an API server.
    pub state_file: Option<std::path::PathBuf>,
    /// Whether Services are handled. Host ports and masquerading don't depend on it.
    pub services: bool,
    /// Whether pods use the built-in network. Another one masquerades their connections itself.
    pub pod_network: bool,
    /// Ranges of the node's addresses that have node ports. A family without one uses all.
    pub node_port_addresses: Vec<IpNet>,
    /// Address of `/healthz` and `/livez`. An unspecified one stands for all families.
    pub healthz_address: Option<SocketAddr>,
    /// Address of `/metrics` and `/proxyMode`.
    pub metrics_address: Option<SocketAddr>,
    pub conntrack: Conntrack,
}

impl Config {
    /// Default configuration, without listeners and without changes of kernel settings.
    pub fn new(
        node_name: &str,
        node_ip: impl Into<PerFamily<IpAddr>>,
        cluster_cidr: impl Into<PerFamily<IpNet>>,
    ) -> Self {
        Self {
            node_name: node_name.to_owned(),
            node_ip: node_ip.into(),
            cluster_cidr: cluster_cidr.into(),
            service_cidr: None,
            table: TABLE.to_owned(),
            masquerade_mark: 1 << 14,
            state_file: None,
            services: true,
            pod_network: true,
            node_port_addresses: Vec::new(),
            healthz_address: None,
            metrics_address: None,
            conntrack: Conntrack::default(),
        }
    }

    /// Whether packets to the unassigned addresses of a Service range may be dropped. A range that
    /// overlaps the network of the node or of pods must not cut it off.
    pub(crate) fn may_close(&self, range: &IpNet) -> bool {
        let mut used = self.cluster_cidr.iter().chain(self.node_ip.iter().map(IpNet::from));
        self.services && !used.any(|used| range.contains(&used) || used.contains(range))
    }
}
