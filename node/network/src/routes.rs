//! Routes to the pod ranges of other nodes: direct ones to nodes in the same subnet, and through a
//! VXLAN tunnel to nodes behind a router.

use crate::{
    Config, Error, Peer, Routing,
    link::Netlink,
    route::{Route, overlaps},
    tunnel::{self, Tunnel},
};
use ipnet::IpNet;
use std::{collections::BTreeMap, net::IpAddr};
use stdx::{HasFamily, IpFamily};

/// Makes the routes match `peers`. An error for one peer does not affect the others; the first
/// error is returned in the end.
pub(crate) async fn sync(config: &Config, peers: &[Peer]) -> Result<(), Error> {
    let netlink = Netlink::open()?;
    let subnets = netlink.subnets().await?;
    let is_direct = |peer: &Peer| {
        config.routing == Routing::Auto
            && !peer.needs_tunnel
            && subnets.iter().any(|subnet| subnet.contains(&peer.node_ip))
    };
    let required = required_routes(config, peers);
    let mut result = Ok(());
    let mut existing = BTreeMap::new();
    for message in netlink.own_routes().await? {
        let route = Route { link: None, ..Route::parse(&message) };
        existing.insert(route.to, route);
        if route.gateway.is_some() && !required.contains_key(&route.to) {
            result = result.and(netlink.delete_route(&route.to.to_string(), message).await);
        }
    }
    let mut tunneled = Vec::new();
    for (to, peer) in required {
        let direct = Route {
            gateway: Some(peer.node_ip),
            source: config.node_ip.get(to.family()),
            ..Route::to(to)
        };
        if !is_direct(peer) {
            tunneled.push((to, peer.node_ip));
        } else if existing.get(&to) != Some(&direct) {
            result = result.and(netlink.set_route(&to.to_string(), direct.message()).await);
        }
    }
    for family in IpFamily::BOTH {
        result = result.and(sync_tunnel(&netlink, config, family, &tunneled).await);
    }
    result
}

/// Sets the routes through the tunnel of a family, or removes a tunnel that has none.
async fn sync_tunnel(
    netlink: &Netlink,
    config: &Config,
    family: IpFamily,
    routes: &[(IpNet, IpAddr)],
) -> Result<(), Error> {
    let routes: Vec<_> = routes.iter().filter(|(to, _)| to.family() == family).collect();
    let own = config.node_ip.get(family).zip(config.pod_cidr.get(family));
    let Some((own_ip, own_range)) = own.filter(|_| !routes.is_empty()) else {
        return netlink.remove(tunnel::name(family)).await;
    };
    let tunnel = Tunnel::open(netlink, config, own_ip, own_range).await?;
    let mut result = Ok(());
    for (to, node_ip) in routes {
        // Always set: the route does not show whether the node's address has changed.
        result = result.and(tunnel.connect(netlink, *to, *node_ip).await);
    }
    result
}

/// Pod range and node of the required routes. Ranges that overlap this node's are ignored,
/// because its own pods take precedence.
fn required_routes<'a>(config: &Config, peers: &'a [Peer]) -> BTreeMap<IpNet, &'a Peer> {
    let is_routed = |peer: &&Peer| {
        config.routing != Routing::Off
            && peer.node_name != config.node_name
            && config.node_ip.get(peer.node_ip.family()).is_some()
    };
    let mut all = BTreeMap::new();
    for peer in peers.iter().filter(is_routed) {
        for range in &peer.pod_cidrs {
            if config.pod_cidr.iter().any(|own| overlaps(own, *range)) {
                tracing::warn!(node = peer.node_name, %range, "ignoring a pod range that overlaps this node's");
            } else {
                all.insert(range.trunc(), peer);
            }
        }
    }
    all
}
