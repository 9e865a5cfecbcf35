//! The machine's Ethernet interfaces, and the choice of one for an address.

use crate::neighbour::Mac;
use ipnet::IpNet;
use netlink_sys::{AsyncSocket, AsyncSocketExt, TokioSocket};
use nix::libc::{ARPHRD_ETHER, RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR, RTMGRP_LINK};
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::{LinkAddr, SockaddrStorage};
use std::collections::{BTreeMap, BTreeSet};
use std::{io, net::IpAddr, time::Duration};

/// Time to collect changes of interfaces, which come in bursts.
const SETTLE_TIME: Duration = Duration::from_millis(50);

#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) name: String,
    /// Index and hardware address, as a packet socket binds to them.
    pub(crate) address: LinkAddr,
    pub(crate) mac: Mac,
    has_carrier: bool,
    /// The machine's own addresses, with their prefix lengths.
    pub(crate) subnets: Vec<IpNet>,
}

/// Interfaces and their addresses to announce, by index and hardware address.
pub(crate) type Distribution = BTreeMap<(usize, Mac), (Link, BTreeSet<IpAddr>)>;

impl Link {
    /// An own address of the same family.
    pub(crate) fn source_for(&self, other: IpAddr) -> Option<IpAddr> {
        self.subnets.iter().map(IpNet::addr).find(|own| own.is_ipv4() == other.is_ipv4())
    }

    pub(crate) fn has(&self, address: IpAddr) -> bool {
        self.subnets.iter().any(|subnet| subnet.addr() == address)
    }
}

/// Lists the interfaces that use ARP. Blocks while the kernel changes any interface.
pub(crate) fn list() -> io::Result<Vec<Link>> {
    let entries: Vec<_> = nix::ifaddrs::getifaddrs()?.collect();
    let mut links = BTreeMap::new();
    for entry in entries.iter().filter(|entry| !entry.flags.contains(InterfaceFlags::IFF_NOARP)) {
        if let Some(&address) = entry.address.as_ref().and_then(SockaddrStorage::as_link_addr)
            && let (ARPHRD_ETHER, Some(mac)) = (address.hatype(), address.addr())
        {
            let has_carrier = entry.flags.contains(InterfaceFlags::IFF_LOWER_UP);
            let name = entry.interface_name.clone();
            links.insert(
                name.clone(),
                Link { name, address, mac, has_carrier, subnets: Vec::new() },
            );
        }
    }
    for entry in &entries {
        // An IPv4 address may have a label such as `eth0:1`.
        if let Some(link) =
            entry.interface_name.split(':').next().and_then(|name| links.get_mut(name))
            && let (Some(own), Some(mask)) =
                (entry.address.and_then(ip), entry.netmask.and_then(ip))
        {
            link.subnets.extend(IpNet::with_netmask(own, mask).ok());
        }
    }
    Ok(links.into_values().collect())
}

fn ip(address: SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|address| address.ip().into());
    v4.or(address.as_sockaddr_in6().map(|address| address.ip().into()))
}

/// Gives each address to the interface with the narrowest subnet around it, or else to the one with `own_address`.
/// Leaves out interfaces without a carrier, so that the machine returns as a standby.
pub(crate) fn distribute(
    links: &[Link],
    addresses: &BTreeSet<IpAddr>,
    own_address: IpAddr,
) -> Distribution {
    let mut distribution = Distribution::new();
    for address in addresses {
        let fit = |link: &&Link| {
            let around = link.subnets.iter().filter(|subnet| subnet.contains(address));
            (around.map(IpNet::prefix_len).max(), link.has(own_address))
        };
        let best = links.iter().filter(|link| fit(link) != (None, false)).max_by_key(fit);
        if let Some(link) = best.filter(|link| link.has_carrier) {
            let entry = distribution.entry((link.address.ifindex(), link.mac));
            entry.or_insert_with(|| (link.clone(), BTreeSet::new())).1.insert(*address);
        }
    }
    distribution
}

/// Notifications of changed interfaces and addresses.
pub(crate) struct Changes(TokioSocket);

impl Changes {
    pub(crate) fn subscribe() -> io::Result<Self> {
        let mut socket = TokioSocket::new(netlink_sys::protocols::NETLINK_ROUTE)?;
        let groups = RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR;
        socket.socket_mut().bind(&netlink_sys::SocketAddr::new(0, groups.cast_unsigned()))?;
        Ok(Self(socket))
    }

    /// Waits for a change, or for the error that reports lost ones.
    pub(crate) async fn next(&self) {
        let _ = self.0.recv_from_full().await;
        tokio::time::sleep(SETTLE_TIME).await;
        while self.0.socket_ref().recv_from_full().is_ok() {}
    }
}
