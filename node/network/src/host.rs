//! Host configuration: IP forwarding, and routes for Services and unused pod addresses.

use crate::{
    Config, Error,
    link::{Netlink, set_sysctl, set_sysctl_if_supported},
    netns,
    route::{ROUTE_PROTOCOL, Route, overlaps},
    state::is_pod_interface,
    tunnel,
};
use futures::TryStreamExt;
use ipnet::IpNet;
use netlink_packet_route::{link::LinkAttribute, route::RouteHeader};
use std::{collections::HashSet, net::IpAddr, path::Path};
use stdx::{HasFamily, IpFamily};

/// Enables IP forwarding and sets the host's routes.
pub(crate) async fn prepare(config: &Config) -> Result<(), Error> {
    let netlink = Netlink::open()?;
    for family in config.node_ip.families().filter(|family| {
        config.pod_cidr.get(*family).or(config.cluster_cidr.get(*family)).is_some()
    }) {
        match family {
            IpFamily::V4 => {
                set_sysctl("ipv4/ip_forward", "1")?;
                set_sysctl_if_supported("ipv4/conf/all/forwarding", "1")?;
            }
            IpFamily::V6 => enable_ipv6_forwarding(&netlink).await?,
        }
    }
    if config.uses_plugins {
        if !Path::new("/proc/sys/net/bridge").exists() {
            tracing::warn!(
                "module br_netfilter is not loaded: a CNI network with a bridge needs it for Services and policies"
            );
        }
        // Else packets within a bridge bypass the rules of Services and policies.
        set_sysctl_if_supported("bridge/bridge-nf-call-iptables", "1")?;
        set_sysctl_if_supported("bridge/bridge-nf-call-ip6tables", "1")?;
    }
    sync_routes(&netlink, config, None).await
}

/// With forwarding, the kernel deletes the routes from router advertisements and ignores further ones, except on
/// interfaces with `accept_ra=2`. So the interfaces that accept them now get that value first.
async fn enable_ipv6_forwarding(netlink: &Netlink) -> Result<(), Error> {
    let is_one = |interface: &str, name: &str| {
        let value = std::fs::read_to_string(format!("/proc/sys/net/ipv6/conf/{interface}/{name}"));
        value.is_ok_and(|value| value.trim() == "1")
    };
    if is_one("all", "forwarding") {
        return Ok(());
    }
    for (name, _) in netlink.links().await? {
        let is_own =
            is_pod_interface(&name) || IpFamily::BOTH.map(tunnel::name).contains(&name.as_str());
        if !is_own && is_one(&name, "accept_ra") && !is_one(&name, "forwarding") {
            set_sysctl_if_supported(&format!("ipv6/conf/{name}/accept_ra"), "2")?;
        }
    }
    set_sysctl("ipv6/conf/all/forwarding", "1")
}

/// Sets the routes to Services and for unused pod addresses, and deletes outdated ones. `service_cidrs` are the
/// ranges of the ServiceCIDR objects; while they are unknown, their routes stay.
pub(crate) async fn sync_routes(
    netlink: &Netlink,
    config: &Config,
    service_cidrs: Option<&[IpNet]>,
) -> Result<(), Error> {
    let mut required = service_routes(netlink, config, service_cidrs.unwrap_or_default()).await?;
    if !config.uses_plugins {
        // Packets to unused addresses would otherwise leave by the default route and come back.
        required.extend(config.usable_ranges()?.iter().map(Route::to));
    }
    let knows_services = service_cidrs.is_some() || config.service_cidr.is_none();
    let mut uplinks = Vec::new();
    for ip in config.node_ip.iter() {
        uplinks.extend(uplink(netlink, ip).await.ok());
    }
    let (mut existing, mut result) = (Vec::new(), Ok(()));
    for message in netlink.own_routes().await? {
        let route = Route::parse(&message);
        // A ServiceCIDR can be a single address too.
        let is_on_uplink = route.link.is_some_and(|link| uplinks.contains(&link));
        let is_to_pods = route.gateway.is_some()
            || (route.to.prefix_len() == route.to.max_prefix_len() && !is_on_uplink);
        if required.contains(&route) {
            existing.push(route);
        } else if !is_to_pods && (route.link.is_none() || knows_services) {
            result = result.and(netlink.delete_route(&route.to.to_string(), message).await);
        }
    }
    for route in required.iter().filter(|route| !existing.contains(route)) {
        result = result.and(netlink.set_route(&route.to.to_string(), route.message()).await);
    }
    result
}

/// The routes for Service addresses, through the uplink. No packet leaves by them, because the service
/// proxy redirects or rejects them.
async fn service_routes(
    netlink: &Netlink,
    config: &Config,
    added: &[IpNet],
) -> Result<Vec<Route>, Error> {
    let Some(own) = config.service_cidr else { return Ok(Vec::new()) };
    // A mistaken ServiceCIDR must not replace the routes of the host or to pods.
    let mut taken = netlink.subnets().await?;
    taken.retain(|subnet| subnet.prefix_len() < subnet.max_prefix_len());
    taken.extend(config.cluster_cidr.iter());
    let added =
        added.iter().copied().filter(|range| !taken.iter().any(|other| overlaps(*range, *other)));
    let mut foreign = netlink.all_routes().await?;
    foreign.retain(|one| {
        one.header.protocol != ROUTE_PROTOCOL && one.header.table == RouteHeader::RT_TABLE_MAIN
    });
    let added =
        added.filter(|range| !foreign.iter().any(|one| Route::parse(one).to == range.trunc()));
    let ranges: HashSet<_> = own.iter().chain(added).collect();
    let mut routes = Vec::new();
    for ip in config.node_ip.iter() {
        let link = Some(uplink(netlink, ip).await?);
        let of_family = ranges.iter().filter(|range| range.family() == ip.family());
        routes.extend(of_family.map(|range| Route { link, source: Some(ip), ..Route::to(*range) }));
    }
    Ok(routes)
}

/// Index of the interface with the node's address.
async fn uplink(netlink: &Netlink, node_ip: IpAddr) -> Result<u32, Error> {
    let request = netlink.handle.address().get().set_address_filter(node_ip);
    let found = request.execute().try_next().await;
    let address = found.map_err(Error::netlink("list addresses"))?;
    Ok(address.ok_or(Error::NoNodeAddress(node_ip))?.header.index)
}

/// MTU of the interface with the node's address.
pub(crate) async fn uplink_mtu(node_ip: IpAddr) -> Result<u32, Error> {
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
        if is_pod_interface(&name) && !known.contains(&name) {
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
