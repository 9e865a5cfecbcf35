//! The service proxy of one node: nftables rules send connections to a Service's address to one of
//! its endpoints.
//!
//! [`run`] watches Services and EndpointSlices and keeps one nftables table up to date. The table
//! outlives the process: a restarted agent replaces it in one transaction, without affecting
//! connections. `layout` defines the table's sets and chains, `plan` the rules of a Service.
//!
//! All functions act on the network namespace of the calling thread. Only IPv4 is supported.

mod conntrack_cleanup;
mod dataplane;
mod error;
mod firewall;
mod host_port;
mod layout;
mod map_as_pairs;
mod nft;
mod plan;
mod saved_rules;
mod sync;
mod table;

pub use error::Error;
pub use host_port::{HostPort, HostPorts};
pub use sync::run;

use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// Default name of the nftables table. Nodes that share a network namespace need different names.
pub const TABLE: &str = "trireme-proxy";

/// Configuration of the service proxy.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of the Node object, which identifies local endpoints.
    pub node_name: String,
    pub node_ip: Ipv4Addr,
    /// Pod range of the cluster. Connections that enter or leave it are masqueraded.
    pub cluster_cidr: Ipv4Net,
    /// Address range of Services. Packets to unassigned addresses are dropped.
    pub service_cidr: Option<Ipv4Net>,
    /// Name of the nftables table.
    pub table: String,
    /// Bit of the packet mark that requests masquerading.
    pub masquerade_mark: u32,
    /// File that keeps the last rules for a start without an API server.
    pub state_file: Option<std::path::PathBuf>,
}

impl Config {
    /// Default configuration.
    pub fn new(node_name: &str, node_ip: Ipv4Addr, cluster_cidr: Ipv4Net) -> Self {
        Self {
            node_name: node_name.to_owned(),
            node_ip,
            cluster_cidr,
            service_cidr: None,
            table: TABLE.to_owned(),
            masquerade_mark: 1 << 14,
            state_file: None,
        }
    }
}

/// Checks whether this machine supports the service proxy, without changing anything. The error
/// says what is missing.
///
/// Creates and deletes all kinds of objects in one transaction, so that no packet is affected.
pub fn probe() -> Result<(), Error> {
    let name = format!("trireme-probe-{}", std::process::id());
    let config = Config {
        table: name,
        ..Config::new("probe", Ipv4Addr::LOCALHOST, Ipv4Net::new_assert(Ipv4Addr::LOCALHOST, 32))
    };
    let mut batch = nft::Batch::new(&config.table);
    layout::create_table(&mut batch, &config);
    let chain = layout::BalancingChain {
        node_port: false,
        clients: plan::Clients::All,
        masquerade: plan::Masquerade::External,
        affinity: Some(1),
        count: 2,
    };
    chain.create(&mut batch, &config);
    batch.delete_table();
    nft::Netfilter::open()?.commit(batch)
}

/// Deletes a proxy's table and its rules in the host's firewall. Succeeds if they do not exist.
/// Open connections are not affected.
pub fn cleanup(table: &str) -> Result<(), Error> {
    let mut batch = nft::Batch::new(table);
    batch.new_table();
    batch.delete_table();
    let mut netfilter = nft::Netfilter::open()?;
    netfilter.commit(batch)?;
    firewall::close(&mut netfilter)
}

#[cfg(test)]
mod tests;
