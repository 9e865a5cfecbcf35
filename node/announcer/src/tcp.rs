//! Ethernet frames of TCP: the ones that open and close a connection, and the *tickle*.

use crate::neighbour::{self, HEADER_BYTES, IPV6, Mac, at, checksum};
use std::net::{IpAddr, SocketAddr};

pub(crate) const IPV4: u16 = 0x0800;
pub(crate) const TCP: u8 = 6;
pub(crate) const FIN: u8 = 1;
pub(crate) const SYN: u8 = 2;
pub(crate) const RST: u8 = 4;
const ACK: u8 = 0x10;
const HOP_LIMIT: u8 = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Connection {
    pub(crate) server: SocketAddr,
    pub(crate) client: SocketAddr,
}

/// The beginning or end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) connection: Connection,
    /// Hardware address of the client, or of its router.
    pub(crate) via: Mac,
    pub(crate) is_open: bool,
}

/// Parses a client's segment that has passed the socket's filter, and so has no IP options or extension headers.
pub(crate) fn parse(frame: &[u8]) -> Option<Event> {
    let ip = frame.get(HEADER_BYTES..)?;
    let (client, server, tcp): (IpAddr, IpAddr, _) = match u16::from_be_bytes(at(frame, 12)?) {
        IPV4 => (at::<4>(ip, 12)?.into(), at::<4>(ip, 16)?.into(), ip.get(20..)?),
        IPV6 => (at::<16>(ip, 8)?.into(), at::<16>(ip, 24)?.into(), ip.get(40..)?),
        _ => return None,
    };
    let with_port = |ip, offset| Some(SocketAddr::new(ip, u16::from_be_bytes(at(tcp, offset)?)));
    let connection = Connection { client: with_port(client, 0)?, server: with_port(server, 2)? };
    Some(Event { connection, via: at(frame, 6)?, is_open: tcp.get(13)? & (FIN | RST) == 0 })
}

/// An acknowledgement with wrong sequence numbers, to which the client must respond with the right ones (RFC 9293,
/// 3.10.7.4); `None` if the addresses differ in family.
pub(crate) fn tickle(
    own: Mac,
    via: Mac,
    Connection { server, client }: Connection,
) -> Option<Vec<u8>> {
    let (ethertype, start, addresses): (_, &[u8], _) = match (server.ip(), client.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => (
            IPV4,
            &[0x45, 0, 0, 40, 0, 0, 0x40, 0, HOP_LIMIT, TCP, 0, 0],
            [from.octets(), to.octets()].concat(),
        ),
        (IpAddr::V6(from), IpAddr::V6(to)) => {
            (IPV6, &[0x60, 0, 0, 0, 0, 20, TCP, HOP_LIMIT], [from.octets(), to.octets()].concat())
        }
        _ => return None,
    };
    let mut ip = [start, &addresses].concat();
    if ethertype == IPV4 {
        let sum = checksum(&ip);
        ip[10..12].copy_from_slice(&sum.to_be_bytes());
    }
    let ports = [server.port().to_be_bytes(), client.port().to_be_bytes()].concat();
    // Sequence numbers, header length, flags, window, checksum and urgent pointer.
    let mut tcp = [&ports[..], &[0; 8], &[0x50, ACK, 4, 0], &[0; 4]].concat();
    let sum = checksum(&[&addresses[..], &[0, TCP, 0, 20], &tcp].concat());
    tcp[16..18].copy_from_slice(&sum.to_be_bytes());
    Some(neighbour::frame(own, via, ethertype, &[ip, tcp].concat()))
}
