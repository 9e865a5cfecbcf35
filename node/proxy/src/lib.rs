//! The service proxy of one node: nftables rules send connections to a Service's address to one of
//! its endpoints.
//!
//! [`run`] watches Services and EndpointSlices and updates an nftables table per IP family. A table
//! outlives the process: a restarted agent replaces it in one transaction, without affecting
//! connections. `layout` defines the table's sets and chains, `plan` the rules of a Service.
//!
//! All functions act on the network namespace of the calling thread.

mod config;
mod conntrack_cleanup;
mod dataplane;
mod error;
mod firewall;
mod health;
mod host_addresses;
mod host_port;
mod kernel_settings;
mod layout;
mod map_as_pairs;
mod metrics;
mod plan;
mod ranges_as_text;
mod saved_rules;
mod sync;
mod table;
mod update;

pub use config::{Config, TABLE};
pub use error::Error;
pub use host_port::{HostPort, HostPorts};
pub use kernel_settings::Conntrack;
pub use sync::run;

use ipnet::Ipv4Net;
use nftables::Netfilter;
use std::net::Ipv4Addr;

/// Checks whether this machine supports the service proxy, without changing anything. The error
/// says what is missing.
///
/// Creates and deletes all kinds of objects in one transaction, so that no packet is affected.
pub fn probe() -> Result<(), Error> {
    let name = format!("trireme-probe-{}", std::process::id());
    let config = Config {
        table: name,
        ..Config::new("probe", Ipv4Addr::LOCALHOST, Ipv4Net::new_assert(Ipv4Addr::LOCALHOST, 32))
    };
    let chain = layout::balancing::BalancingChain {
        scope: table::Scope::Address,
        masquerade: plan::Masquerade::External,
        count: 2,
    };
    for layout in layout::Layout::all(&config) {
        let mut batch = layout.batch();
        layout.create_table(&mut batch);
        chain.create(&mut batch, layout);
        batch.delete_table();
        Netfilter::open()?.commit(batch)?;
    }
    Ok(())
}

/// Deletes a proxy's tables and its rules in the host's firewall. Succeeds if they do not exist.
/// Open connections are not affected.
pub fn cleanup(table: &str) -> Result<(), Error> {
    let mut netfilter = Netfilter::open()?;
    for family in stdx::IpFamily::BOTH {
        dataplane::delete_table(&mut netfilter, family, table)?;
    }
    firewall::close(&mut netfilter)
}

#[cfg(test)]
mod tests;
