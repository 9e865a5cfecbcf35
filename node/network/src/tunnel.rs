//! A VXLAN tunnel to nodes behind a router that has no routes to pod addresses.
//!
//! The tunnel's interface has the first address of the node's pod range, which no pod gets, and a
//! hardware address derived from the node's address. So every node can compute the addresses of all
//! others, without any exchange. Each IP family has a tunnel of its own.

use crate::{
    Config, Error, Routing,
    link::{self, Netlink, set_sysctl_if_supported},
    route::Route,
};
use ipnet::IpNet;
use netlink_packet_route::{link::LinkAttribute, neighbour::NeighbourFlags, route::RouteFlags};
use rtnetlink::LinkVxlan;
use std::net::IpAddr;
use stdx::{HasFamily, IpFamily};

/// VXLAN network identifier.
const VXLAN_ID: u32 = 1;
/// UDP port, the same as flannel's. Firewalls between nodes have to allow it.
pub const PORT: u16 = 8472;
/// Smallest MTU with which an interface has IPv6 (RFC 8200).
const MIN_IPV6_MTU: u32 = 1280;

/// Name of the tunnel's interface.
pub(crate) fn name(family: IpFamily) -> &'static str {
    match family {
        IpFamily::V4 => "trireme-vxlan",
        IpFamily::V6 => "trireme-vxlan6",
    }
}

/// MTU of the uplink, less the bytes that the tunnel adds to each packet.
fn mtu(config: &Config, family: IpFamily) -> Option<u32> {
    config.mtu.map(|uplink| match family {
        IpFamily::V4 => uplink.saturating_sub(50),
        IpFamily::V6 => uplink.saturating_sub(70).max(MIN_IPV6_MTU),
    })
}

/// MTU of new pods. Unless the tunnel is forced, they discover that of a path through it.
pub(crate) fn pod_mtu(config: &Config) -> Option<u32> {
    match config.routing {
        Routing::Tunnel => mtu(config, config.pod_cidr.families().max()?),
        Routing::Auto | Routing::Off => config.mtu,
    }
}

/// This node's end of a tunnel.
pub(crate) struct Tunnel {
    index: u32,
    address: IpAddr,
}

impl Tunnel {
    /// Creates or completes the interface for an address of this node and its pod range of that family.
    pub(crate) async fn open(
        netlink: &Netlink,
        config: &Config,
        node_ip: IpAddr,
        range: IpNet,
    ) -> Result<Self, Error> {
        let name = name(node_ip.family());
        let mac = LinkAttribute::Address(mac_address(node_ip).to_vec());
        let index = match netlink.find(name).await? {
            Some(link) if link.attributes.contains(&mac) => link.header.index,
            // None, or one for an earlier address of this node.
            _ => {
                netlink.remove(name).await?;
                add(netlink, config, node_ip).await?
            }
        };
        match node_ip.family() {
            // Loose reverse path filtering: packets from a node arrive through the tunnel, those to it
            // leave through the router.
            IpFamily::V4 => set_sysctl_if_supported(&format!("ipv4/conf/{name}/rp_filter"), "2")?,
            IpFamily::V6 => link::enable_ipv6(name)?,
        }
        netlink.set_up(index).await?;
        netlink.add_address(index, range.network()).await?;
        // Masquerading would take the address of an earlier pod range, to which no other node has a route.
        netlink.remove_other_addresses(index, range.network()).await?;
        Ok(Self { index, address: range.network() })
    }

    /// Sets neighbour entry, forwarding entry and route for the node that has a pod range.
    pub(crate) async fn connect(
        &self,
        netlink: &Netlink,
        to: IpNet,
        node_ip: IpAddr,
    ) -> Result<(), Error> {
        let mac @ [m0, m1, m2, m3, m4, m5] = mac_address(node_ip);
        let gateway = match to.family() {
            IpFamily::V4 => to.network(),
            // Link-local, because the kernel rejects a gateway that a direct route still covers.
            IpFamily::V6 => {
                IpAddr::from([0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, m0, m1, m2, m3, m4, m5])
            }
        };
        netlink.set_neighbour(self.index, gateway, mac).await?;
        let request = netlink.handle.neighbours().add_bridge(self.index, &mac);
        let added =
            request.destination(node_ip).flags(NeighbourFlags::Own).replace().execute().await;
        added
            .map_err(Error::netlink(format!("set the tunnel's forwarding entry for {node_ip}")))?;
        let route = Route {
            to,
            link: Some(self.index),
            gateway: Some(gateway),
            source: Some(self.address),
        };
        let mut route = route.message();
        route.header.flags.set(RouteFlags::Onlink, gateway.is_ipv4());
        netlink.set_route(&to.to_string(), route).await
    }
}

async fn add(netlink: &Netlink, config: &Config, node_ip: IpAddr) -> Result<u32, Error> {
    let name = name(node_ip.family());
    let link = LinkVxlan::new(name, VXLAN_ID)
        .port(PORT)
        .learning(false)
        .address(mac_address(node_ip).to_vec());
    let mut link = match node_ip {
        IpAddr::V4(ip) => link.local(ip),
        IpAddr::V6(ip) => link.local6(ip),
    };
    if let Some(mtu) = mtu(config, node_ip.family()) {
        link = link.mtu(mtu);
    }
    let added = netlink.handle.link().add(link.build()).execute().await;
    added.map_err(Error::netlink(format!("add interface {name}")))?;
    netlink.index(name).await
}

/// Hardware address of a node in the tunnel, locally administered.
fn mac_address(node_ip: IpAddr) -> [u8; 6] {
    let mut mac = [0x02, 0x74, 0, 0, 0, 0];
    match node_ip {
        IpAddr::V4(ip) => mac[2..].copy_from_slice(&ip.octets()),
        IpAddr::V6(ip) => mac[1..].copy_from_slice(&link::fnv1a(&ip.octets()).to_le_bytes()[..5]),
    }
    mac
}
