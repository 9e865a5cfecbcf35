//! The connection of one pod: a veth pair. The pod's end has the pod's address with prefix /32, and
//! a default route to a link-local gateway address that exists only on this link.
//!
//! Both ends have permanent neighbour entries instead of ARP, because proxy ARP fails silently on a
//! host without a default route.

use crate::{
    Config, Error, host,
    link::{self, Netlink, ROUTE_PROTOCOL},
    netns,
    state::Lease,
};
use netlink_packet_route::{
    link::{InfoData, InfoKind, InfoVeth},
    route::RouteScope,
};
use rtnetlink::{LinkMessageBuilder, LinkUnspec, LinkVeth, RouteMessageBuilder};
use std::{
    fs::File,
    net::{IpAddr, Ipv4Addr},
    os::fd::AsRawFd,
    path::Path,
};

/// Default gateway of pods.
pub(crate) const POD_GATEWAY: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 1);
/// Hardware address of the host's end of every veth pair.
const HOST_MAC: [u8; 6] = [0xee; 6];
/// Name of the interface in a pod.
pub(crate) const POD_INTERFACE: &str = "eth0";

/// Hardware address of a pod: a locally administered one that contains its IP address.
fn pod_mac(ip: Ipv4Addr) -> [u8; 6] {
    let [a, b, c, d] = ip.octets();
    [0x0a, 0x58, a, b, c, d]
}

/// Creates or repairs a pod's connection.
pub(crate) async fn connect(config: &Config, lease: &Lease, path: &Path) -> Result<(), Error> {
    let netlink = Netlink::open()?;
    let exists = netlink.find(&lease.interface).await?.is_some();
    if exists && configure_pod_end(path, lease.ip).await.is_err() {
        // The other end is in another namespace: that of an earlier sandbox of the pod.
        netlink.remove(&lease.interface).await?;
    }
    if !exists || netlink.find(&lease.interface).await?.is_none() {
        create_veth(&netlink, config, lease, path).await?;
        configure_pod_end(path, lease.ip).await?;
    }
    configure_host_end(&netlink, config, lease).await
}

/// Adds the missing routes to pods. An error for one pod does not affect the others.
pub(crate) async fn restore_routes(
    netlink: &Netlink,
    config: &Config,
    leases: &[Lease],
) -> Result<(), Error> {
    let existing = netlink.own_routes().await?;
    let mut result = Ok(());
    for lease in leases {
        if existing.iter().any(|route| host::is_route_to(route, lease.ip.into())) {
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
    netlink.set_up(index).await?;
    netlink.set_neighbour(index, lease.ip, pod_mac(lease.ip)).await?;
    let route = RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(lease.ip, 32)
        .output_interface(index)
        .scope(RouteScope::Link)
        .protocol(ROUTE_PROTOCOL)
        .pref_source(config.node_ip)
        .build();
    netlink.set_route(&lease.ip.to_string(), route).await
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
        .address(pod_mac(lease.ip).to_vec())
        .setns_by_fd(namespace.as_raw_fd());
    let mut host_end = LinkMessageBuilder::<LinkVeth>::new_with_info_kind(InfoKind::Veth)
        .name(lease.interface.clone())
        .address(HOST_MAC.to_vec());
    if let Some(mtu) = config.mtu {
        pod_end = pod_end.mtu(mtu);
        host_end = host_end.mtu(mtu);
    }
    let host_end = host_end.set_info_data(InfoData::Veth(InfoVeth::Peer(pod_end.build()))).build();
    let created = netlink.handle.link().add(host_end).execute().await;
    created.map_err(Error::netlink(format!("create interface {}", lease.interface)))
}

/// Configures address and routes of the pod's end. Fails if that end does not exist.
async fn configure_pod_end(path: &Path, ip: Ipv4Addr) -> Result<(), Error> {
    netns::enter(path, move || {
        link::block_on(async move {
            let netlink = Netlink::open()?;
            let index = netlink.index(POD_INTERFACE).await?;
            let loopback = netlink.index("lo").await?;
            netlink.set_up(loopback).await?;
            let address = netlink.handle.address().add(index, IpAddr::V4(ip), 32);
            let added = address.replace().execute().await;
            added.map_err(Error::netlink(format!("set address {ip}")))?;
            netlink.set_up(index).await?;
            netlink.set_neighbour(index, POD_GATEWAY, HOST_MAC).await?;
            let gateway = RouteMessageBuilder::<Ipv4Addr>::new()
                .destination_prefix(POD_GATEWAY, 32)
                .output_interface(index)
                .scope(RouteScope::Link)
                .build();
            netlink.set_route("to the gateway", gateway).await?;
            let default = RouteMessageBuilder::<Ipv4Addr>::new()
                .gateway(POD_GATEWAY)
                .output_interface(index)
                .pref_source(ip)
                .build();
            netlink.set_route("default", default).await
        })
    })
    .await?
}
