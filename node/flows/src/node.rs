//! The agent's knowledge of its node.

use flows_api::Direction;
use flows_api::report::PodName;
use std::net::IpAddr;
use std::path::PathBuf;

/// Source of names for addresses and processes. Its methods may block.
pub trait Node: Send + Sync + 'static {
    /// Pods with a running container.
    fn pods(&self) -> Vec<Pod>;
    /// UDP port of the tunnel between nodes, whose datagrams would repeat the traffic of Pods.
    fn tunnel_port(&self) -> u16;
    /// The nflog group of denied packets, whose prefix is `ingress`, `egress` or `egress-dnat`.
    fn denial_log(&self) -> Option<u16>;
    /// Names of the network policies that isolate the local Pod with an address.
    fn isolating_policies(&self, address: IpAddr, direction: Direction) -> Vec<String>;
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pod {
    pub name: PodName,
    /// `None` on the node's own network.
    pub netns: Option<PathBuf>,
    pub addresses: Vec<IpAddr>,
    pub containers: Vec<Container>,
    /// Name of the container, if no other one has run lately.
    pub sole_container: Option<String>,
}

/// A running container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Container {
    pub name: String,
    /// Id at the runtime, which is part of its cgroup's name.
    pub id: String,
    /// Main process.
    pub pid: i32,
}
