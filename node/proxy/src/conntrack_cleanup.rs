//! Deletion of tracked flows to endpoints that no longer exist.
//!
//! The kernel sends all packets of a tracked flow to the endpoint of its first one.
//!
//! * A UDP flow lasts as long as its client sends, so it has to be deleted.
//! * A TCP or SCTP connection that was established is kept: its endpoint may be terminating gracefully.
//! * An attempt to connect that got no reply is tracked for two minutes. It is deleted, because retransmissions, and
//!   later connections that happen to get the same source port, would fail although the Service has endpoints.

use crate::Error;
use crate::nft::{Flow, Flows, Netfilter};
use crate::plan::{Action, Backend, Frontend, Owner, Protocol, Rules};
use crate::table::{Changes, Key};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Current endpoints by frontend.
type Endpoints = BTreeMap<Frontend, BTreeSet<Backend>>;

/// Deletes the flows to changed Services that have no valid endpoint. Their next packets select a new one.
pub(crate) fn delete_stale_flows(
    netfilter: &mut Netfilter,
    rules: &BTreeMap<Owner, Rules>,
    changes: &Changes,
    is_new_table: bool,
) -> Result<(), Error> {
    if changes.is_empty() && !is_new_table {
        return Ok(());
    }
    let mut endpoints = endpoints_of(rules, changes);
    // Listing flows walks the kernel's whole table, and an added endpoint makes no connection stale.
    if changes.delete.is_empty() && !is_new_table {
        endpoints.retain(|frontend, _| frontend.protocol == Protocol::Udp);
    }
    let protocols: BTreeSet<Protocol> = endpoints.keys().map(|one| one.protocol).collect();
    for protocol in protocols {
        let which = if protocol == Protocol::Udp { Flows::All } else { Flows::Unreplied };
        for flow in netfilter.flows(protocol as u8, which)? {
            if is_stale(&flow, protocol, &endpoints) {
                netfilter.delete_flow(&flow)?;
            }
        }
    }
    Ok(())
}

/// Endpoints of the changed Services; none for a deleted frontend.
fn endpoints_of(rules: &BTreeMap<Owner, Rules>, changes: &Changes) -> Endpoints {
    let deleted = changes.delete.iter().filter_map(Key::as_frontend);
    let mut endpoints: Endpoints = deleted.map(|frontend| (frontend, BTreeSet::new())).collect();
    for rules in rules.values() {
        for ((_, frontend), action) in &rules.frontends {
            let backends = endpoints.entry(*frontend).or_default();
            if let Action::Balance(group, _) = action {
                backends.extend(rules.groups.get(group).into_iter().flatten());
            }
        }
    }
    endpoints
}

/// Whether a flow to one of the frontends has an endpoint that does not exist.
fn is_stale(flow: &Flow, protocol: Protocol, endpoints: &Endpoints) -> bool {
    let frontend = |address| Frontend { address, protocol, port: flow.destination.1 };
    let (address, port) = flow.reply_source;
    let backend = Backend { address, port };
    if let Some(backends) = endpoints.get(&frontend(flow.destination.0)) {
        return !backends.contains(&backend);
    }
    // A node port can have any address of the node. A flow that was not redirected may belong to
    // another server.
    let is_redirected = flow.destination != flow.reply_source;
    let backends = endpoints.get(&frontend(Ipv4Addr::UNSPECIFIED)).filter(|_| is_redirected);
    backends.is_some_and(|backends| !backends.contains(&backend))
}

#[cfg(test)]
mod tests;
