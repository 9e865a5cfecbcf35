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

use super::{
    FRONTEND, GROUP, NF_INET_LOCAL_IN, NF_INET_LOCAL_OUT, NF_INET_PRE_ROUTING, NF_IP_PRI_NAT_DST,
    NF_IP_PRI_NAT_SRC, SCRATCH, Set, load_frontend,
};
use crate::Config;
use crate::nft::{Batch, Expressions};
use std::net::Ipv4Addr;

const CLIENT: [u8; 4] = Ipv4Addr::LOCALHOST.octets();

/// Adds the chains to the table.
pub(crate) fn add_chains(batch: &mut Batch, config: &Config) {
    let node = config.node_ip.octets();
    let request = Expressions::new().source(SCRATCH).equal(SCRATCH, &CLIENT);
    let request = load_frontend(request.direction(SCRATCH, false), false)
        .lookup(Set::ServiceGroups.name(), FRONTEND, GROUP)
        .constant(SCRATCH, &node)
        .set_source(SCRATCH);
    batch.base_chain("loopback-output", "filter", NF_INET_LOCAL_OUT, NF_IP_PRI_NAT_DST - 1);
    batch.rule("loopback-output", &request);
    for (chain, hook, priority, destination) in [
        ("loopback-prerouting", NF_INET_PRE_ROUTING, NF_IP_PRI_NAT_DST + 1, node),
        ("loopback-input", NF_INET_LOCAL_IN, NF_IP_PRI_NAT_SRC + 1, CLIENT),
    ] {
        let response = Expressions::new()
            .client(SCRATCH)
            .equal(SCRATCH, &CLIENT)
            .direction(SCRATCH, true)
            .translated_both_ways(SCRATCH)
            .constant(SCRATCH, &destination)
            .set_destination(SCRATCH);
        batch.base_chain(chain, "filter", hook, priority);
        batch.rule(chain, &response);
    }
}
