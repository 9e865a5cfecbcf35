//! Packet sockets, and memberships in multicast groups.

use crate::descriptors::LowSocket;
use crate::link::Link;
use crate::neighbour::{self, ADVERTISEMENT, ICMPV6, IPV6, SOLICITATION};
use crate::tcp::{FIN, IPV4, RST, SYN, TCP};
use nix::libc::{BPF_ABS, BPF_B, BPF_JEQ, BPF_JGE, BPF_JGT, BPF_JMP, BPF_LD, BPF_RET, BPF_W};
use nix::libc::{BPF_JSET, PACKET_MULTICAST, SKF_AD_IFINDEX, SKF_AD_OFF, SKF_AD_PKTTYPE};
use socket2::{Domain, SockFilter, Socket, Type};
use std::collections::BTreeSet;
use std::io::{self, Read};
use std::net::{IpAddr, Ipv6Addr};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

/// Packet mark of all frames, by which a drill cuts them. Calico, Cilium and kube-proxy use other bits.
pub const FRAME_MARK: u32 = 0x35;
const MAX_FRAME_BYTES: usize = 1514;
/// Frames that are read at a time, so that a flood delays no heartbeat.
const MAX_BATCH: usize = 512;
/// `net.core.optmem_max` limits the groups of a socket, to about 300 on older kernels.
const GROUPS_PER_SOCKET: usize = 100;

/// Size and offset of a field, a comparison with a value, and its required result.
type Check = (u32, u32, u32, u32, bool);

/// Receives the frames of one EtherType on one interface, and sends any frame. Never blocks.
pub(crate) struct PacketSocket(LowSocket);

impl PacketSocket {
    /// Of IPv6, the socket receives only neighbour discovery.
    pub(crate) fn open(link: &Link, ethertype: u16) -> io::Result<Self> {
        let (next_header, icmp_type) = (20, 54);
        let neighbour_discovery = [
            (BPF_B, next_header, BPF_JEQ, u32::from(ICMPV6), true),
            (BPF_B, icmp_type, BPF_JGE, u32::from(SOLICITATION), true),
            (BPF_B, icmp_type, BPF_JGT, u32::from(ADVERTISEMENT), false),
        ];
        Self::filtered(link, ethertype, if ethertype == IPV6 { &neighbour_discovery } else { &[] })
    }

    /// Receives the TCP segments that open or close a connection to an address.
    pub(crate) fn of_connections(link: &Link, address: IpAddr) -> io::Result<Self> {
        // Offsets of the destination, the protocol and TCP's flags.
        let (ethertype, octets, (destination, protocol, flags)) = match address {
            IpAddr::V4(address) => (IPV4, address.octets().to_vec(), (30, 23, 47)),
            IpAddr::V6(address) => (IPV6, address.octets().to_vec(), (38, 20, 67)),
        };
        let words = octets.as_chunks::<4>().0.iter().zip((destination..).step_by(4));
        let mut checks: Vec<Check> = words
            .map(|(word, offset)| (BPF_W, offset, BPF_JEQ, u32::from_be_bytes(*word), true))
            .collect();
        let has_no_options = (BPF_B, 14, BPF_JEQ, 0x45, true);
        checks.extend(address.is_ipv4().then_some(has_no_options));
        checks.push((BPF_B, protocol, BPF_JEQ, TCP.into(), true));
        checks.push((BPF_B, flags, BPF_JSET, (SYN | FIN | RST).into(), true));
        Self::filtered(link, ethertype, &checks)
    }

    fn filtered(link: &Link, ethertype: u16, checks: &[Check]) -> io::Result<Self> {
        let protocol = i32::from(ethertype.to_be()).into();
        let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), Some(protocol))?;
        // Before Linux 5.17 this needs `CAP_NET_ADMIN`.
        let _ = socket.set_mark(FRAME_MARK);
        socket.attach_filter(&filter(link, checks))?;
        nix::sys::socket::bind(socket.as_raw_fd(), &link.address)?;
        let socket = Self(LowSocket::new(socket)?);
        // Until now it received from all interfaces.
        socket.receive();
        Ok(socket)
    }

    pub(crate) fn send(&self, frame: &[u8]) -> io::Result<()> {
        self.0.send(frame).map(drop)
    }

    /// Reads waiting frames. The only error is an interface that went down, which netlink reports too.
    pub(crate) fn receive(&self) -> Vec<Vec<u8>> {
        let mut buffer = [0; MAX_FRAME_BYTES];
        let next = || (&*self.0).read(&mut buffer).ok().map(|length| buffer[..length].to_vec());
        std::iter::from_fn(next).take(MAX_BATCH).collect()
    }
}

impl AsFd for PacketSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Drops the frames of the interface's VLANs and for other hosts, and those that fail a check.
fn filter(link: &Link, further: &[Check]) -> Vec<SockFilter> {
    let metadata = |field: i32| (SKF_AD_OFF + field).cast_unsigned();
    let mut checks = vec![
        (BPF_W, metadata(SKF_AD_IFINDEX), BPF_JEQ, link.address.ifindex() as u32, true),
        (BPF_W, metadata(SKF_AD_PKTTYPE), BPF_JGT, u32::from(PACKET_MULTICAST), false),
    ];
    checks.extend(further);
    let keep = |bytes: usize| SockFilter::new(BPF_RET as u16, 0, 0, bytes as u32);
    let mut program = Vec::new();
    for (size, offset, comparison, value, result) in checks {
        program.extend([
            SockFilter::new((BPF_LD | BPF_ABS | size) as u16, 0, 0, offset),
            SockFilter::new((BPF_JMP | comparison) as u16, result.into(), (!result).into(), value),
            keep(0),
        ]);
    }
    program.push(keep(MAX_FRAME_BYTES));
    program
}

/// Makes the interface and switches deliver the solicitations for IPv6 addresses, while the sockets are open.
pub(crate) fn join_groups(
    link: &Link,
    addresses: impl Iterator<Item = IpAddr>,
) -> io::Result<Vec<Socket>> {
    let groups = addresses.filter_map(|address| match address {
        IpAddr::V4(_) => None,
        IpAddr::V6(address) => Some(neighbour::solicited_node(address)),
    });
    let join = |groups: &[Ipv6Addr]| {
        let socket = Socket::new(Domain::IPV6, Type::DGRAM, None)?;
        for group in groups {
            socket.join_multicast_v6(group, link.address.ifindex() as u32)?;
        }
        Ok(socket)
    };
    Vec::from_iter(groups.collect::<BTreeSet<_>>()).chunks(GROUPS_PER_SOCKET).map(join).collect()
}
