//! Detects the address of this machine that others can reach.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;
use stdx::{HasFamily, IpFamily};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Addresses reserved for documentation (RFC 5737, RFC 3849), routed by the default routes.
const DOCUMENTATION_ADDRESSES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// Source address of packets to another machine, or of a default route without one; `None` without a route. Sends
/// nothing.
pub(crate) fn source_address(other: Option<IpAddr>) -> Option<IpAddr> {
    preferring(other.map_or(IpFamily::V4, HasFamily::family), other)
}

/// As [`source_address`], but of this family if the machine has a route of it.
pub(crate) fn preferring(family: IpFamily, other: Option<IpAddr>) -> Option<IpAddr> {
    let other = other.filter(|ip| !ip.is_loopback() && !ip.is_unspecified());
    let sources = other.into_iter().chain(DOCUMENTATION_ADDRESSES).filter_map(route_source);
    sources.min_by_key(|ip| ip.family() != family)
}

fn route_source(other: IpAddr) -> Option<IpAddr> {
    let any = if other.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = UdpSocket::bind(any).ok()?;
    socket.connect(SocketAddr::new(other, 9)).ok()?;
    let own = socket.local_addr().ok()?.ip();
    let needs_scope = matches!(own, IpAddr::V6(ip) if ip.is_unicast_link_local());
    (!own.is_loopback() && !own.is_unspecified() && !needs_scope).then(|| match own {
        IpAddr::V4(_) => own,
        IpAddr::V6(ip) => {
            let listing = std::fs::read_to_string("/proc/thread-self/net/if_inet6");
            stable_address(ip, &listing.unwrap_or_default()).into()
        }
    })
}

/// Replaces a temporary address (RFC 8981), which expires within days, by a stable one of its /64 if `if_inet6` has one.
fn stable_address(source: Ipv6Addr, if_inet6: &str) -> Ipv6Addr {
    use nix::libc::{IFA_F_DADFAILED, IFA_F_DEPRECATED, IFA_F_TEMPORARY, IFA_F_TENTATIVE};
    const UNSUITABLE: u32 = IFA_F_TEMPORARY | IFA_F_DADFAILED | IFA_F_DEPRECATED | IFA_F_TENTATIVE;
    let all = if_inet6.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        let ip = Ipv6Addr::from(u128::from_str_radix(fields.next()?, 16).ok()?);
        Some((ip, u32::from_str_radix(fields.nth(3)?, 16).ok()?))
    });
    let stable = all.filter(|(ip, flags)| {
        flags & UNSUITABLE == 0 && ip.segments()[..4] == source.segments()[..4]
    });
    stable.map(|(ip, _)| ip).min_by_key(|ip| (*ip != source, *ip)).unwrap_or(source)
}

/// Whether services of this machine can listen on an address.
pub(crate) fn is_own(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

/// Whether a TCP port accepts connections.
pub(super) async fn accepts_connections(address: SocketAddr) -> bool {
    let connecting = tokio::time::timeout(CONNECT_TIMEOUT, tokio::net::TcpStream::connect(address));
    matches!(connecting.await, Ok(Ok(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stable_address_of_the_same_network_replaces_a_temporary_one() {
        let listing = "fd010000000000000000000000000001 02 40 00 01 eth0
            fd010000000000000000000000000002 02 40 00 20 eth0
            fd010000000000000000000000000003 02 40 00 00 eth0
            fd010000000000000000000000000004 02 40 00 80 eth0
            fd020000000000000000000000000001 03 40 00 01 eth1";
        for (source, expected) in
            [("fd01::1", "fd01::3"), ("fd01::4", "fd01::4"), ("fd02::1", "fd02::1")]
        {
            assert_eq!(stable_address(source.parse().unwrap(), listing).to_string(), expected);
        }
    }

    #[test]
    fn the_detected_address_is_never_loopback() {
        assert!(source_address(None).is_none_or(|ip| !ip.is_loopback()));
        assert!(
            source_address(Some(Ipv4Addr::LOCALHOST.into())).is_none_or(|ip| !ip.is_loopback())
        );
    }
}
