//! The elections on one interface, connected to its sockets.

use crate::connections::{self, Connections};
use crate::election::{Action, Election, Local, Peer};
use crate::link::Link;
use crate::message::{self, Claim, Message};
use crate::neighbour::{self, ARP, BROADCAST, HEADER_BYTES, IPV6, Packet};
use crate::plan::Plan;
use crate::socket::{self, PacketSocket};
use crate::tcp;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use std::{io, net::IpAddr};
use stdx::FailureLog;

pub(crate) struct Segment {
    link: Link,
    messages: PacketSocket,
    arp: PacketSocket,
    /// Opened for the first IPv6 address, because its filter runs for every IPv6 packet.
    ndp: Option<PacketSocket>,
    /// Sockets that see the connections to each address; `None` if connections are left alone.
    taps: Option<BTreeMap<IpAddr, PacketSocket>>,
    connections: Connections,
    memberships: Vec<socket2::Socket>,
    elections: BTreeMap<IpAddr, Election>,
    /// Addresses whose use by another group was logged.
    contested: BTreeSet<IpAddr>,
    failures: FailureLog,
}

impl Segment {
    pub(crate) fn open(link: &Link, resets: bool) -> io::Result<Self> {
        Ok(Self {
            link: link.clone(),
            messages: PacketSocket::open(link, message::ETHERTYPE)?,
            arp: PacketSocket::open(link, ARP)?,
            ndp: None,
            taps: resets.then(BTreeMap::new),
            connections: Connections::default(),
            memberships: Vec::new(),
            elections: BTreeMap::new(),
            contested: BTreeSet::new(),
            failures: FailureLog::new(format!("announcement on interface {}", link.name)),
        })
    }

    /// Joins the elections of these addresses, and leaves all others.
    pub(crate) fn update(
        &mut self,
        link: &Link,
        addresses: &BTreeSet<IpAddr>,
        plan: &Plan,
        local: Local,
    ) -> io::Result<()> {
        self.link = link.clone();
        let released = self.held().filter(|address| !addresses.contains(address));
        let released = released.map(|address| (address, Claim::Release)).collect();
        self.broadcast(released, plan, local);
        self.elections.retain(|address, _| addresses.contains(address));
        self.contested.retain(|address| addresses.contains(address));
        for &address in addresses {
            self.elections.entry(address).or_insert_with(|| Election::new(address, local));
        }
        self.memberships = socket::join_groups(link, addresses.iter().copied())?;
        if self.ndp.is_none() && !self.memberships.is_empty() {
            self.ndp = Some(PacketSocket::open(link, IPV6)?);
        }
        if let Some(taps) = self.taps.as_mut().filter(|taps| !taps.keys().eq(addresses)) {
            let open = |&address| Ok((address, PacketSocket::of_connections(link, address)?));
            *taps = addresses.iter().map(open).collect::<io::Result<_>>()?;
        }
        Ok(())
    }

    /// Tells the standbys to take over, at once or after a grace period.
    pub(crate) fn leave(&mut self, grace: Duration, plan: &Plan, local: Local) {
        let claim = |address| match self.link.source_for(address) {
            Some(host) if !grace.is_zero() => (address, Claim::Pause { grace, host }),
            _ => (address, Claim::Release),
        };
        let claims = self.held().map(claim).collect();
        self.broadcast(claims, plan, local);
    }

    pub(crate) fn held(&self) -> impl Iterator<Item = IpAddr> {
        self.elections.iter().filter(|(_, one)| one.is_holder()).map(|(address, _)| *address)
    }

    pub(crate) fn sockets(&self) -> impl Iterator<Item = &PacketSocket> {
        [&self.messages, &self.arp]
            .into_iter()
            .chain(&self.ndp)
            .chain(self.taps.iter().flat_map(BTreeMap::values))
    }

    pub(crate) fn next_takeover(&self) -> Option<Instant> {
        self.elections.values().filter_map(Election::takeover_at).min()
    }

    pub(crate) fn stalled(&mut self, duration: Duration, now: Instant) {
        self.elections.values_mut().for_each(|election| election.stalled(duration, now));
    }

    /// Handles waiting frames, then timers. Claims come first, so that a replaced holder responds to no request.
    pub(crate) fn step(&mut self, plan: &Plan, local: Local, is_heartbeat: bool) {
        let mut claims = Vec::new();
        for frame in self.messages.receive() {
            let payload = frame.get(HEADER_BYTES..).unwrap_or_default();
            if let Some(message) = Message::decode(payload) {
                claims.extend(self.receive(&message, plan, local));
            }
            for event in connections::decode(payload) {
                if self.elections.contains_key(&event.connection.server.ip()) {
                    self.connections.record(event, false, local.now);
                }
            }
        }
        let mut frames = self.respond_to_neighbours(local.now);
        frames.extend(self.share_connections(local.now));
        let mut probed = BTreeSet::new();
        for (&address, election) in &mut self.elections {
            for action in election.tick(local, is_heartbeat) {
                match action {
                    Action::Send(claim) => claims.push((address, claim)),
                    Action::Announce => {
                        frames.extend(neighbour::announcements(self.link.mac, address));
                        let lost = self
                            .connections
                            .select(false)
                            .filter(|one| one.connection.server.ip() == address);
                        frames.extend(
                            lost.filter_map(|one| {
                                tcp::tickle(self.link.mac, one.via, one.connection)
                            }),
                        );
                    }
                    Action::Probe(host) => probed.extend([host]),
                }
            }
        }
        let probe = |host| neighbour::request(self.link.mac, self.link.source_for(host)?, host);
        frames.extend(probed.into_iter().filter_map(probe));
        self.broadcast(claims, plan, local);
        for frame in frames {
            self.failures.record(&self.arp.send(&frame));
        }
    }

    /// Passes a message to the elections; returns their responses.
    fn receive(&mut self, message: &Message, plan: &Plan, local: Local) -> Vec<(IpAddr, Claim)> {
        let is_outranked = !plan.preferred.contains(message.sender)
            && own_revision(plan, local) > message.revision;
        let peer = Peer { name: message.sender, is_outranked };
        let mut responses = Vec::new();
        for &(address, claim) in &message.claims {
            let Some(election) = self.elections.get_mut(&address) else { continue };
            if message.group != plan.group {
                if self.contested.insert(address) {
                    tracing::warn!(%address, machine = ?peer.name, "another cluster announces the same address");
                }
            } else if peer.name != local.name {
                responses
                    .extend(election.receive(claim, peer, local).map(|claim| (address, claim)));
            }
        }
        responses
    }

    /// Frames that tell the standbys of this machine's connections.
    fn share_connections(&mut self, now: Instant) -> Vec<Vec<u8>> {
        let holds = |address| self.elections.get(&address).is_some_and(Election::is_holder);
        let mut events = self.connections.tick(now, holds);
        let frames = self.taps.iter().flat_map(BTreeMap::values).flat_map(PacketSocket::receive);
        for event in frames.filter_map(|frame| tcp::parse(&frame)) {
            self.connections.record(event, true, now);
            events.push(event);
        }
        let frame = |payload: Vec<u8>| {
            neighbour::frame(self.link.mac, BROADCAST, message::ETHERTYPE, &payload)
        };
        connections::encode(&events).map(frame).collect()
    }

    fn respond_to_neighbours(&mut self, now: Instant) -> Vec<Vec<u8>> {
        let mut responses = Vec::new();
        for frame in self.ndp.iter().chain([&self.arp]).flat_map(PacketSocket::receive) {
            match neighbour::parse(&frame) {
                Some(Packet::Request { target, from })
                    if self.elections.get(&target).is_some_and(Election::is_holder) =>
                {
                    responses.extend(neighbour::responses(self.link.mac, target, from));
                }
                Some(Packet::Response(host)) if !self.elections.contains_key(&host) => {
                    self.elections.values_mut().for_each(|one| one.host_responded(host, now));
                }
                _ => {}
            }
        }
        responses
    }

    fn broadcast(&mut self, claims: Vec<(IpAddr, Claim)>, plan: &Plan, local: Local) {
        let revision = own_revision(plan, local);
        let message = Message { group: &plan.group, sender: local.name, revision, claims };
        for payload in message.encode() {
            let frame = neighbour::frame(self.link.mac, BROADCAST, message::ETHERTYPE, &payload);
            self.failures.record(&self.messages.send(&frame));
        }
    }
}

/// [`Message::revision`] of this machine.
fn own_revision(plan: &Plan, local: Local) -> u64 {
    if plan.preferred.contains(local.name) { plan.revision } else { 0 }
}
