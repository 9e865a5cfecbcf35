//! Configuration, requests and results of the pod network.

use crate::Error;
use ipnet::IpNet;
use std::{net::IpAddr, path::PathBuf};
use stdx::{HasFamily, PerFamily};

/// Path of packets to the pods of other nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Routing {
    /// Direct routes within a subnet, else the tunnel.
    #[default]
    Auto,
    /// The tunnel to all nodes.
    Tunnel,
    /// No routes: the cloud or another program has them.
    Off,
}

/// Configuration of the pod network of one node.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Config {
    /// Name of the Node object.
    pub node_name: String,
    /// Addresses of the node: sources of its traffic to its pods.
    pub node_ip: PerFamily<IpAddr>,
    /// The node's pod ranges: `spec.podCIDRs` of its Node object.
    pub pod_cidr: PerFamily<IpNet>,
    /// Pod range of the whole cluster.
    pub cluster_cidr: PerFamily<IpNet>,
    /// Address range of Services. It gets a route, so that processes of this host can connect to
    /// Services without a default route; the service proxy then redirects the connections.
    #[serde(skip)]
    pub service_cidr: Option<PerFamily<IpNet>>,
    /// Directory of the address file; created if missing.
    pub state_dir: PathBuf,
    /// MTU of pod interfaces; `None` takes that of the interface with `node_ip`.
    pub mtu: Option<u32>,
    #[serde(skip)]
    pub routing: Routing,
    /// Whether [`crate::plugins`] connect new pods, and so own the route to `pod_cidr`.
    #[serde(skip)]
    pub uses_plugins: bool,
}

impl Config {
    /// Rejects ranges that cannot work.
    pub(crate) fn check(&self) -> Result<(), Error> {
        for range in self.pod_cidr.iter() {
            let longest = range.max_prefix_len() - 2;
            if range.prefix_len() > longest {
                return Err(Error::Config(format!(
                    "pod range {range} has no room for pods: use /{longest} or larger"
                )));
            }
            if let Some(ip) = self.node_ip.iter().find(|ip| range.contains(ip)) {
                return Err(Error::Config(format!(
                    "pod range {range} contains the node's own address {ip}"
                )));
            }
        }
        self.usable_ranges().map(drop)
    }

    /// Pod ranges of the families in which other nodes can reach this one, in the order of its addresses.
    pub(crate) fn usable_ranges(&self) -> Result<PerFamily<IpNet>, Error> {
        let ranges = self.node_ip.families().filter_map(|family| self.pod_cidr.get(family));
        PerFamily::first_of(ranges).ok_or_else(|| {
            let (range, ip) = (self.pod_cidr.primary(), self.node_ip);
            Error::Config(format!(
                "pod range {range} needs a node with an {} address, not {ip}: set --node-ip",
                range.family()
            ))
        })
    }
}

/// A pod to be connected.
#[derive(Clone, Debug)]
pub struct PodRequest {
    /// `metadata.uid`.
    pub uid: String,
    /// `namespace/name`, for logs and the address file.
    pub name: String,
    /// Path of the pod's network namespace (a bind mount, or `/proc/<pid>/ns/net`).
    pub netns: PathBuf,
}

/// Address and interface of a connected pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodAddress {
    /// The pod's address: `status.podIP`.
    pub ip: IpAddr,
    /// `status.podIPs`.
    pub ips: PerFamily<IpAddr>,
    /// Name of the pod's interface on the host.
    pub host_interface: String,
    /// MTU of the pod's interface, if it was set.
    pub mtu: Option<u32>,
}

/// Another node in one IP family. A dual-stack node is two peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Name of the Node object.
    pub node_name: String,
    pub node_ip: IpAddr,
    pub pod_cidrs: Vec<IpNet>,
    /// Whether the node has [`Routing::Tunnel`]. Both ends have to use the tunnel.
    pub needs_tunnel: bool,
}
