//! Counts the attempts to connect that network policies drop.

use crate::edges::{Edges, Loss};
use crate::node::Node;
use crate::owners::Owners;
use flows_api::report::{Key, Outcome, Route, UNKNOWN_DESTINATION};
use flows_api::{Denial, Direction, Protocol};
use nftables::{LoggedPacket, Tuple};
use std::collections::HashMap;
use std::net::IpAddr;

const MAX_ATTEMPTS: usize = 50_000;
/// Ticks after which a lasting attempt, such as a stream of datagrams, is counted again to stay visible.
const RECOUNT_TICKS: u32 = 30;
const MAX_POLICIES: usize = 16;
/// Each record repeats the names, and the API server refuses a node's whole report if it is too large.
const MAX_POLICY_NAME_BYTES: usize = 512;

#[derive(Default)]
pub(crate) struct Denials {
    /// Tick at which each attempt was counted.
    attempts: HashMap<Tuple, u32>,
    /// Cache for one tick.
    policies: HashMap<(IpAddr, Direction), Vec<String>>,
    ticks: u32,
}

impl Denials {
    pub(crate) fn tick(&mut self) {
        self.ticks += 1;
        self.policies.clear();
        self.attempts.retain(|_, tick| self.ticks - *tick < RECOUNT_TICKS);
    }

    pub(crate) fn logged(
        &mut self,
        packet: &LoggedPacket,
        node: &dyn Node,
        owners: &mut Owners,
        edges: &mut Edges,
    ) {
        let Some((protocol, tuple)) = parse(packet.headers) else { return };
        let (source, destination) = (tuple.source.ip(), tuple.destination);
        let (isolated, direction) = match &*packet.prefix {
            "ingress" => (destination.ip(), Direction::Ingress),
            "egress" | "egress-dnat" => (source, Direction::Egress),
            _ => return,
        };
        if self.attempts.contains_key(&tuple) {
            return;
        }
        if self.attempts.len() >= MAX_ATTEMPTS {
            return edges.lose(Loss::Denials);
        }
        self.attempts.insert(tuple, self.ticks);
        let policies = self.policies.entry((isolated, direction));
        let policies =
            policies.or_insert_with(|| first_names(node.isolating_policies(isolated, direction)));
        let dialed = if packet.prefix == "egress-dnat" { UNKNOWN_DESTINATION } else { destination };
        let route = Route { protocol, source, destination };
        let key = Key {
            original: Route { destination: dialed, ..route },
            translated: route,
            client: owners.connected(&tuple).or_else(|| owners.of_address(source)),
            server: owners.of_address(destination.ip()),
            outcome: Outcome::Denied(Denial { direction, policies: policies.clone() }),
        };
        if let Some(counter) = edges.counter(key) {
            counter.add(1, [0, 0]);
        }
    }
}

fn first_names(mut policies: Vec<String>) -> Vec<String> {
    policies.truncate(MAX_POLICIES);
    while policies.iter().map(String::len).sum::<usize>() > MAX_POLICY_NAME_BYTES {
        policies.pop();
    }
    policies
}

/// Addresses of an IP packet that may begin a connection.
fn parse(packet: &[u8]) -> Option<(Protocol, Tuple)> {
    const SYN: u8 = 0x02;
    const ACK: u8 = 0x10;
    let v4 = |at| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<4>()?));
    let v6 = |at| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<16>()?));
    let (source, destination, number, header_bytes) = match packet.first()? >> 4 {
        4 => (v4(12)?, v4(16)?, packet[9], usize::from(packet[0] & 0xf) * 4),
        6 => (v6(8)?, v6(24)?, packet[6], 40),
        _ => return None,
    };
    let (protocol, transport) = (Protocol::from_number(number)?, packet.get(header_bytes..)?);
    // Policies also drop late segments of allowed connections.
    if protocol == Protocol::Tcp && transport.get(13)? & (SYN | ACK) != SYN {
        return None;
    }
    let port = |at| Some(u16::from_be_bytes(*transport.get(at..)?.first_chunk()?));
    let (source, destination) = ((source, port(0)?).into(), (destination, port(2)?).into());
    Some((protocol, Tuple { protocol: number, source, destination }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policies_are_limited_by_number_and_by_the_length_of_their_names() {
        let kept = |length| first_names(vec!["a".repeat(length); 20]).len();
        assert_eq!([kept(10), kept(253)], [16, 2]);
    }

    #[test]
    fn only_complete_headers_of_a_syn_are_an_attempt() {
        let mut packet = [0; 34];
        (packet[0], packet[9], packet[16], packet[23], packet[33]) = (0x45, 6, 10, 80, 0x02);
        assert_eq!(parse(&packet).unwrap().1.destination.to_string(), "10.0.0.0:80");
        assert!((0..packet.len()).all(|length| parse(&packet[..length]).is_none()));
        packet[33] = 0x12;
        assert_eq!(parse(&packet), None);
    }
}
