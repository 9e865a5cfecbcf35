//! Routes to the pod ranges of other nodes: direct ones to nodes in the same subnet, and through a
//! VXLAN tunnel to nodes behind a router.

use crate::{
    Config, Error, Peer,
    link::{Netlink, ROUTE_PROTOCOL},
    tunnel,
};
use ipnet::Ipv4Net;
use netlink_packet_route::route::{RouteAddress, RouteAttribute, RouteMessage};
use rtnetlink::RouteMessageBuilder;
use std::{collections::BTreeMap, net::Ipv4Addr};

/// Makes the routes match `peers`. An error for one peer does not affect the others; the first
/// error is returned in the end.
pub(crate) async fn sync(config: &Config, peers: &[Peer]) -> Result<(), Error> {
    let netlink = Netlink::open()?;
    let subnets = netlink.subnets().await?;
    let is_direct = |ip: Ipv4Addr| subnets.iter().any(|subnet| subnet.contains(&ip));
    let required = required_routes(config, peers);
    let mut first_error = None;
    let mut existing = BTreeMap::new();
    for route in netlink.own_routes().await? {
        let Some((range, gateway)) = destination_and_gateway(&route) else { continue };
        existing.insert(range, gateway);
        if !required.contains_key(&range)
            && let Err(error) = netlink.delete_route(&range.to_string(), route).await
        {
            first_error.get_or_insert(error);
        }
    }
    for (range, node_ip) in &required {
        let set = if !is_direct(*node_ip) {
            // Always set: the route does not show whether the node's address has changed.
            set_tunnel_route(&netlink, config, *range, *node_ip).await
        } else if existing.get(range) == Some(node_ip) {
            Ok(())
        } else {
            set_direct_route(&netlink, config, *range, *node_ip).await
        };
        if let Err(error) = set {
            first_error.get_or_insert(error);
        }
    }
    if required.values().all(|node_ip| is_direct(*node_ip)) {
        netlink.remove(tunnel::NAME).await?;
    }
    first_error.map_or(Ok(()), Err)
}

async fn set_direct_route(
    netlink: &Netlink,
    config: &Config,
    range: Ipv4Net,
    node_ip: Ipv4Addr,
) -> Result<(), Error> {
    let route = RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(range.network(), range.prefix_len())
        .gateway(node_ip)
        .pref_source(config.node_ip)
        .protocol(ROUTE_PROTOCOL)
        .build();
    netlink.set_route(&range.to_string(), route).await
}

async fn set_tunnel_route(
    netlink: &Netlink,
    config: &Config,
    range: Ipv4Net,
    node_ip: Ipv4Addr,
) -> Result<(), Error> {
    let index = tunnel::open(netlink, config).await?;
    tunnel::connect(netlink, index, range, node_ip).await?;
    let route = RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(range.network(), range.prefix_len())
        .output_interface(index)
        .gateway(tunnel::address(range))
        .onlink()
        .pref_source(tunnel::address(config.pod_cidr))
        .protocol(ROUTE_PROTOCOL)
        .build();
    netlink.set_route(&range.to_string(), route).await
}

/// Pod range and node address of the required routes. Ranges that overlap this node's are ignored,
/// because its own pods take precedence.
fn required_routes(config: &Config, peers: &[Peer]) -> BTreeMap<Ipv4Net, Ipv4Addr> {
    let mut all = BTreeMap::new();
    for peer in peers.iter().filter(|peer| peer.node_name != config.node_name) {
        for range in &peer.pod_cidrs {
            let overlaps = range.contains(&config.pod_cidr) || config.pod_cidr.contains(range);
            if overlaps {
                tracing::warn!(node = peer.node_name, %range, "ignoring a pod range that overlaps this node's");
            } else {
                all.insert(range.trunc(), peer.node_ip);
            }
        }
    }
    all
}

/// Destination and next hop of a route; `None` if it has no next hop.
fn destination_and_gateway(route: &RouteMessage) -> Option<(Ipv4Net, Ipv4Addr)> {
    let mut range = None;
    let mut gateway = None;
    for attribute in &route.attributes {
        match attribute {
            RouteAttribute::Destination(RouteAddress::Inet(ip)) => {
                range = Ipv4Net::new(*ip, route.header.destination_prefix_length).ok();
            }
            RouteAttribute::Gateway(RouteAddress::Inet(ip)) => gateway = Some(*ip),
            _ => {}
        }
    }
    range.zip(gateway)
}
