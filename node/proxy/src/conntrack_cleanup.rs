//! Deletion of tracked flows to endpoints that no longer exist.
//!
//! The kernel sends all packets of a tracked flow to the endpoint of its first one.
//!
//! * A UDP flow lasts as long as its client sends, so it has to be deleted.
//! * A TCP or SCTP connection that was established is kept: its endpoint may be terminating gracefully.
//! * An attempt to connect that got no reply is tracked for two minutes. It is deleted, because retransmissions, and
//!   later connections that happen to get the same source port, would fail although the Service has endpoints.
//! * A flow that began before its frontend existed has no endpoint, and is treated alike.
//! * When a pod of this node loses its address, all its flows are deleted.

use crate::plan::{self, Backend, Frontend, Protocol};
use crate::table::{Changes, Entry, Key, Scope, Table};
use crate::{Error, host_addresses, metrics};
use nftables::{Flow, Flows, Netfilter};
use std::collections::BTreeSet;
use std::net::IpAddr;
use stdx::{HasFamily, IpFamily};

/// Frontends that may have stale flows.
#[derive(Default)]
pub(crate) struct StaleFlows {
    frontends: BTreeSet<Frontend>,
}

impl StaleFlows {
    /// Notes the changes that can make a flow stale; listing flows walks the kernel's whole table.
    pub(crate) fn note(&mut self, table: &Table, changes: &Changes) {
        for (key, before) in changes {
            let Key::Frontend(_, frontend) = key else { continue };
            let after = table.get(*key).map(Entry::slots).unwrap_or_default();
            // Added endpoints take the slots after the existing ones.
            if before.as_ref().is_none_or(|before| !after.starts_with(before.slots())) {
                self.frontends.insert(*frontend);
            }
        }
    }

    /// Deletes the stale flows and those of released addresses. After an error, the next
    /// call checks the frontends again, but not the addresses, which may be in use by then.
    pub(crate) fn delete(
        &mut self,
        netfilter: &mut Netfilter,
        table: &Table,
        released: &BTreeSet<IpAddr>,
    ) -> Result<(), Error> {
        let has_node_ports = self.frontends.iter().any(|one| one.address.is_unspecified());
        let local = if has_node_ports { local_addresses()? } else { BTreeSet::new() };
        for family in IpFamily::BOTH {
            let frontends = || self.frontends.iter().filter(|one| one.address.family() == family);
            let needs_all = frontends().any(|one| one.protocol == Protocol::Udp)
                || released.iter().any(|ip| ip.family() == family);
            if !needs_all && frontends().next().is_none() {
                continue;
            }
            for flow in
                netfilter.flows(family, if needs_all { Flows::All } else { Flows::Unreplied })?
            {
                let is_orphan =
                    released.contains(&flow.source.0) || released.contains(&flow.reply_source.0);
                if is_orphan || self.is_stale(&flow, table, &local) {
                    netfilter.delete_flow(&flow)?;
                    metrics::record_deleted_flow(family);
                }
            }
        }
        self.frontends.clear();
        Ok(())
    }

    /// Whether a flow to one of the frontends goes to another place than a new one could.
    fn is_stale(&self, flow: &Flow, table: &Table, local: &BTreeSet<IpAddr>) -> bool {
        let protocols = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];
        let protocol = protocols.into_iter().find(|one| *one as u8 == flow.protocol);
        let Some(protocol) = protocol.filter(|one| *one == Protocol::Udp || !flow.has_reply) else {
            return false;
        };
        let (address, port) = flow.destination;
        let any = local.contains(&address).then(|| plan::unspecified(address.family()));
        let frontends =
            [address].into_iter().chain(any).map(|address| Frontend { address, protocol, port });
        if !frontends.clone().any(|one| self.frontends.contains(&one)) {
            return false;
        }
        let keys = frontends.flat_map(|one| Scope::ALL.map(|scope| Key::Frontend(scope, one)));
        let mut entries = keys.filter_map(|key| table.get(key)).peekable();
        if entries.peek().is_none() {
            return flow.destination != flow.reply_source;
        }
        let (address, port) = flow.reply_source;
        !entries.any(|entry| entry.slots().contains(&Backend { address, port }))
    }
}

/// Addresses of the node, except loopback.
fn local_addresses() -> Result<BTreeSet<IpAddr>, Error> {
    let addresses = host_addresses::list()?.into_iter().map(|one| one.addr());
    Ok(addresses.filter(|address| !address.is_loopback()).collect())
}

#[cfg(test)]
mod tests;
