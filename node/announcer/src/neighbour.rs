//! Ethernet frames of ARP (RFC 826, RFC 5227) and of neighbour discovery (RFC 4861).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(crate) type Mac = [u8; 6];

pub(crate) const BROADCAST: Mac = [0xff; 6];
pub(crate) const HEADER_BYTES: usize = 14;
pub(crate) const ARP: u16 = 0x0806;
pub(crate) const IPV6: u16 = 0x86dd;
pub(crate) const ICMPV6: u8 = 58;
pub(crate) const SOLICITATION: u8 = 135;
pub(crate) const ADVERTISEMENT: u8 = 136;

/// Ethernet, IPv4, their address lengths, and the high byte of the operation.
const ARP_PREFIX: [u8; 7] = [0, 1, 8, 0, 6, 4, 0];
const ARP_REQUEST: u8 = 1;
const ARP_REPLY: u8 = 2;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// Hop limit of a packet that has passed no router.
const HOP_LIMIT: u8 = 255;
const SOLICITED: u8 = 0x40;
const OVERRIDE: u8 = 0x20;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Packet {
    /// A request for the hardware address of `target`.
    Request { target: IpAddr, from: (Mac, IpAddr) },
    /// A machine has this address.
    Response(IpAddr),
}

pub(crate) fn parse(frame: &[u8]) -> Option<Packet> {
    let payload = frame.get(HEADER_BYTES..)?;
    match u16::from_be_bytes(at(frame, 12)?) {
        ARP if payload.starts_with(&ARP_PREFIX) => {
            let sender = IpAddr::from(at::<4>(payload, 14)?);
            let target = IpAddr::from(at::<4>(payload, 24)?);
            // A request for the sender's own address is an announcement.
            Some(match payload[7] == ARP_REQUEST && sender != target {
                true => Packet::Request { target, from: (at(payload, 8)?, sender) },
                false => Packet::Response(sender),
            })
        }
        IPV6 if at(payload, 6)? == [ICMPV6, HOP_LIMIT] => {
            let sender = IpAddr::from(at::<16>(payload, 8)?);
            let target = IpAddr::from(at::<16>(payload, 48)?);
            match at::<2>(payload, 40)? {
                [SOLICITATION, 0] => {
                    Some(Packet::Request { target, from: (at(frame, 6)?, sender) })
                }
                [ADVERTISEMENT, 0] => Some(Packet::Response(target)),
                _ => None,
            }
        }
        _ => None,
    }
}

pub(crate) fn at<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

pub(crate) fn frame(from: Mac, to: Mac, ethertype: u16, payload: &[u8]) -> Vec<u8> {
    [&to[..], &from, &ethertype.to_be_bytes(), payload].concat()
}

/// Frames that update the caches of all neighbours.
pub(crate) fn announcements(own: Mac, address: IpAddr) -> Vec<Vec<u8>> {
    match address {
        // Some routers accept only one of the two forms.
        IpAddr::V4(ip) => vec![
            arp(ARP_REQUEST, BROADCAST, (own, ip), ([0; 6], ip)),
            arp(ARP_REPLY, BROADCAST, (own, ip), (own, ip)),
        ],
        IpAddr::V6(ip) => vec![ndp(ADVERTISEMENT, OVERRIDE, ip, (own, ip), multicast(ALL_NODES))],
    }
}

/// Frames that respond to a [`Packet::Request`].
pub(crate) fn responses(own: Mac, target: IpAddr, (mac, client): (Mac, IpAddr)) -> Vec<Vec<u8>> {
    match (target, client) {
        (IpAddr::V4(ip), IpAddr::V4(client)) => vec![arp(ARP_REPLY, mac, (own, ip), (mac, client))],
        (IpAddr::V6(ip), IpAddr::V6(client)) if !client.is_unspecified() => {
            vec![ndp(ADVERTISEMENT, SOLICITED | OVERRIDE, ip, (own, ip), (mac, client))]
        }
        // Duplicate address detection: the client has no address yet.
        _ => announcements(own, target),
    }
}

/// Request for the hardware address of `target`; `None` if `source` is of the other family.
pub(crate) fn request(own: Mac, source: IpAddr, target: IpAddr) -> Option<Vec<u8>> {
    match (source, target) {
        (IpAddr::V4(source), IpAddr::V4(target)) => {
            Some(arp(ARP_REQUEST, BROADCAST, (own, source), ([0; 6], target)))
        }
        (IpAddr::V6(source), IpAddr::V6(target)) => {
            Some(ndp(SOLICITATION, 0, target, (own, source), multicast(solicited_node(target))))
        }
        _ => None,
    }
}

/// Multicast group of the solicitations for an address.
pub(crate) fn solicited_node(address: Ipv6Addr) -> Ipv6Addr {
    let [.., high, low] = address.segments();
    Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00 | high, low)
}

fn multicast(group: Ipv6Addr) -> (Mac, Ipv6Addr) {
    let [.., a, b, c, d] = group.octets();
    ([0x33, 0x33, a, b, c, d], group)
}

fn arp(operation: u8, to: Mac, sender: (Mac, Ipv4Addr), target: (Mac, Ipv4Addr)) -> Vec<u8> {
    let addresses = [&sender.0[..], &sender.1.octets(), &target.0, &target.1.octets()].concat();
    frame(sender.0, to, ARP, &[&ARP_PREFIX[..], &[operation], &addresses].concat())
}

fn ndp(
    kind: u8,
    flags: u8,
    target: Ipv6Addr,
    from: (Mac, Ipv6Addr),
    to: (Mac, Ipv6Addr),
) -> Vec<u8> {
    // The source's or the target's link-layer address, in one unit of 8 bytes.
    let option = [if kind == SOLICITATION { 1 } else { 2 }, 1];
    let mut icmp =
        [&[kind, 0, 0, 0, flags, 0, 0, 0][..], &target.octets(), &option, &from.0].concat();
    let (addresses, length) = ([from.1.octets(), to.1.octets()].concat(), icmp.len() as u8);
    let sum = checksum(&[&addresses[..], &[0, length, 0, ICMPV6], &icmp].concat());
    icmp[2..4].copy_from_slice(&sum.to_be_bytes());
    let header = [0x60, 0, 0, 0, 0, length, ICMPV6, HOP_LIMIT];
    frame(from.0, to.0, IPV6, &[&header[..], &addresses, &icmp].concat())
}

/// Checksum of RFC 1071, for an even number of bytes.
pub(crate) fn checksum(bytes: &[u8]) -> u16 {
    !bytes.as_chunks::<2>().0.iter().fold(0, |sum: u16, word| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes(*word));
        sum + u16::from(carry)
    })
}
