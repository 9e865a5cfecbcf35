//! Connections from 127.0.0.1 to host ports.
//!
//! The kernel routes no packet with a loopback address over another interface. The CNI plugin
//! `portmap` lifts that with the sysctl `route_localnet`, which lets neighbours reach all services on
//! 127.0.0.1 whenever a filter rule is missing (CVE-2020-8558). Here the sysctl stays off, and the
//! node's address stands in for the client's while a packet is routed:
//!
//! ```text
//! request:  conntrack ─▶ source = node ─▶ DNAT ─▶ routing ─▶ masquerade ─▶ pod
//! response: reverse masquerade ─▶ destination = node ─▶ routing ─▶ reverse DNAT
//!           ─▶ destination = 127.0.0.1 ─▶ client
//! ```

use super::{FIRST, Layout, NF_IP_PRI_NAT_DST, NF_IP_PRI_NAT_SRC, Set};
use crate::table::Scope;
use nftables::{Batch, Expressions, Hook};
use std::net::{IpAddr, Ipv4Addr};

const CLIENT: [u8; 4] = Ipv4Addr::LOCALHOST.octets();

/// Adds the chains, if the table is for IPv4.
pub(crate) fn add_chains(batch: &mut Batch, layout: Layout<'_>) {
    let Some(IpAddr::V4(node)) = layout.config.node_ip.get(layout.family) else { return };
    let node = node.octets();
    let request = Expressions::new().source(layout.family, FIRST).equal(FIRST, &CLIENT);
    let (request, _) = layout.load_frontend(request.direction(FIRST, false), Scope::Address);
    let request =
        request.in_set(&Set::LoopbackPorts.name(), FIRST).constant(FIRST, &node).set_source(FIRST);
    batch.base_chain("loopback-output", "filter", Hook::Output, NF_IP_PRI_NAT_DST - 1);
    batch.rule("loopback-output", &request);
    for (chain, hook, priority, destination) in [
        ("loopback-prerouting", Hook::Prerouting, NF_IP_PRI_NAT_DST + 1, node),
        ("loopback-input", Hook::Input, NF_IP_PRI_NAT_SRC + 1, CLIENT),
    ] {
        let response = Expressions::new()
            .client(FIRST)
            .equal(FIRST, &CLIENT)
            .direction(FIRST, true)
            .translated_both_ways(FIRST)
            .constant(FIRST, &destination)
            .set_destination(FIRST);
        batch.base_chain(chain, "filter", hook, priority);
        batch.rule(chain, &response);
    }
}
