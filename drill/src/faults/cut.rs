//! Network partitions as nftables rules that the kernel ends by itself.
//!
//! Rules apply only to packets that match the set `active`, whose elements have a timeout. They name the cluster's
//! ports and Pod ranges, so that SSH and the machine's other services stay reachable.

use ipnet::IpNet;
use nftables::{
    Batch, DataType, Element, Expressions, Family, Hook, Meta, Netfilter, Register, SetSpec,
    Verdict,
};
use nix::unistd::{Gid, getgid, setegid};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use stdx::HasFamily;

use crate::target::MAX_DURATION;

const TABLE: &str = "trireme-drill";
const ACTIVE: &str = "active";
/// The kernel rounds timeouts down to ticks of up to 10 ms, and zero is no timeout.
const MIN_DURATION: Duration = Duration::from_millis(20);
const SCRATCH: Register = Register(0);
const TCP: u8 = 6;
/// ICMP, TCP, UDP, ICMPv6 and SCTP.
const PROTOCOLS: [u8; 5] = [1, TCP, 17, 58, 132];
const SSH_PORT: u16 = 22;
const LOOPBACK_INDEX: u32 = 1;
/// Group of an [`Exemption`], from a range that neither Debian nor systemd assigns.
const EXEMPT_GROUP: u32 = 65_529;

/// A partition between some hosts, the *near side*, and all others. Each host of the near side starts it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// TCP servers of the cluster, on both sides.
    pub servers: BTreeSet<SocketAddr>,
    /// Addresses of the near side.
    pub hosts: BTreeSet<IpAddr>,
    /// Pod ranges of the near side, as addresses and prefix lengths.
    pub pods: BTreeSet<(IpAddr, u8)>,
    /// Whether the packets of the near side still leave it.
    pub is_one_way: bool,
    /// Mark of the frames with which a host keeps its virtual addresses.
    pub frame_mark: Option<u32>,
}

/// Source or destination of a packet.
#[derive(Clone, Copy)]
enum End {
    Source,
    Destination,
}

impl End {
    fn is_in(self, range: IpNet) -> Expressions {
        let rule = Expressions::new().family(SCRATCH, range.family());
        match self {
            Self::Source => rule.source_in(SCRATCH, range, true),
            Self::Destination => rule.destination_in(SCRATCH, range, true),
        }
    }

    fn has_port(self, rule: Expressions, port: u16) -> Expressions {
        let tcp = rule.meta(SCRATCH, Meta::Protocol).equal(SCRATCH, &[TCP]);
        let loaded = match self {
            Self::Source => tcp.source_port(SCRATCH),
            Self::Destination => tcp.port(SCRATCH),
        };
        loaded.equal(SCRATCH, &port.to_be_bytes())
    }
}

impl Cut {
    /// Starts the cut in the network namespace of this thread, in place of an earlier one.
    pub fn start(&self, duration: Duration) -> io::Result<()> {
        let interfaces = interfaces()?;
        let own = self.servers.iter().filter(|server| interfaces.contains_key(&server.ip()));
        let ports = own.map(SocketAddr::port).filter(|port| *port != SSH_PORT).collect();
        let mut netfilter = Netfilter::open().map_err(failed)?;
        netfilter.commit(self.packet_rules(&ports, duration)).map_err(failed)?;
        let devices = self.hosts.iter().filter_map(|host| interfaces.get(host)).collect();
        if let Some(mark) = self.frame_mark.filter(|_| !self.is_one_way)
            && let Err(error) = netfilter.commit(frame_rules(mark, &devices, duration))
        {
            tracing::warn!(
                error = stdx::chain(&error),
                "announcements of addresses not cut; that needs Linux 5.16"
            );
        }
        Ok(())
    }

    /// Removes any cut from the network namespace of this thread.
    pub fn end() -> io::Result<()> {
        let mut netfilter = Netfilter::open().map_err(failed)?;
        let mut delete = |mut batch: Batch| {
            batch.new_table();
            batch.delete_table();
            netfilter.commit(batch)
        };
        let deleted = delete(Batch::new(Family::Inet, TABLE));
        // The kernel may lack this family.
        let _ = delete(Batch::netdev(TABLE));
        deleted.map_err(failed)
    }

    fn pod_ranges(&self) -> impl Iterator<Item = IpNet> {
        self.pods.iter().filter_map(|(address, length)| IpNet::new(*address, *length).ok())
    }

    fn packet_rules(&self, own_ports: &BTreeSet<u16>, duration: Duration) -> Batch {
        let mut batch = Batch::new(Family::Inet, TABLE);
        let protocols = PROTOCOLS.map(|protocol| Element::new(vec![protocol]));
        new_table(&mut batch, DataType::Protocol, &protocols, duration);
        let exempt =
            || Expressions::new().socket_group(SCRATCH).equal(SCRATCH, &EXEMPT_GROUP.to_ne_bytes());
        let is_local = |rule: Expressions, key| {
            rule.meta(SCRATCH, key).equal(SCRATCH, &LOOPBACK_INDEX.to_ne_bytes())
        };
        let to_own = own_ports
            .iter()
            .map(|port| End::Destination.has_port(is_local(exempt(), Meta::OutputIndex), *port));
        chain(&mut batch, "from-drill", Hook::Output, [], to_own);
        let directions = [
            ("to", Hook::Input, Meta::InputIndex, End::Destination, End::Source),
            ("from", Hook::Output, Meta::OutputIndex, End::Source, End::Destination),
        ];
        for (name, hook, interface, own, peer) in
            directions.into_iter().take(if self.is_one_way { 1 } else { 2 })
        {
            let near = || {
                self.hosts
                    .iter()
                    .copied()
                    .map(IpNet::from)
                    .chain(self.pod_ranges())
                    .map(|range| peer.is_in(range))
            };
            let as_server = own_ports.iter().map(|port| own.has_port(Expressions::new(), *port));
            let as_client = self
                .servers
                .iter()
                .map(|server| peer.has_port(peer.is_in(server.ip().into()), server.port()));
            let spared = near().chain([exempt(), is_local(Expressions::new(), interface)]);
            chain(&mut batch, &format!("{name}-host"), hook, spared, as_server.chain(as_client));
            // The operator may come through a Pod.
            let ssh = [own, peer].map(|end| end.has_port(Expressions::new(), SSH_PORT));
            let pods = self.pod_ranges().map(|range| own.is_in(range));
            chain(&mut batch, &format!("{name}-pods"), Hook::Forward, near().chain(ssh), pods);
        }
        batch
    }
}

/// Rules against marked frames, which pass no hook of IP.
fn frame_rules(mark: u32, devices: &BTreeSet<&String>, duration: Duration) -> Batch {
    let mut batch = Batch::netdev(TABLE);
    new_table(&mut batch, DataType::Number, &[Element::new(mark.to_ne_bytes().to_vec())], duration);
    let rule = Expressions::new()
        .meta(SCRATCH, Meta::Mark)
        .in_set(ACTIVE, SCRATCH)
        .verdict(&Verdict::Drop);
    for device in devices {
        let name = format!("from-{device}");
        batch.egress_chain(&name, device);
        batch.rule(&name, &rule);
    }
    batch
}

fn new_table(batch: &mut Batch, key: DataType, active: &[Element], duration: Duration) {
    let set = SetSpec::new(ACTIVE, &[key])
        .expiring(duration.clamp(MIN_DURATION, MAX_DURATION).as_millis() as u64);
    batch.replace_table();
    batch.set(&set);
    batch.add(&set, active);
}

fn chain(
    batch: &mut Batch,
    name: &str,
    hook: Hook,
    spared: impl IntoIterator<Item = Expressions>,
    dropped: impl Iterator<Item = Expressions>,
) {
    batch.base_chain(name, "filter", hook, 0);
    let is_over = Expressions::new().meta(SCRATCH, Meta::Protocol).not_in_set(ACTIVE, SCRATCH);
    std::iter::once(is_over)
        .chain(spared)
        .for_each(|rule| batch.rule(name, &rule.verdict(&Verdict::Accept)));
    dropped.for_each(|rule| batch.rule(name, &rule.verdict(&Verdict::Drop)));
}

/// Name of the interface of each address in this thread's network namespace.
fn interfaces() -> io::Result<BTreeMap<IpAddr, String>> {
    let found = nix::ifaddrs::getifaddrs()?.filter_map(|one| {
        let address = one.address?;
        let ipv4 = address.as_sockaddr_in().map(|address| IpAddr::from(address.ip()));
        let ip = ipv4.or(address.as_sockaddr_in6().map(|address| address.ip().into()))?;
        Some((ip, one.interface_name.split(':').next()?.to_owned()))
    });
    Ok(found.collect())
}

fn failed(error: nftables::Error) -> io::Error {
    io::Error::new(error.source.kind(), format!("nftables: {}", stdx::chain(&error)))
}

/// Puts the connections that this process opens meanwhile on the far side of a cut of its own machine.
///
/// It changes the effective group, which reaches the sockets of every library, but also new files and processes.
#[derive(Debug)]
pub struct Exemption(());

impl Exemption {
    /// Needs root.
    pub fn take() -> io::Result<Self> {
        setegid(Gid::from_raw(EXEMPT_GROUP))?;
        Ok(Self(()))
    }
}

impl Drop for Exemption {
    fn drop(&mut self) {
        // A return to the real group is always permitted.
        let _ = setegid(getgid());
    }
}
