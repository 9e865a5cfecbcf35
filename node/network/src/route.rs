//! A route of either IP family, and its netlink message.

use ipnet::IpNet;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteProtocol, RouteScope, RouteType,
};
use rtnetlink::RouteMessageBuilder;
use std::net::IpAddr;

/// Routing protocol number that marks the routes of this crate (`ip route show proto 84`).
pub(crate) const ROUTE_PROTOCOL: RouteProtocol = RouteProtocol::Other(84);

/// A route. Without link and gateway, its destination is unreachable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) to: IpNet,
    pub(crate) link: Option<u32>,
    pub(crate) gateway: Option<IpAddr>,
    /// Source address of the host's own packets.
    pub(crate) source: Option<IpAddr>,
}

impl Route {
    pub(crate) fn to(range: impl Into<IpNet>) -> Self {
        Self { to: range.into().trunc(), ..Self::default() }
    }

    pub(crate) fn message(self) -> RouteMessage {
        let mut message = RouteMessageBuilder::<IpAddr>::new().protocol(ROUTE_PROTOCOL).build();
        let (header, ip) = (&mut message.header, self.to.network());
        header.address_family =
            if ip.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
        header.destination_prefix_length = self.to.prefix_len();
        match (self.link, self.gateway) {
            (None, None) => header.kind = RouteType::Unreachable,
            (Some(_), None) => header.scope = RouteScope::Link,
            (_, Some(_)) => {}
        }
        message.attributes.push(RouteAttribute::Destination(ip.into()));
        message.attributes.extend(self.link.map(RouteAttribute::Oif));
        message.attributes.extend(self.gateway.map(|ip| RouteAttribute::Gateway(ip.into())));
        message.attributes.extend(self.source.map(|ip| RouteAttribute::PrefSource(ip.into())));
        message
    }

    pub(crate) fn parse(message: &RouteMessage) -> Self {
        let ip = |address: &RouteAddress| match address {
            RouteAddress::Inet(ip) => Some(IpAddr::V4(*ip)),
            RouteAddress::Inet6(ip) => Some(IpAddr::V6(*ip)),
            _ => None,
        };
        let range = |ip| IpNet::new(ip, message.header.destination_prefix_length).ok();
        // IPv6 lists unreachable routes with the loopback interface.
        let has_link = message.header.kind != RouteType::Unreachable;
        let mut route = Self::default();
        for attribute in &message.attributes {
            match attribute {
                RouteAttribute::Destination(to) => {
                    route.to = ip(to).and_then(range).unwrap_or_default()
                }
                RouteAttribute::Oif(index) if has_link => route.link = Some(*index),
                RouteAttribute::Gateway(gateway) => route.gateway = ip(gateway),
                RouteAttribute::PrefSource(source) => route.source = ip(source),
                _ => {}
            }
        }
        route
    }
}

pub(crate) fn overlaps(one: IpNet, other: IpNet) -> bool {
    one.contains(&other) || other.contains(&one)
}
