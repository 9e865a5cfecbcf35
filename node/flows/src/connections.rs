//! Follows each connection from its first event until it is closed, and counts it on its edge.

use crate::edges::{Counter, Edges, Loss};
use crate::owners::Owners;
use crate::sockets::Lookup;
use flows_api::Protocol;
use flows_api::report::{Key, Outcome, Owner, Route};
use nftables::{Entry, TcpPhase, Tuple};
use std::collections::{HashMap, hash_map};
use std::sync::Arc;

const MAX_CONNECTIONS: usize = 100_000;
/// Limit of lookups per tick for connections that are already counted. Bytes of the others come later.
const MAX_REPEATED_LOOKUPS: usize = 2000;
/// Ticks between lookups of an idle connection. Below the window of rates, so that those have no gaps.
const MAX_INTERVAL_TICKS: u32 = 8;
/// Default of `nf_conntrack_udp_timeout`.
const UDP_TIMEOUT_TICKS: u32 = 30;
/// Ticks after which a handshake counts as unanswered.
const HANDSHAKE_TICKS: u32 = 3;
/// Start of Linux's default `ip_local_port_range`.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

enum State {
    /// Not on an edge yet.
    Pending,
    /// Counted as unanswered, though a retransmission may still succeed.
    TimedOut,
    Counted(Counter),
}

struct Connection {
    /// The entry as last read.
    entry: Entry,
    protocol: Protocol,
    /// Whether it began during the session.
    is_new: bool,
    /// Whether the entry has the server as its source.
    is_reversed: bool,
    /// Owner of the client's socket, if it was found early.
    client: Option<Arc<Owner>>,
    state: State,
    /// Bytes that are counted or older than the session; `None` before the first reading.
    bytes: Option<[u64; 2]>,
    lookups: u32,
    interval_ticks: u32,
    due_tick: u32,
}

pub(crate) struct Connections {
    all: HashMap<Tuple, Box<Connection>>,
    tunnel_port: u16,
    ticks: u32,
}

impl Connections {
    pub(crate) fn new(tunnel_port: u16) -> Self {
        Self { all: HashMap::new(), tunnel_port, ticks: 0 }
    }

    /// Adds a connection that is older than the session.
    pub(crate) fn listed(&mut self, entry: Entry, edges: &mut Edges) {
        if entry.tcp.is_none_or(|phase| phase != TcpPhase::Closed) {
            self.insert(entry, false, edges);
        }
    }

    pub(crate) fn created(&mut self, entry: Entry, edges: &mut Edges) {
        // The kernel also creates entries in the middle of connections.
        self.insert(entry, entry.tcp != Some(TcpPhase::Open), edges);
    }

    fn insert(&mut self, entry: Entry, is_new: bool, edges: &mut Edges) {
        let Some(protocol) = Protocol::from_number(entry.original.protocol) else { return };
        let server = entry.reply.source;
        if server.ip().is_loopback()
            || (protocol, server.port()) == (Protocol::Udp, self.tunnel_port)
        {
            return;
        }
        if self.all.len() >= MAX_CONNECTIONS {
            return edges.lose(Loss::Connections);
        }
        let connection = Connection {
            entry,
            protocol,
            is_new,
            is_reversed: false,
            client: None,
            state: State::Pending,
            bytes: if is_new { Some([0, 0]) } else { entry.bytes },
            lookups: 0,
            interval_ticks: 1,
            due_tick: 0,
        };
        self.all.insert(entry.original, Box::new(connection));
    }

    /// Looks for the process of a connection that has just begun.
    pub(crate) fn find_client(&mut self, tuple: &Tuple, owners: &mut Owners) {
        if let Some(connection) = self.all.get_mut(tuple) {
            connection.client = owners.sample(tuple);
        }
    }

    pub(crate) fn destroyed(&mut self, entry: Entry, owners: &mut Owners, edges: &mut Edges) {
        if let Some(mut connection) = self.all.remove(&entry.original) {
            connection.update(entry, true, owners, edges);
        }
    }

    /// Begins a tick, and returns the connections to look up.
    pub(crate) fn tick(&mut self) -> Vec<Tuple> {
        self.ticks += 1;
        let due = self.all.iter().filter(|(_, one)| one.due_tick <= self.ticks);
        let mut due: Vec<_> = due.map(|(tuple, one)| (one.due_tick, tuple)).collect();
        let limit = due.iter().filter(|(tick, _)| *tick == 0).count() + MAX_REPEATED_LOOKUPS;
        if due.len() > limit {
            due.select_nth_unstable_by_key(limit, |(tick, _)| *tick);
        }
        due.into_iter().take(limit).map(|(_, tuple)| *tuple).collect()
    }

    pub(crate) fn looked_up(
        &mut self,
        tuple: &Tuple,
        entry: Option<Entry>,
        owners: &mut Owners,
        edges: &mut Edges,
    ) {
        let hash_map::Entry::Occupied(mut slot) = self.all.entry(*tuple) else { return };
        let connection = slot.get_mut();
        connection.lookups += 1;
        let is_kept = match entry {
            Some(entry) => {
                connection.update(entry, entry.tcp == Some(TcpPhase::Closed), owners, edges)
            }
            // The event of its end is probably queued, and has the outcome.
            None => connection.lookups <= HANDSHAKE_TICKS,
        };
        connection.due_tick = self.ticks + connection.interval_ticks;
        if !is_kept {
            slot.remove();
        }
    }
}

impl Connection {
    /// Owns the transitions of [`State`]. Returns whether the connection must be looked up again.
    fn update(
        &mut self,
        entry: Entry,
        has_ended: bool,
        owners: &mut Owners,
        edges: &mut Edges,
    ) -> bool {
        self.entry = entry;
        let carries_data = self.protocol == Protocol::Udp || entry.is_assured;
        // A container may connect before the agent knows that it runs, and a lasting connection would keep the error.
        let is_early =
            self.is_new && self.lookups < 2 && !has_ended && self.protocol != Protocol::Udp;
        match self.state {
            State::Pending | State::TimedOut if carries_data && !is_early => {
                if !self.is_new && (has_ended || self.is_stale(owners)) {
                    return false;
                }
                self.is_reversed = self.looks_reversed(owners);
                let outcome = if entry.has_reply { Outcome::Answered } else { Outcome::Unanswered };
                let Some(counter) = edges.counter(self.key(outcome, has_ended, owners)) else {
                    return false;
                };
                counter.add(self.is_new.into(), [0, 0]);
                self.state = State::Counted(counter);
            }
            State::Pending if has_ended || self.lookups >= HANDSHAKE_TICKS => {
                let key = self.is_new.then(|| self.key(Outcome::Unanswered, has_ended, owners));
                if let Some(counter) = key.and_then(|key| edges.counter(key)) {
                    counter.add(1, [0, 0]);
                }
                (self.state, self.interval_ticks) = (State::TimedOut, MAX_INTERVAL_TICKS);
            }
            State::Pending if self.client.is_none() => {
                self.client = owners.connected(&entry.original)
            }
            _ => {}
        }
        self.count_bytes(owners);
        !has_ended
    }

    fn count_bytes(&mut self, owners: &mut Owners) {
        let State::Counted(counter) = &self.state else { return };
        let now = self.entry.bytes.or_else(|| self.socket_bytes(owners));
        let mut added = now
            .zip(self.bytes)
            .map_or([0, 0], |(now, before)| [0, 1].map(|at| now[at].saturating_sub(before[at])));
        if self.is_reversed {
            added.reverse();
        }
        counter.add(0, added);
        self.bytes = now.or(self.bytes);
        self.interval_ticks = match (added, self.protocol) {
            // Mostly one query with its response; thousands would take the lookups of active connections.
            ([0, 0], Protocol::Udp) if self.is_new && self.lookups == 2 => UDP_TIMEOUT_TICKS,
            ([0, 0], _) => MAX_INTERVAL_TICKS.min(2 * self.interval_ticks),
            _ => 1,
        };
    }

    /// Counters of a local TCP socket, for an entry that is older than accounting.
    fn socket_bytes(&self, owners: &mut Owners) -> Option<[u64; 2]> {
        if self.protocol != Protocol::Tcp {
            return None;
        }
        let of_client = owners.socket(&self.entry.original).bytes();
        of_client.or_else(|| {
            owners.socket(&self.entry.reply).bytes().map(|[sent, received]| [received, sent])
        })
    }

    /// Entries of a killed Pod stay for days, and another Pod may have its address by now.
    fn is_stale(&self, owners: &mut Owners) -> bool {
        let ends = [self.entry.original, self.entry.reply];
        self.protocol == Protocol::Tcp
            && ends
                .iter()
                .any(|end| matches!(owners.socket(end), Lookup::Missing | Lookup::Listening { .. }))
    }

    /// The entry of a connection that is older than tracking has the direction of the first packet seen.
    fn looks_reversed(&self, owners: &mut Owners) -> bool {
        let Entry { original, reply, .. } = &self.entry;
        !self.is_new
            && self.protocol == Protocol::Tcp
            && original.source.port() < FIRST_EPHEMERAL_PORT
            && original.destination.port() >= FIRST_EPHEMERAL_PORT
            && (matches!(owners.listener(original), Lookup::Listening { .. })
                || owners.listener(reply) == Lookup::Missing)
    }

    fn key(&self, outcome: Outcome, has_ended: bool, owners: &mut Owners) -> Key {
        let Entry { mut original, mut reply, .. } = self.entry;
        if self.is_reversed {
            std::mem::swap(&mut original, &mut reply);
        }
        let (mut client, mut server) = (self.client.clone().filter(|_| !self.is_reversed), None);
        if !has_ended {
            client = owners.connected(&original).or(client);
        }
        if outcome == Outcome::Answered || self.protocol == Protocol::Udp {
            server = owners.listening(&reply).or_else(|| owners.connected(&reply));
        }
        let protocol = self.protocol;
        Key {
            original: Route {
                protocol,
                source: original.source.ip(),
                destination: original.destination,
            },
            translated: Route {
                protocol,
                source: reply.destination.ip(),
                destination: reply.source,
            },
            client: client.or_else(|| owners.of_address(original.source.ip())),
            server: server.or_else(|| owners.of_address(reply.source.ip())),
            outcome,
        }
    }
}
