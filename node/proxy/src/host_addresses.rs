//! Addresses of the node's interfaces.

use crate::Error;
use ipnet::IpNet;
use nix::sys::socket::SockaddrStorage;
use std::net::IpAddr;

/// All addresses, each with the prefix length of its subnet.
pub(crate) fn list() -> Result<Vec<IpNet>, Error> {
    let interfaces = nix::ifaddrs::getifaddrs().map_err(|errno| Error::Netlink {
        action: "list the node's addresses".into(),
        source: errno.into(),
    })?;
    let ip = |address: SockaddrStorage| {
        let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|address| address.ip().into()))
    };
    Ok(interfaces
        .filter_map(|one| IpNet::with_netmask(ip(one.address?)?, ip(one.netmask?)?).ok())
        .collect())
}

/// Whether a range overlaps none of the node's subnets. False if they are unknown.
pub(crate) fn is_outside_subnets(range: &IpNet) -> bool {
    list().is_ok_and(|all| !all.iter().any(|own| own.contains(range) || range.contains(own)))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_range_can_overlap_a_subnet_without_containing_the_address_of_the_node() {
        for (range, expected) in
            [("127.9.0.0/16", false), ("126.0.0.0/7", false), ("0.1.0.0/16", true)]
        {
            assert_eq!(super::is_outside_subnets(&range.parse().unwrap()), expected, "{range}");
        }
    }
}
