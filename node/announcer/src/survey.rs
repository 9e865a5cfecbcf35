//! Questions about an address before it is announced. The functions block.

use crate::link::{self, Link};
use crate::neighbour::{self, ARP, IPV6, Packet};
use crate::socket::PacketSocket;
use ipnet::IpNet;
use nix::poll::{PollFd, PollFlags, ppoll};
use std::time::{Duration, Instant};
use std::{io, net::IpAddr, os::fd::AsFd};

const PROBES: usize = 3;
const PROBE_TIMEOUT: Duration = Duration::from_millis(100);

/// An Ethernet interface whose subnet contains an address.
#[derive(Clone, Debug)]
pub struct Interface {
    pub index: u32,
    /// The machine's own address, with its prefix length.
    pub subnet: IpNet,
    link: Link,
}

impl Interface {
    /// The interface with the narrowest subnet around an address; of equal ones, that with `own_address`.
    pub fn around(address: IpAddr, own_address: Option<IpAddr>) -> io::Result<Option<Self>> {
        let links = link::list()?;
        let all =
            links.iter().flat_map(|link| link.subnets.iter().map(move |subnet| (link, *subnet)));
        let around = all.filter(|(_, subnet)| subnet.contains(&address));
        let best = around
            .max_by_key(|(_, subnet)| (subnet.prefix_len(), Some(subnet.addr()) == own_address));
        Ok(best.map(|(link, subnet)| Self {
            index: link.address.ifindex() as u32,
            subnet,
            link: link.clone(),
        }))
    }

    /// Whether the address is assigned to this interface.
    pub fn has(&self, address: IpAddr) -> bool {
        self.link.has(address)
    }

    /// Updates the neighbours' caches for the machine's own address. Needs `CAP_NET_RAW`.
    pub fn announce_own_address(&self) -> io::Result<()> {
        let own = self.subnet.addr();
        let socket = PacketSocket::open(&self.link, if own.is_ipv4() { ARP } else { IPV6 })?;
        neighbour::announcements(self.link.mac, own).iter().try_for_each(|frame| socket.send(frame))
    }

    /// Whether another machine of the segment responds for an address within 300 ms. Needs `CAP_NET_RAW`.
    pub fn has_neighbour(&self, address: IpAddr) -> io::Result<bool> {
        let socket = PacketSocket::open(&self.link, if address.is_ipv4() { ARP } else { IPV6 })?;
        let Some(probe) = neighbour::request(self.link.mac, self.subnet.addr(), address) else {
            return Ok(false);
        };
        let response = Some(Packet::Response(address));
        for _ in 0..PROBES {
            socket.send(&probe)?;
            let end = Instant::now() + PROBE_TIMEOUT;
            while let Some(left) = end.checked_duration_since(Instant::now()) {
                // An interruption is only an early check.
                let _ = ppoll(
                    &mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)],
                    Some(left.into()),
                    None,
                );
                if socket.receive().iter().any(|frame| neighbour::parse(frame) == response) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
