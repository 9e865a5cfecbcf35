//! Host ports of pods (`hostPort`) and their addresses, as the agent reports them.

use crate::plan::{Action, Backend, Clients, Frontend, Group, Masquerade, Owner, Protocol, Rules};
use crate::sync::ChangeTracker;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// A port of the node that is forwarded to a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort {
    /// Address of the node in the family of `pod_ip`; unspecified for all addresses.
    pub host_ip: IpAddr,
    /// `TCP`, `UDP` or `SCTP`.
    pub protocol: String,
    pub host_port: u16,
    pub pod_ip: IpAddr,
    pub container_port: u16,
}

/// All host ports of a node.
#[derive(Clone, Default)]
pub struct HostPorts {
    /// By pod uid.
    ports: Arc<Mutex<BTreeMap<Arc<str>, Vec<HostPort>>>>,
    /// By pod uid.
    addresses: Arc<Mutex<BTreeMap<String, Vec<IpAddr>>>>,
    pub(crate) changes: Arc<ChangeTracker>,
}

impl HostPorts {
    /// Replaces the ports of a pod; an empty list removes them.
    pub fn set(&self, uid: &str, ports: Vec<HostPort>) {
        let uid: Arc<str> = uid.into();
        let changed = {
            let mut all = self.ports.lock();
            let before = if ports.is_empty() {
                all.remove(&uid)
            } else {
                all.insert(uid.clone(), ports.clone())
            };
            before.unwrap_or_default() != ports
        };
        if changed {
            self.changes.add(Owner::Pod(uid));
        }
    }

    /// Replaces the addresses of a pod that is not on the node's own network. All flows of an address
    /// that it loses are deleted, so that they don't reach the next pod with that address.
    pub fn set_addresses(&self, uid: &str, addresses: &[IpAddr]) {
        let mut all = self.addresses.lock();
        let before = all.remove(uid).unwrap_or_default();
        if !addresses.is_empty() {
            all.insert(uid.to_owned(), addresses.to_vec());
        }
        if before != addresses {
            let is_free = |address: &IpAddr| !all.values().any(|used| used.contains(address));
            self.changes.released.lock().extend(before.into_iter().filter(is_free));
            self.changes.add(Owner::Pod(uid.into()));
        }
    }

    pub(crate) fn addresses(&self, uid: &str) -> Vec<IpAddr> {
        self.addresses.lock().get(uid).cloned().unwrap_or_default()
    }

    /// Declares that the ports of all pods are set. Until then, those of an earlier process stay.
    pub fn complete(&self) {
        self.changes.pods_complete.notify_one();
    }

    /// Rules of a pod's host ports.
    pub(crate) fn rules(&self, uid: &str) -> Rules {
        rules(self.ports.lock().get(uid).map(Vec::as_slice).unwrap_or_default())
    }
}

/// Rules of these host ports. Responses pass this node anyway, so only clients on loopback are
/// masqueraded.
fn rules(ports: &[HostPort]) -> Rules {
    let mut rules = Rules::default();
    // The kernel routes no packets between ::1 and a pod.
    let is_possible = |port: &&HostPort| match port.host_ip {
        IpAddr::V4(_) => port.pod_ip.is_ipv4(),
        IpAddr::V6(ip) => port.pod_ip.is_ipv6() && !ip.is_loopback(),
    };
    for port in ports.iter().filter(is_possible) {
        let Some(protocol) = Protocol::parse(Some(&port.protocol)) else { continue };
        let name = format!("{}:{}", port.host_ip, port.host_port);
        let group = Group { port: name, protocol, local: true };
        let backend = Backend { address: port.pod_ip, port: port.container_port };
        let loopback =
            (port.host_ip == Ipv4Addr::UNSPECIFIED).then_some(IpAddr::V4(Ipv4Addr::LOCALHOST));
        for address in loopback.into_iter().chain([port.host_ip]) {
            let frontend = Frontend { address, protocol, port: port.host_port };
            let masquerade =
                if address.is_loopback() { Masquerade::Always } else { Masquerade::Never };
            let action = Action::Balance(group.clone(), masquerade);
            rules.frontends.insert((Clients::All, frontend), action);
        }
        rules.groups.insert(group, BTreeSet::from([backend]));
        rules.local_endpoints.insert(port.pod_ip);
    }
    rules
}
