//! Packet sockets, and memberships in multicast groups.

use crate::link::Link;
use crate::neighbour::{self, ADVERTISEMENT, ICMPV6, IPV6, SOLICITATION};
use nix::libc::{BPF_ABS, BPF_B, BPF_JEQ, BPF_JGE, BPF_JGT, BPF_JMP, BPF_LD, BPF_RET, BPF_W};
use nix::libc::{PACKET_MULTICAST, SKF_AD_IFINDEX, SKF_AD_OFF, SKF_AD_PKTTYPE};
use socket2::{Domain, SockFilter, Socket, Type};
use std::collections::BTreeSet;
use std::io::{self, Read};
use std::net::{IpAddr, Ipv6Addr};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

const MAX_FRAME_BYTES: usize = 1514;
/// Frames that are read at a time, so that a flood delays no heartbeat.
const MAX_BATCH: usize = 512;
/// `net.core.optmem_max` limits the groups of a socket, to about 300 on older kernels.
const GROUPS_PER_SOCKET: usize = 100;

/// Receives the frames of one EtherType on one interface, and sends any frame. Never blocks.
pub(crate) struct PacketSocket(Socket);

impl PacketSocket {
    pub(crate) fn open(link: &Link, ethertype: u16) -> io::Result<Self> {
        let protocol = i32::from(ethertype.to_be()).into();
        let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), Some(protocol))?;
        socket.attach_filter(&filter(link, ethertype))?;
        nix::sys::socket::bind(socket.as_raw_fd(), &link.address)?;
        let socket = Self(socket);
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
        let next = || (&self.0).read(&mut buffer).ok().map(|length| buffer[..length].to_vec());
        std::iter::from_fn(next).take(MAX_BATCH).collect()
    }
}

impl AsFd for PacketSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Drops the frames of the interface's VLANs and for other hosts, and all of IPv6 but neighbour discovery.
fn filter(link: &Link, ethertype: u16) -> Vec<SockFilter> {
    let metadata = |field: i32| (SKF_AD_OFF + field).cast_unsigned();
    // Size and offset of a field, a comparison with a value, and its required result.
    let mut checks = vec![
        (BPF_W, metadata(SKF_AD_IFINDEX), BPF_JEQ, link.address.ifindex() as u32, true),
        (BPF_W, metadata(SKF_AD_PKTTYPE), BPF_JGT, u32::from(PACKET_MULTICAST), false),
    ];
    if ethertype == IPV6 {
        let (next_header, icmp_type) = (20, 54);
        checks.extend([
            (BPF_B, next_header, BPF_JEQ, u32::from(ICMPV6), true),
            (BPF_B, icmp_type, BPF_JGE, u32::from(SOLICITATION), true),
            (BPF_B, icmp_type, BPF_JGT, u32::from(ADVERTISEMENT), false),
        ]);
    }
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
