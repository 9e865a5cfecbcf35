//! IPv6, dual stack, and the choice of routes.

use super::*;
use crate::route::Route;
use netlink_packet_route::{address::AddressHeaderFlags, route::RouteProtocol};
use nix::sys::socket::{
    self, AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn6, sockopt,
};
use std::net::SocketAddrV6;

impl Lab {
    /// Nodes `h1` and `h2` on one link with both families, and the pods `a` and `b`.
    async fn dual_stack() -> Self {
        let lab = Self::new(&["h1", "h2", "a", "b"]).await;
        lab.wire(("h1", [192, 168, 77, 1].into()), ("h2", [192, 168, 77, 2].into())).await;
        for (host, ip) in
            [("h1", "fd77::1"), ("h2", "fd77::2"), ("h1", "fe80::77:1"), ("h2", "fe80::77:2")]
        {
            lab.on(host, move || async move {
                let netlink = Netlink::open()?;
                let mut add = netlink.handle.address().add(
                    netlink.index("uplink").await?,
                    ip.parse().unwrap(),
                    64,
                );
                add.message_mut().header.flags = AddressHeaderFlags::Nodad;
                add.execute().await.map_err(Error::netlink("add"))
            })
            .await;
        }
        lab
    }

    /// Starts the network of node 1 or 2, whose number replaces `N` in `ips`. `routing` is that of node 1.
    async fn start(&self, number: &str, ips: &str, routing: Routing) -> Network {
        let (host, ranges) =
            (format!("h{number}"), format!("10.244.{number}.0/24,fd44:{number}::/64"));
        let mut config = self.config(&host, &ips.replace('N', number), &ranges);
        config.routing = if number == "1" { routing } else { Routing::Auto };
        let peers = [
            ("h1", "192.168.77.1", "10.244.1.0/24"),
            ("h1", "fd77::1", "fd44:1::/64"),
            ("h2", "192.168.77.2", "10.244.2.0/24"),
            ("h2", "fd77::2", "fd44:2::/64"),
        ];
        let peers = peers.map(|(name, ip, range)| Peer {
            needs_tunnel: name == "h1" && routing == Routing::Tunnel,
            ..peer(name, ip.parse::<IpAddr>().unwrap(), range)
        });
        self.on(&host, move || async move {
            let network = Network::new(config).await?;
            network.sync_routes(&peers).await?;
            assert_eq!(saved_peers::load(&network.inner.config).unwrap(), peers);
            network.restore_routes().await.map(|()| network)
        })
        .await
    }

    /// Destinations of the routes of `h1`, and its tunnels.
    async fn installed(&self) -> String {
        self.on("h1", || async {
            let netlink = Netlink::open()?;
            let mut all: Vec<_> = netlink
                .own_routes()
                .await?
                .iter()
                .map(|one| Route::parse(one).to.to_string())
                .collect();
            all.extend(
                netlink
                    .links()
                    .await?
                    .into_iter()
                    .map(|link| link.0)
                    .filter(|name| name.contains("vxlan")),
            );
            all.sort();
            Ok(all.join(" "))
        })
        .await
    }
}

const BOTH: &str = "192.168.77.N,fd77::N";

#[tokio::test]
async fn pods_reach_each_other_in_each_family_while_one_node_starts_and_stops_to_force_the_tunnel()
{
    requirements::require!(Root);
    for (ips, expected) in [(BOTH, "10.244.1.1,fd44:1::1"), ("fd77::N", "fd44:1::1")] {
        let lab = Lab::dual_stack().await;
        for routing in [Routing::Auto, Routing::Tunnel, Routing::Auto] {
            let a = lab.set_up_pod("h1", &lab.start("1", ips, routing).await, "a").await;
            let b = lab.set_up_pod("h2", &lab.start("2", ips, routing).await, "b").await;
            assert_eq!(a.ips.to_string(), expected);
            let marked = lab.on("a", || async { Netlink::open()?.own_routes().await }).await;
            assert!(marked.is_empty(), "a node in the pod would delete {marked:?}");
            for (source, target) in a.ips.iter().zip(b.ips.iter()) {
                assert_eq!(
                    lab.connect("a", (target, lab.listen("b").await)).await.unwrap(),
                    source.to_string()
                );
                let node = lab.connect("h1", (target, lab.listen("b").await)).await.unwrap();
                assert_eq!(
                    ["10.244.1.0", "fd44:1::"].contains(&&*node),
                    routing == Routing::Tunnel
                );
            }
            assert_eq!(lab.installed().await.contains("vxlan6"), routing == Routing::Tunnel);
        }
        lab.on("h1", clear).await;
        assert_eq!(lab.installed().await, "");
        lab.remove().await;
    }
}

#[tokio::test]
async fn tunnels_lose_the_addresses_of_earlier_pod_ranges() {
    requirements::require!(Root);
    let lab = Lab::dual_stack().await;
    let network = lab.start("1", BOTH, Routing::Tunnel).await;
    let pod_cidr = "10.244.3.0/24,fd44:3::/64".parse().unwrap();
    let config = Config { pod_cidr, ..network.inner.config.clone() };
    let peers = saved_peers::load(&network.inner.config).unwrap();
    let addresses = lab
        .on("h1", move || async move {
            Network::new(config).await?.sync_routes(&peers).await?;
            Netlink::open()?.subnets().await
        })
        .await;
    let has = |ip: &str| addresses.iter().any(|one| one.addr().to_string() == ip);
    assert_eq!(
        ["10.244.1.0", "fd44:1::", "10.244.3.0", "fd44:3::"].map(has),
        [false, false, true, true]
    );
    lab.remove().await;
}

#[tokio::test]
async fn parts_that_are_turned_off_remove_their_routes_and_tunnels() {
    requirements::require!(Root);
    let lab = Lab::dual_stack().await;
    let network = lab.start("1", BOTH, Routing::Tunnel).await;
    assert_eq!(lab.set_up_pod("h1", &network, "a").await.mtu, Some(1430));
    let network = lab.start("1", BOTH, Routing::Off).await;
    assert_eq!(
        lab.installed().await,
        "10.244.1.0/24 10.244.1.1/32 10.96.0.0/16 fd44:1::/64 fd44:1::1/128 fd96::/112"
    );
    let config = Config { service_cidr: None, uses_plugins: true, ..network.inner.config.clone() };
    lab.on("h1", || Network::new(config)).await;
    assert_eq!(lab.installed().await, "10.244.1.1/32 fd44:1::1/128");
    lab.remove().await;
}

#[tokio::test]
async fn routes_follow_service_cidrs_except_those_that_overlap_the_hosts_network() {
    requirements::require!(Root);
    let lab = Lab::dual_stack().await;
    lab.on("h1", || async {
        let mut foreign =
            crate::route::Route::to("fd98::/112".parse::<ipnet::IpNet>().unwrap()).message();
        foreign.header.protocol = netlink_packet_route::route::RouteProtocol::Static;
        Netlink::open()?.set_route("of the operator", foreign).await
    })
    .await;
    for (ranges, added) in [
        (Some("fd98::/112 fd99::1/128"), " fd99::1/128"),
        (Some("fd97::/112 fd77::/64 10.97.0.0/24"), " fd97::/112"),
        (None, " fd97::/112"),
        (Some(""), ""),
    ] {
        let network = lab.start("1", "fd77::N", Routing::Off).await;
        if let Some(ranges) = ranges {
            network.set_service_cidrs(
                ranges.split_whitespace().map(|one| one.parse().unwrap()).collect(),
            );
        }
        lab.on("h1", move || async move { network.restore_routes().await }).await;
        assert_eq!(lab.installed().await, format!("fd44:1::/64 fd96::/112{added}"));
    }
    lab.remove().await;
}

/// Sends a router advertisement (RFC 4861, section 4.2) on the uplink.
async fn advertise(lifetime_high_byte: u8) -> Result<(), Error> {
    let index = Netlink::open()?.index("uplink").await?;
    let address = |ip: &str| SockaddrIn6::from(SocketAddrV6::new(ip.parse().unwrap(), 0, 0, index));
    let raw = socket::socket(
        AddressFamily::Inet6,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::IcmpV6,
    )
    .unwrap();
    socket::setsockopt(&raw, sockopt::Ipv6Ttl, &255).unwrap();
    socket::bind(raw.as_raw_fd(), &address("fe80::77:2")).unwrap();
    let message = [134, 0, 0, 0, 64, 0, lifetime_high_byte, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    socket::sendto(raw.as_raw_fd(), &message, &address("fe80::77:1"), MsgFlags::empty()).unwrap();
    Ok(())
}

#[tokio::test]
async fn a_host_that_forwards_ipv6_keeps_following_its_routers_advertisements() {
    requirements::require!(Root);
    let lab = Lab::dual_stack().await;
    let learnt = async || {
        lab.on("h1", || async { Netlink::open()?.routes(RouteProtocol::Ra).await }).await.len()
    };
    let follows = async |lifetime, routes| {
        while learnt().await != routes {
            lab.on("h2", move || advertise(lifetime)).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(stdx::wait::WAIT_TIMEOUT, follows(7, 1)).await.unwrap();
    lab.start("1", BOTH, Routing::Auto).await;
    assert_eq!(learnt().await, 1);
    tokio::time::timeout(stdx::wait::WAIT_TIMEOUT, follows(0, 0)).await.unwrap();
    lab.remove().await;
}
