//! Configuration, requests and results of the pod network.

use crate::Error;
use ipnet::Ipv4Net;
use std::{net::Ipv4Addr, path::PathBuf};

/// Configuration of the pod network of one node.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Config {
    /// Name of the Node object.
    pub node_name: String,
    /// Address of the node: source of its traffic to its pods.
    pub node_ip: Ipv4Addr,
    /// The node's pod range: `spec.podCIDR` of its Node object.
    #[serde(with = "cidr")]
    pub pod_cidr: Ipv4Net,
    /// Pod range of the whole cluster.
    #[serde(with = "cidr")]
    pub cluster_cidr: Ipv4Net,
    /// Address range of Services. It gets a route, so that processes of this host can connect to
    /// Services without a default route; the service proxy then redirects the connections.
    #[serde(skip)]
    pub service_cidr: Option<Ipv4Net>,
    /// Directory of the address file; created if missing.
    pub state_dir: PathBuf,
    /// MTU of pod interfaces; `None` takes that of the interface with `node_ip`.
    pub mtu: Option<u32>,
}

/// A range as text.
mod cidr {
    use ipnet::Ipv4Net;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(range: &Ipv4Net, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(range)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Ipv4Net, D::Error> {
        String::deserialize(from)?.parse().map_err(serde::de::Error::custom)
    }
}

impl Config {
    /// Rejects ranges that cannot work.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.pod_cidr.prefix_len() > 30 {
            return Err(Error::Config(format!(
                "pod range {} has no room for pods: use /30 or larger",
                self.pod_cidr
            )));
        }
        if self.pod_cidr.contains(&self.node_ip) {
            return Err(Error::Config(format!(
                "pod range {} contains the node's own address {}",
                self.pod_cidr, self.node_ip
            )));
        }
        Ok(())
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
    pub ip: Ipv4Addr,
    /// Name of the pod's interface on the host.
    pub host_interface: String,
    /// MTU of the pod's interface, if it was set.
    pub mtu: Option<u32>,
}

/// Another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Name of the Node object.
    pub node_name: String,
    pub node_ip: Ipv4Addr,
    pub pod_cidrs: Vec<Ipv4Net>,
}
