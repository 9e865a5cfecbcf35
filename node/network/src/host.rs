//! Host configuration: IP forwarding, and routes for Services and unused pod addresses.

use crate::{
    Config, Error,
    link::{Netlink, ROUTE_PROTOCOL, set_sysctl, set_sysctl_if_supported},
    netns,
    state::INTERFACE_PREFIX,
};
use futures::TryStreamExt;
use ipnet::Ipv4Net;
use netlink_packet_route::{
    link::LinkAttribute,
    route::{RouteAddress, RouteAttribute, RouteMessage, RouteScope, RouteType},
};
use rtnetlink::RouteMessageBuilder;
use std::{
    collections::HashSet,
    net::{IpAddr, Ipv4Addr},
    path::Path,
};

/// Enables IP forwarding. Rejects packets to unused addresses of the pod range, which would
/// otherwise leave by the default route and come back.
pub(crate) async fn prepare(config: &Config) -> Result<(), Error> {
    set_sysctl("ipv4/ip_forward", "1")?;
    set_sysctl_if_supported("ipv4/conf/all/forwarding", "1")?;
    let netlink = Netlink::open()?;
    add_routes(&netlink, config).await
}

/// Adds missing routes of the host.
pub(crate) async fn add_routes(netlink: &Netlink, config: &Config) -> Result<(), Error> {
    let existing = netlink.own_routes().await?;
    let is_missing = |range: Ipv4Net| !existing.iter().any(|route| is_route_to(route, range));
    if is_missing(config.pod_cidr) {
        netlink.set_route("for unused pod addresses", unreachable_route(config.pod_cidr)).await?;
    }
    if config.service_cidr.is_some_and(is_missing)
        && let Some(route) = service_route(netlink, config).await?
    {
        netlink.set_route("to services", route).await?;
    }
    Ok(())
}

/// Whether the destination of a route is exactly `range`.
pub(crate) fn is_route_to(route: &RouteMessage, range: Ipv4Net) -> bool {
    let network = RouteAttribute::Destination(RouteAddress::Inet(range.network()));
    route.header.destination_prefix_length == range.prefix_len()
        && route.attributes.contains(&network)
}

/// The route for Service addresses, through the uplink. No packet leaves by it, because the service
/// proxy redirects or rejects them.
async fn service_route(netlink: &Netlink, config: &Config) -> Result<Option<RouteMessage>, Error> {
    let Some(range) = config.service_cidr else { return Ok(None) };
    let index = uplink(netlink, config.node_ip).await?;
    let route = RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(range.network(), range.prefix_len())
        .output_interface(index)
        .scope(RouteScope::Link)
        .protocol(ROUTE_PROTOCOL)
        .pref_source(config.node_ip)
        .build();
    Ok(Some(route))
}

fn unreachable_route(range: Ipv4Net) -> RouteMessage {
    RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(range.network(), range.prefix_len())
        .kind(RouteType::Unreachable)
        .protocol(ROUTE_PROTOCOL)
        .build()
}

/// Index of the interface with the node's address.
async fn uplink(netlink: &Netlink, node_ip: Ipv4Addr) -> Result<u32, Error> {
    let request = netlink.handle.address().get().set_address_filter(IpAddr::V4(node_ip));
    let found = request.execute().try_next().await;
    let address = found.map_err(Error::netlink("list addresses"))?;
    Ok(address.ok_or(Error::NoNodeAddress(node_ip))?.header.index)
}

/// MTU of the interface with the node's address.
pub(crate) async fn uplink_mtu(node_ip: Ipv4Addr) -> Result<u32, Error> {
    let netlink = Netlink::open()?;
    let index = uplink(&netlink, node_ip).await?;
    let link = netlink.handle.link().get().match_index(index).execute().try_next().await;
    let link = link.map_err(Error::netlink("read the uplink"))?;
    let mtu = link.iter().flat_map(|link| &link.attributes).find_map(|one| match one {
        LinkAttribute::Mtu(mtu) => Some(*mtu),
        _ => None,
    });
    mtu.ok_or(Error::NoNodeAddress(node_ip))
}

/// Removes pod interfaces that are not in `known`.
pub(crate) async fn remove_unknown_interfaces(known: &HashSet<String>) -> Result<(), Error> {
    let netlink = Netlink::open()?;
    for (name, _) in netlink.links().await? {
        let digits = name.strip_prefix(INTERFACE_PREFIX).unwrap_or_default();
        let is_pod_interface = digits.len() == 12 && digits.chars().all(|c| c.is_ascii_hexdigit());
        if is_pod_interface && !known.contains(&name) {
            tracing::info!(interface = name, "removing the interface of an unknown pod");
            netlink.remove(&name).await?;
        }
    }
    Ok(())
}

/// Checks whether network namespaces can be created here.
pub(crate) async fn probe(dir: &Path) -> Result<(), Error> {
    let path = dir.join(format!(".probe-{}", std::process::id()));
    let created = netns::create(&path).await;
    let removed = netns::remove(&path).await;
    created.and(removed)
}
