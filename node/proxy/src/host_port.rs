//! Host ports of pods (`hostPort`). The agent reports them; they use the same maps as node ports.

use crate::plan::{Action, Backend, Clients, Frontend, Group, Masquerade, Owner, Protocol, Rules};
use crate::sync::ChangeTracker;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// A port of the node that is forwarded to a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort {
    /// Address of the node; unspecified for all addresses.
    pub host_ip: Ipv4Addr,
    /// `TCP`, `UDP` or `SCTP`.
    pub protocol: String,
    pub host_port: u16,
    pub pod_ip: Ipv4Addr,
    pub container_port: u16,
}

/// All host ports of a node.
#[derive(Clone, Default)]
pub struct HostPorts {
    /// By pod uid.
    ports: Arc<Mutex<BTreeMap<Arc<str>, Vec<HostPort>>>>,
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
    for port in ports {
        let Some(protocol) = Protocol::parse(Some(&port.protocol)) else { continue };
        let name = format!("{}:{}", port.host_ip, port.host_port);
        let group = Group { port: name, protocol, local: true };
        let backend = Backend { address: port.pod_ip, port: port.container_port };
        let loopback = port.host_ip.is_unspecified().then_some(Ipv4Addr::LOCALHOST);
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
