//! A VXLAN tunnel to nodes behind a router that has no routes to pod addresses.
//!
//! The tunnel's interface has the first address of the node's pod range, which no pod gets, and a
//! hardware address derived from the node's address. So every node can compute the addresses of all
//! others, without any exchange.

use crate::{
    Config, Error,
    link::{Netlink, is_errno, set_sysctl_if_supported},
};
use ipnet::Ipv4Net;
use netlink_packet_route::{link::LinkAttribute, neighbour::NeighbourFlags};
use rtnetlink::LinkVxlan;
use std::net::{IpAddr, Ipv4Addr};

/// Name of the tunnel's interface.
pub(crate) const NAME: &str = "trireme-vxlan";
/// VXLAN network identifier.
const VXLAN_ID: u32 = 1;
/// UDP port, the same as flannel's. Firewalls between nodes have to allow it.
pub const PORT: u16 = 8472;
/// Bytes that the tunnel adds to each packet.
const VXLAN_OVERHEAD_BYTES: u32 = 50;

/// Creates or completes the tunnel's interface. Returns its index.
pub(crate) async fn open(netlink: &Netlink, config: &Config) -> Result<u32, Error> {
    let mac = LinkAttribute::Address(mac_address(config.node_ip).to_vec());
    let index = match netlink.find(NAME).await? {
        Some(link) if link.attributes.contains(&mac) => link.header.index,
        // None, or one for an earlier address of this node.
        _ => {
            netlink.remove(NAME).await?;
            add(netlink, config).await?
        }
    };
    // Loose reverse path filtering: packets from a node arrive through the tunnel, those to it
    // leave through the router.
    set_sysctl_if_supported(&format!("ipv4/conf/{NAME}/rp_filter"), "2")?;
    let tunnel_ip = IpAddr::V4(address(config.pod_cidr));
    // Not replaced: the kernel would announce that, and so cause the next sync.
    if let Err(error) = netlink.handle.address().add(index, tunnel_ip, 32).execute().await
        && !is_errno(&error, nix::libc::EEXIST)
    {
        return Err(Error::netlink(format!("set the address of {NAME}"))(error));
    }
    netlink.set_up(index).await?;
    Ok(index)
}

async fn add(netlink: &Netlink, config: &Config) -> Result<u32, Error> {
    let mut link = LinkVxlan::new(NAME, VXLAN_ID)
        .port(PORT)
        .local(config.node_ip)
        .learning(false)
        .address(mac_address(config.node_ip).to_vec());
    if let Some(mtu) = config.mtu {
        link = link.mtu(mtu.saturating_sub(VXLAN_OVERHEAD_BYTES));
    }
    let added = netlink.handle.link().add(link.build()).execute().await;
    added.map_err(Error::netlink(format!("add interface {NAME}")))?;
    netlink.index(NAME).await
}

/// Adds neighbour and forwarding entries for the node that has a pod range.
pub(crate) async fn connect(
    netlink: &Netlink,
    index: u32,
    range: Ipv4Net,
    node_ip: Ipv4Addr,
) -> Result<(), Error> {
    let mac = mac_address(node_ip);
    netlink.set_neighbour(index, address(range), mac).await?;
    let request = netlink.handle.neighbours().add_bridge(index, &mac);
    let request = request.destination(IpAddr::V4(node_ip)).flags(NeighbourFlags::Own);
    let added = request.replace().execute().await;
    added.map_err(Error::netlink(format!("set the forwarding entry for {node_ip} on {NAME}")))
}

/// Address of a node in the tunnel.
pub(crate) fn address(range: Ipv4Net) -> Ipv4Addr {
    range.network()
}

/// Hardware address of a node in the tunnel, locally administered.
fn mac_address(node_ip: Ipv4Addr) -> [u8; 6] {
    let [a, b, c, d] = node_ip.octets();
    [0x02, 0x74, a, b, c, d]
}
