//! Finds single sockets by their addresses, with `sock_diag(7)`. A list, also `/proc/net/tcp`, would walk the sockets of
//! the whole machine for each Pod.

use flows_api::Protocol;
use nftables::{Tuple, octets};
use nix::libc::{AF_INET, AF_INET6, ENOENT};
use nix::sched::{CloneFlags, setns};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const INET_DIAG_INFO: u16 = 2;
const TCP_LISTEN: u8 = 10;
const HEADER_BYTES: usize = 16;
/// Size of a netlink header and `struct inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
/// Offset of `idiag_inode`, the last field of `struct inet_diag_msg`.
const INODE_OFFSET: usize = 68;
/// Offsets of `tcpi_bytes_acked` and `tcpi_bytes_received` in `struct tcp_info`.
const BYTES_OFFSETS: [usize; 2] = [120, 128];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// A TCP connection or any UDP socket. The inode is 0 unless a process has it.
    Found {
        inode: u32,
        bytes: Option<[u64; 2]>,
    },
    Listening {
        inode: u32,
    },
    Missing,
    /// The address is not local, or the kernel can't be asked.
    Unknown,
}

impl Lookup {
    /// Payload that a TCP socket has sent and received.
    pub(crate) fn bytes(self) -> Option<[u64; 2]> {
        if let Self::Found { bytes, .. } = self { bytes } else { None }
    }
}

/// Sockets of one network namespace, which lives at least as long as this.
pub(crate) struct Sockets(OwnedFd);

impl Sockets {
    /// Without a path, the namespace is that of this thread.
    pub(crate) fn open(netns: Option<&Path>) -> io::Result<Self> {
        let Some(netns) = netns else {
            let protocol = SockProtocol::NetlinkSockDiag;
            return Ok(Self(socket(
                AddressFamily::Netlink,
                SockType::Raw,
                SockFlag::SOCK_CLOEXEC,
                protocol,
            )?));
        };
        let netns = File::open(netns)?;
        let thread = std::thread::Builder::new().spawn(move || {
            setns(netns, CloneFlags::CLONE_NEWNET)?;
            Self::open(None)
        })?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Finds the socket that sends the packets of a tuple, or else the one that listens at its source.
    pub(crate) fn find(&self, tuple: &Tuple) -> Lookup {
        let (socket, mut response) = (self.0.as_raw_fd(), [0; 1024]);
        // A request for SCTP would load its kernel module.
        if tuple.protocol == Protocol::Sctp as u8 {
            return Lookup::Unknown;
        }
        let length = send(socket, &request(tuple), MsgFlags::empty())
            .and_then(|_| recv(socket, &mut response, MsgFlags::MSG_DONTWAIT));
        length.ok().and_then(|length| parse(&response[..length])).unwrap_or(Lookup::Unknown)
    }
}

fn request(tuple: &Tuple) -> Vec<u8> {
    let mut ends = [tuple.source, tuple.destination];
    // `udp_dump_one` in the kernel takes the remote end first.
    if tuple.protocol == Protocol::Udp as u8 {
        ends.reverse();
    }
    let family = if tuple.source.is_ipv4() { AF_INET } else { AF_INET6 };
    let mut bytes = Vec::with_capacity(REQUEST_BYTES as usize);
    bytes.extend(REQUEST_BYTES.to_ne_bytes());
    bytes.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    bytes.extend(NLM_F_REQUEST.to_ne_bytes());
    bytes.resize(HEADER_BYTES, 0);
    bytes.extend([family as u8, tuple.protocol, 1 << (INET_DIAG_INFO - 1), 0]);
    // All states.
    bytes.extend([0xff; 4]);
    ends.iter().for_each(|end| bytes.extend(end.port().to_be_bytes()));
    for end in ends {
        bytes.extend(octets(end.ip()).into_iter().chain([0; 12]).take(16));
    }
    // No interface and no cookie.
    bytes.extend([0; 4]);
    bytes.extend([0xff; 8]);
    bytes
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

fn parse(response: &[u8]) -> Option<Lookup> {
    let body = response.get(HEADER_BYTES..)?;
    if u16::from_ne_bytes(field(response, 4)?) != SOCK_DIAG_BY_FAMILY {
        return (i32::from_ne_bytes(field(body, 0)?) == -ENOENT).then_some(Lookup::Missing);
    }
    let inode = u32::from_ne_bytes(field(body, INODE_OFFSET)?);
    if body[1] == TCP_LISTEN {
        return Some(Lookup::Listening { inode });
    }
    let info = nftables::attribute(&body[INODE_OFFSET + 4..], INET_DIAG_INFO);
    let [sent, received] = BYTES_OFFSETS.map(|at| field(info?, at).map(u64::from_ne_bytes));
    Some(Lookup::Found { inode, bytes: sent.zip(received).map(Into::into) })
}
