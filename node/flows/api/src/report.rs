//! Response of an agent: the connections that pass its node, with the owners of their local ends.

use crate::traffic::{Denial, Protocol, Traffic};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// Original destination of a packet that was seen only after its translation.
pub const UNKNOWN_DESTINATION: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// Denied ones first, then the busiest.
    pub records: Vec<Record>,
    /// Causes of missing records. They name no Pod and no address.
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    pub key: Key,
    pub traffic: Traffic,
}

/// Everything that the connections of a record have in common.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Key {
    /// Addresses before the node's translation.
    pub original: Route,
    /// Addresses after the translation of Services and masquerading.
    pub translated: Route,
    /// Owner of the original source, if that is on the node.
    pub client: Option<Arc<Owner>>,
    /// Owner of the translated destination, if that is on the node.
    pub server: Option<Arc<Owner>>,
    pub outcome: Outcome,
}

/// Addresses of a connection without the source port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Route {
    pub protocol: Protocol,
    pub source: IpAddr,
    pub destination: SocketAddr,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Outcome {
    Answered,
    /// A handshake that was not completed, or datagrams without a reply.
    Unanswered,
    Denied(Denial),
}

/// Owner of a socket, as far as it is known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Owner {
    /// `None` for the host.
    pub pod: Option<PodName>,
    pub container: Option<String>,
    pub process: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PodName {
    pub namespace: String,
    pub name: String,
}
