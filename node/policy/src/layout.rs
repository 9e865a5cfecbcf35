//! Layout of the nftables table.
//!
//! Packets of established connections pass at the first rule. For the others, a map leads from the address of an isolated
//! Pod to its chain, which jumps to the chain of each of its policies and then drops. Each direction has a base chain of
//! its own, so that `accept` ends only the check of that direction.
//!
//! A *group* is the set of addresses that a selector matches, or of the ports with a name. All groups share a few sets,
//! whose keys contain the group's number. So a Pod of another node changes elements and no rule.

use crate::endpoint::Protocol;
use crate::policy::Direction;
use ipnet::IpNet;
use nftables::{
    Batch, Data, DataType, Element, Expressions, Hook, Meta, Register, SetSpec, Verdict, concat,
    octets,
};
use std::net::{IpAddr, Ipv6Addr};
use std::ops::RangeInclusive;
use stdx::{HasFamily, IpFamily};

/// Name of the table, whose family is `inet`.
pub const TABLE: &str = "trireme-policy";
/// The nflog group of denied packets. Their prefix is `ingress`, `egress`, or `egress-dnat` behind a Service.
pub const LOG_GROUP: u16 = 29_810;

const KEY: Register = Register(0);
/// Before connection tracking, whose state a forged packet must not change.
const NF_IP_PRI_RAW: i32 = -300;
/// After the service proxy, which rejects connections to Services without endpoints.
const FILTER_PRIORITY: i32 = 10;
const UDP: Protocol = Protocol(17);
const ICMPV6: Protocol = Protocol(58);
const LINK_LOCAL: IpNet =
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0)), 10);

/// A Pod network with one routed interface per Pod, on which source addresses can be checked.
#[derive(Clone, Copy, Debug)]
pub struct PodNetwork {
    /// Prefix of the names of the node's ends.
    pub interface_prefix: &'static str,
    /// UDP port of the tunnel between nodes.
    pub tunnel_port: u16,
}

/// A set or map, which exists once per IP family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Set {
    /// Address of a local Pod to its chain.
    Isolated(Direction),
    /// Address and group.
    Peers,
    /// Address, group and port.
    NamedPorts,
}

impl Set {
    pub(crate) fn spec(self, family: IpFamily) -> SetSpec {
        let address = DataType::Address(family);
        let name = |name: &str| format!("{name}-{}", family.name().to_lowercase());
        match self {
            Self::Isolated(direction) => {
                SetSpec::new(name(direction.name()), &[address]).map(Data::Verdict)
            }
            Self::Peers => SetSpec::new(name("peers"), &[address, DataType::Number]),
            Self::NamedPorts => {
                SetSpec::new(name("named-ports"), &[address, DataType::Number, DataType::Port])
            }
        }
    }
}

/// Membership of an address in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Member {
    Peer,
    Port(u16),
}

impl Member {
    pub(crate) fn element(self, address: IpAddr, group: u32) -> (Set, Element) {
        let (address, group) = (octets(address), group.to_ne_bytes());
        match self {
            Self::Peer => (Set::Peers, Element::new(concat(&[&address, &group]))),
            Self::Port(port) => {
                (Set::NamedPorts, Element::new(concat(&[&address, &group, &port.to_be_bytes()])))
            }
        }
    }
}

/// Condition of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Match {
    Always,
    /// Always, after a copy to the [`LOG_GROUP`].
    Logged(Direction),
    PeerInGroup(Direction, u32),
    PeerInRange(Direction, IpNet),
    Ports(Protocol, RangeInclusive<u16>),
    PortInGroup(Protocol, u32),
}

impl Match {
    /// Alternatives, each of which becomes a rule in the kernel.
    pub(crate) fn expressions(&self) -> Vec<Expressions> {
        match *self {
            Self::Always => vec![Expressions::new()],
            Self::Logged(Direction::Ingress) => vec![Expressions::new().log(LOG_GROUP, "ingress")],
            Self::Logged(Direction::Egress) => vec![
                Expressions::new().translated_destination(KEY).log(LOG_GROUP, "egress-dnat"),
                Expressions::new().log(LOG_GROUP, "egress"),
            ],
            Self::PeerInGroup(direction, group) => Vec::from(IpFamily::BOTH.map(|family| {
                let peer =
                    load_address(Expressions::new(), family, direction == Direction::Ingress);
                load_group(peer, family, group).in_set(&Set::Peers.spec(family).name, KEY)
            })),
            Self::PeerInRange(direction, range) => {
                let peer = load_address(
                    Expressions::new(),
                    range.family(),
                    direction == Direction::Ingress,
                );
                vec![within(peer, &octets(range.network()), &octets(range.broadcast()))]
            }
            Self::Ports(protocol, ref ports) => vec![to_ports(Expressions::new(), protocol, ports)],
            Self::PortInGroup(protocol, group) => Vec::from(IpFamily::BOTH.map(|family| {
                let destination =
                    load_address(of_protocol(Expressions::new(), protocol), family, false);
                load_group(destination, family, group)
                    .port(KEY.after(DataType::Address(family)).after(DataType::Number))
                    .in_set(&Set::NamedPorts.spec(family).name, KEY)
            })),
        }
    }
}

fn load_address(rule: Expressions, family: IpFamily, is_source: bool) -> Expressions {
    let rule = rule.family(KEY, family);
    if is_source { rule.source(family, KEY) } else { rule.destination(family, KEY) }
}

/// Loads a group's number behind an address. `nft` can't print a constant in a key, but it can `mark & 0 | NUMBER`.
fn load_group(rule: Expressions, family: IpFamily, group: u32) -> Expressions {
    let register = KEY.after(DataType::Address(family));
    rule.meta(register, Meta::Mark).bits(register, 0, group)
}

fn of_protocol(rule: Expressions, protocol: Protocol) -> Expressions {
    rule.meta(KEY, Meta::Protocol).equal(KEY, &[protocol.0])
}

fn to_ports(rule: Expressions, protocol: Protocol, ports: &RangeInclusive<u16>) -> Expressions {
    within(
        of_protocol(rule, protocol).port(KEY),
        &ports.start().to_be_bytes(),
        &ports.end().to_be_bytes(),
    )
}

/// `nft` would not read back a range of one value.
fn within(rule: Expressions, first: &[u8], last: &[u8]) -> Expressions {
    if first == last { rule.equal(KEY, first) } else { rule.between(KEY, first, last) }
}

/// Replaces the table by one without policies.
pub(crate) fn create_table(batch: &mut Batch, network: Option<PodNetwork>) {
    use Direction::{Egress, Ingress};
    batch.replace_table();
    for set in [Set::Isolated(Egress), Set::Isolated(Ingress), Set::Peers, Set::NamedPorts] {
        IpFamily::BOTH.into_iter().for_each(|family| batch.set(&set.spec(family)));
    }
    if let Some(network) = network {
        batch.base_chain("source-check", "filter", Hook::Prerouting, NF_IP_PRI_RAW);
        batch.rule("source-check", &from_pod(network).no_reverse_path(KEY).verdict(&Verdict::Drop));
        // With a link-local address, which no map has, a Pod would reach its node despite its egress policies.
        let link_local =
            from_pod(network).family(KEY, IpFamily::V6).source_in(KEY, LINK_LOCAL, true);
        let transport = link_local.meta(KEY, Meta::Protocol).unequal(KEY, &[ICMPV6.0]);
        batch.rule("source-check", &transport.verdict(&Verdict::Drop));
    }
    // There is no chain for output: a node can always reach its Pods, as probes must.
    for (chain, hook, direction) in [
        ("input-egress", Hook::Input, Egress),
        ("forward-egress", Hook::Forward, Egress),
        ("forward-ingress", Hook::Forward, Ingress),
    ] {
        batch.base_chain(chain, "filter", hook, FILTER_PRIORITY);
        batch.rule(chain, &Expressions::new().established(KEY).verdict(&Verdict::Accept));
        // Unlike ARP, it is part of IP.
        batch.rule(chain, &Expressions::new().neighbour_discovery(KEY).verdict(&Verdict::Accept));
        // The packet inside a tunnel's datagram can have any source.
        if let (Some(network), Egress) = (network, direction) {
            let port = network.tunnel_port;
            batch.rule(
                chain,
                &to_ports(from_pod(network), UDP, &(port..=port)).verdict(&Verdict::Drop),
            );
        }
        for family in IpFamily::BOTH {
            let subject = load_address(Expressions::new(), family, direction == Egress);
            batch.rule(
                chain,
                &subject.verdict_map(&Set::Isolated(direction).spec(family).name, KEY),
            );
        }
    }
}

fn from_pod(network: PodNetwork) -> Expressions {
    let rule = Expressions::new()
        .meta(KEY, Meta::InputName)
        .equal(KEY, network.interface_prefix.as_bytes());
    // The names of Podman's bridges begin like those of Pods' interfaces.
    rule.meta(KEY, Meta::InputName).unequal(KEY, b"podman")
}
