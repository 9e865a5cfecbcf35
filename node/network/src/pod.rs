//! The connection of one pod: a veth pair. The pod's end has the pod's addresses with prefix /32 and /128,
//! and a default route to a link-local gateway address that exists only on this link.
//!
//! Both ends have permanent neighbour entries instead of ARP, because proxy ARP fails silently on a
//! host without a default route.

use crate::{
    Config, Error,
    link::{self, Netlink},
    netns,
    route::Route,
    state::Lease,
    tunnel,
};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use netlink_packet_route::link::{InfoData, InfoKind, InfoVeth};
use netlink_packet_route::route::RouteProtocol;
use rtnetlink::{LinkMessageBuilder, LinkUnspec, LinkVeth};
use std::{
    collections::HashSet,
    fs::File,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    os::fd::AsRawFd,
    path::Path,
};
use stdx::{HasFamily, IpFamily, PerFamily};

/// Hardware address of the host's end of every veth pair.
const HOST_MAC: [u8; 6] = [0xee; 6];
/// Name of the interface in a pod.
pub(crate) const POD_INTERFACE: &str = "eth0";

/// Destination and gateway of the default route of pods.
pub(crate) fn default_route(family: IpFamily) -> (IpNet, IpAddr) {
    match family {
        IpFamily::V4 => (Ipv4Net::default().into(), Ipv4Addr::new(169, 254, 1, 1).into()),
        IpFamily::V6 => {
            (Ipv6Net::default().into(), Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1).into())
        }
    }
}

/// Hardware address of a pod: a locally administered one that ends like its IP address.
fn pod_mac(ips: PerFamily<IpAddr>) -> [u8; 6] {
    let [.., a, b, c, d] = match ips.primary() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
        IpAddr::V6(ip) => ip.octets(),
    };
    [0x0a, 0x58, a, b, c, d]
}

/// Creates or repairs a pod's connection.
pub(crate) async fn connect(config: &Config, lease: &Lease, path: &Path) -> Result<(), Error> {
    let netlink = Netlink::open()?;
    let exists = netlink.find(&lease.interface).await?.is_some();
    if exists && configure_pod_end(path, lease.ips).await.is_err() {
        // The other end is in another namespace: that of an earlier sandbox of the pod.
        netlink.remove(&lease.interface).await?;
    }
    if !exists || netlink.find(&lease.interface).await?.is_none() {
        create_veth(&netlink, config, lease, path).await?;
        configure_pod_end(path, lease.ips).await?;
    }
    configure_host_end(&netlink, config, lease).await
}

/// Adds the missing routes to pods. An error for one pod does not affect the others.
pub(crate) async fn restore_routes(
    netlink: &Netlink,
    config: &Config,
    leases: &[Lease],
) -> Result<(), Error> {
    let existing: HashSet<_> =
        netlink.own_routes().await?.iter().map(|one| Route::parse(one).to).collect();
    let mut result = Ok(());
    for lease in leases {
        if lease.ips.iter().all(|ip| existing.contains(&IpNet::from(ip))) {
            continue;
        }
        let restored = configure_host_end(netlink, config, lease).await;
        // A pod has no interface after a reboot, and while it is set up or torn down.
        let is_gone = matches!(restored, Err(Error::NoLink(_)))
            || netlink.find(&lease.interface).await?.is_none();
        if !is_gone {
            result = result.and(restored);
        }
    }
    result
}

async fn configure_host_end(
    netlink: &Netlink,
    config: &Config,
    lease: &Lease,
) -> Result<(), Error> {
    let index = netlink.index(&lease.interface).await?;
    // A pod must not become the host's router.
    link::set_sysctl_if_supported(&format!("ipv6/conf/{}/accept_ra", lease.interface), "0")?;
    netlink.set_up(index).await?;
    for ip in lease.ips.iter() {
        if ip.is_ipv6() {
            link::enable_ipv6(&lease.interface)?;
        }
        netlink.set_neighbour(index, ip, pod_mac(lease.ips)).await?;
        let route =
            Route { link: Some(index), source: config.node_ip.get(ip.family()), ..Route::to(ip) };
        netlink.set_route(&ip.to_string(), route.message()).await?;
    }
    Ok(())
}

/// Removes a pod's connection. Removing the host's end also removes the other end and the routes.
pub(crate) async fn disconnect(lease: &Lease) -> Result<(), Error> {
    Netlink::open()?.remove(&lease.interface).await
}

/// Creates the veth pair, with the other end in the pod's namespace.
async fn create_veth(
    netlink: &Netlink,
    config: &Config,
    lease: &Lease,
    path: &Path,
) -> Result<(), Error> {
    let namespace = File::open(path).map_err(Error::io("open network namespace", path))?;
    let mut pod_end = LinkMessageBuilder::<LinkUnspec>::new()
        .name(POD_INTERFACE.to_owned())
        .address(pod_mac(lease.ips).to_vec())
        .setns_by_fd(namespace.as_raw_fd());
    let mut host_end = LinkMessageBuilder::<LinkVeth>::new_with_info_kind(InfoKind::Veth)
        .name(lease.interface.clone())
        .address(HOST_MAC.to_vec());
    if let Some(mtu) = tunnel::pod_mtu(config) {
        pod_end = pod_end.mtu(mtu);
        host_end = host_end.mtu(mtu);
    }
    let host_end = host_end.set_info_data(InfoData::Veth(InfoVeth::Peer(pod_end.build()))).build();
    let created = netlink.handle.link().add(host_end).execute().await;
    created.map_err(Error::netlink(format!("create interface {}", lease.interface)))
}

/// Configures address and routes of the pod's end. Fails if that end does not exist.
async fn configure_pod_end(path: &Path, ips: PerFamily<IpAddr>) -> Result<(), Error> {
    netns::enter(path, move || {
        link::block_on(async move {
            let netlink = Netlink::open()?;
            let index = netlink.index(POD_INTERFACE).await?;
            let loopback = netlink.index("lo").await?;
            netlink.set_up(loopback).await?;
            netlink.set_up(index).await?;
            for ip in ips.iter() {
                add_pod_address(&netlink, index, ip).await?;
            }
            Ok(())
        })
    })
    .await?
}

async fn add_pod_address(netlink: &Netlink, index: u32, ip: IpAddr) -> Result<(), Error> {
    if ip.is_ipv6() {
        link::enable_ipv6(POD_INTERFACE)?;
    }
    netlink.add_address(index, ip).await?;
    let ((to, gateway), link) = (default_route(ip.family()), Some(index));
    netlink.set_neighbour(index, gateway, HOST_MAC).await?;
    let default = Route { to, link, gateway: Some(gateway), source: Some(ip) };
    for (name, route) in
        [("to the gateway", Route { link, ..Route::to(gateway) }), ("default", default)]
    {
        let mut message = route.message();
        // A node that runs inside this pod would delete routes with this crate's protocol as outdated.
        message.header.protocol = RouteProtocol::Static;
        netlink.set_route(name, message).await?;
    }
    Ok(())
}
