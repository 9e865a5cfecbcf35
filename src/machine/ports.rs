//! Ports of masters and nodes.

use std::net::{IpAddr, SocketAddr};

/// Default port of the API server.
pub(crate) const API_PORT: u16 = 6443;
/// Default port for etcd clients.
pub(crate) const CLIENT_PORT: u16 = 2379;
/// Default port for other store members.
pub(crate) const PEER_PORT: u16 = 2380;
/// Default port of a node's agent.
pub(crate) const AGENT_PORT: u16 = 10250;

/// Ports of a master.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ports {
    pub api: u16,
    pub client: u16,
    pub peer: u16,
}

impl Default for Ports {
    fn default() -> Self {
        Self { api: API_PORT, client: CLIENT_PORT, peer: PEER_PORT }
    }
}

/// HTTPS URL of an address and a port.
pub(crate) fn url(address: impl Into<IpAddr>, port: u16) -> String {
    format!("https://{}", SocketAddr::new(address.into(), port))
}
