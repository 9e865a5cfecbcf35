//! `bind ADDRESS|INTERFACE... { except … }`: the addresses on which a server block listens.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use std::net::IpAddr;

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let mut all = addresses(directive)?;
    for option in &directive.body {
        if option.name != "except" {
            return Err(option.unknown("bind", "except"));
        }
        let except = addresses(option)?;
        all.retain(|address| !except.contains(address));
    }
    if all.is_empty() {
        return Err(directive.error("bind: no address is left"));
    }
    // In Go, both unspecified addresses stand for both families.
    block
        .bind
        .extend(all.into_iter().map(|address| (!address.is_unspecified()).then_some(address)));
    Ok(())
}

fn addresses(directive: &Directive) -> Result<Vec<IpAddr>, CorefileError> {
    directive.arg(0, "an address or an interface")?;
    let mut all = Vec::new();
    for text in &directive.args {
        let found = text.parse().map_or_else(|_| of_interface(text), |address| vec![address]);
        if found.is_empty() {
            return Err(directive.invalid("address or interface", text));
        }
        all.extend(found);
    }
    Ok(all)
}

fn of_interface(name: &str) -> Vec<IpAddr> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten();
    let addresses = all.filter(|one| one.interface_name == name).filter_map(|one| {
        let address = one.address?;
        let ipv6 =
            address.as_sockaddr_in6().map(|one| one.ip()).filter(|ip| !ip.is_unicast_link_local());
        address.as_sockaddr_in().map(|one| IpAddr::V4(one.ip())).or(ipv6.map(IpAddr::V6))
    });
    addresses.collect()
}
