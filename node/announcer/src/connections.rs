//! The TCP connections to an address, which its next holder ends.
//!
//! A client that only waits, as a watch does, sends nothing and so doesn't notice that its server has lost power. So
//! the holder tells the standbys of each connection. With each announcement, a new holder sends a *tickle* to the
//! clients of the old one, as Samba's CTDB does. The client's kernel responds, the new holder's kernel knows no such
//! connection and resets it, and the client connects again. A tickle has no effect on a connection that works.
//!
//! ```text
//! "TRC1" | records      record: is open: 1 | server: 16 + 2 | client: 16 + 2 | via: 6
//! ```
//!
//! Not handled: a stateful firewall or NAT before the client may drop a tickle.

use crate::message::{MAX_BYTES, from_bits, take, to_bits};
use crate::neighbour::Mac;
use crate::tcp::{Connection, Event};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

const MAGIC: [u8; 4] = *b"TRC1";
const RECORD_BYTES: usize = 43;
/// Above this, the oldest connection is forgotten: its client may have vanished.
const MAX_CONNECTIONS: usize = 2048;
/// Interval at which a holder lists its connections, for new standbys and lost frames.
const REPEAT_INTERVAL: Duration = Duration::from_secs(2);
/// Time after which a connection is forgotten if its holder no longer lists it.
const LIFETIME: Duration = Duration::from_secs(10);

struct Entry {
    via: Mac,
    /// Whether the connection ends at this machine.
    is_own: bool,
    seen_at: Instant,
}

#[derive(Default)]
pub(crate) struct Connections {
    all: BTreeMap<Connection, Entry>,
    repeat_at: Option<Instant>,
}

impl Connections {
    pub(crate) fn record(&mut self, event: Event, is_own: bool, now: Instant) {
        if !event.is_open {
            self.all.remove(&event.connection);
            return;
        }
        self.all.insert(event.connection, Entry { via: event.via, is_own, seen_at: now });
        if self.all.len() > MAX_CONNECTIONS
            && let Some((&oldest, _)) = self.all.iter().min_by_key(|(_, entry)| entry.seen_at)
        {
            self.all.remove(&oldest);
        }
    }

    /// Advances the time; returns the connections to list now.
    pub(crate) fn tick(&mut self, now: Instant, holds: impl Fn(IpAddr) -> bool) -> Vec<Event> {
        if self.repeat_at.is_some_and(|at| now < at) {
            return Vec::new();
        }
        self.repeat_at = Some(now + REPEAT_INTERVAL);
        self.all.retain(|connection, entry| match entry.is_own {
            true => holds(connection.server.ip()),
            false => now - entry.seen_at < LIFETIME,
        });
        self.select(true).collect()
    }

    /// The connections to this machine, or to the others.
    pub(crate) fn select(&self, is_own: bool) -> impl Iterator<Item = Event> {
        let selected = self.all.iter().filter(move |(_, entry)| entry.is_own == is_own);
        selected.map(|(&connection, entry)| Event { connection, via: entry.via, is_open: true })
    }
}

/// Payloads of as many frames as the events need.
pub(crate) fn encode(events: &[Event]) -> impl Iterator<Item = Vec<u8>> {
    events.chunks((MAX_BYTES - MAGIC.len()) / RECORD_BYTES).map(|events| {
        let mut bytes = MAGIC.to_vec();
        for event in events {
            bytes.push(event.is_open.into());
            for end in [event.connection.server, event.connection.client] {
                bytes.extend(to_bits(end.ip()).to_be_bytes());
                bytes.extend(end.port().to_be_bytes());
            }
            bytes.extend(event.via);
        }
        bytes
    })
}

pub(crate) fn decode(payload: &[u8]) -> impl Iterator<Item = Event> {
    let mut rest = payload.strip_prefix(&MAGIC).unwrap_or_default();
    std::iter::from_fn(move || {
        let is_open = take(&mut rest)? == [1];
        let mut end = || {
            let ip = from_bits(u128::from_be_bytes(take(&mut rest)?));
            Some(SocketAddr::new(ip, u16::from_be_bytes(take(&mut rest)?)))
        };
        let connection = Connection { server: end()?, client: end()? };
        Some(Event { connection, via: take(&mut rest)?, is_open })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standby_knows_the_newest_open_connections_while_the_holder_lists_them() {
        let (mut holder, mut standby, now) =
            (Connections::default(), Connections::default(), Instant::now());
        let event = |port, is_open| {
            let connection = Connection {
                server: ([192, 0, 2, 1], 1).into(),
                client: ([192, 0, 2, 2], port).into(),
            };
            Event { connection, via: [2; 6], is_open }
        };
        for port in 0..=2048 {
            holder.record(event(port, true), true, now + Duration::from_nanos(port.into()));
        }
        holder.record(event(1, false), true, now);
        for payload in encode(&holder.tick(now, |_| true)) {
            decode(&payload).for_each(|event| standby.record(event, false, now));
        }
        assert!(standby.select(false).eq((2..=2048).map(|port| event(port, true))));
        for machine in [&mut holder, &mut standby] {
            assert!(machine.tick(now + LIFETIME, |_| false).is_empty() && machine.all.is_empty());
        }
    }
}
