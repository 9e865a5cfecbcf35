//! Load balancers on the nodes' own addresses, where each port belongs to one Service or to the machines.

use super::assignment::{self, Assignment};
use super::nodes;
use k8s_openapi::api::core::v1::{Node, PortStatus, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use std::{net::IpAddr, ops::RangeInclusive, sync::Arc};
use stdx::HasFamily;

/// Nodes in the status of one Service, per family. Each address is a rule on every node.
const MAX_NODES: usize = 32;
/// Ports of the machines: ssh, DHCP, store, API server, tunnel, components, node ports.
const RESERVED: [RangeInclusive<i32>; 8] = [
    22..=22,
    68..=68,
    546..=546,
    2379..=2381,
    6443..=6443,
    8472..=8472,
    10248..=10259,
    30000..=32767,
];
const PORT_ERROR: &str = "trireme.dev/PortUnavailable";

/// Addresses of the nodes that can serve. If none can, others stand in, so that the Service keeps its ports.
pub(super) fn addresses(
    service: &Service,
    all: &[Arc<Node>],
    slices: &[Arc<EndpointSlice>],
) -> Vec<IpAddr> {
    let mut addresses = Vec::new();
    for family in assignment::families(service) {
        let local = nodes::with_endpoints(slices, family);
        let rank = |node: &Arc<Node>| {
            (!nodes::is_local(service) || local.contains(nodes::name(node)), nodes::is_ready(node))
        };
        let best = all.iter().map(rank).max();
        let mut chosen: Vec<_> = all.iter().filter(|node| Some(rank(node)) == best).collect();
        // A new node displaces no published one.
        chosen.sort_by_key(|node| node.metadata.creation_timestamp.clone());
        for address in chosen.into_iter().take(MAX_NODES).flat_map(|node| nodes::addresses(node)) {
            if address.family() == family && !addresses.contains(&address) {
                addresses.push(address);
            }
        }
    }
    addresses
}

/// Status of each port, and the reason for the first refused one. `reserved` has further ports of the machines, or
/// the reason why they are unknown, in which case no new port is granted.
pub(super) fn ports(
    service: &Service,
    others: &[Arc<Service>],
    reserved: &Result<Vec<RangeInclusive<i32>>, String>,
) -> (Vec<PortStatus>, Option<String>) {
    let refusal = |port: &PortStatus| {
        let name = format!("port {}/{} of the nodes", port.port, port.protocol);
        if RESERVED.iter().chain(reserved.iter().flatten()).any(|range| range.contains(&port.port))
        {
            return Some(format!("{name} is reserved: use another port, or an address pool"));
        }
        if has_port(service, port) {
            return None;
        }
        match others.iter().find(|other| has_port(other, port) || has_node_port(other, port.port)) {
            Some(other) => Some(format!(
                "{name} is used by Service {}: use another port, or an address pool",
                assignment::key(other)
            )),
            None => reserved.as_ref().err().cloned(),
        }
    };
    let (mut statuses, mut first_refusal) = (Vec::new(), None);
    for port in service.spec.iter().flat_map(|spec| spec.ports.iter().flatten()) {
        let protocol = port.protocol.clone().unwrap_or_else(|| "TCP".into());
        let mut status = PortStatus { port: port.port, protocol, error: None };
        if let Some(reason) = refusal(&status) {
            status.error = Some(PORT_ERROR.into());
            first_refusal.get_or_insert(reason);
        }
        statuses.push(status);
    }
    (statuses, first_refusal)
}

fn has_port(service: &Service, port: &PortStatus) -> bool {
    matches!(Assignment::of(service), Some(Assignment::Nodes(_, ports)) if ports.contains(port))
}

fn has_node_port(service: &Service, port: i32) -> bool {
    service.spec.as_ref().is_some_and(|spec| {
        spec.health_check_node_port == Some(port)
            || spec.ports.iter().flatten().any(|one| one.node_port == Some(port))
    })
}
