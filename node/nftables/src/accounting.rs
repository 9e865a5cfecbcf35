//! Read-only view of connection tracking: events, states and byte counters.
//!
//! Attribute numbers are those of `linux/netfilter/nfnetlink_conntrack.h`.

use crate::conntrack::{
    CTA_STATUS, CTA_TUPLE_ORIG, CTA_TUPLE_REPLY, IPCTNL_MSG_CT_DELETE, IPCTNL_MSG_CT_GET,
    IPS_SEEN_REPLY, end, serialize,
};
use crate::error::Error;
use crate::message::{
    HEADER_BYTES, Message, NETFILTER_HEADER_BYTES, NLM_F_DUMP, NLM_F_REQUEST, attribute, attributes,
};
use crate::set::octets;
use crate::socket::{message_type, number};
use crate::subscription::{Delivery, Subscription};
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};
use stdx::{HasFamily, IpFamily};

const NFNLGRP_CONNTRACK_NEW: u32 = 1;
const NFNLGRP_CONNTRACK_DESTROY: u32 = 3;
const IPCTNL_MSG_CT_NEW: u16 = 1 << 8;
const CTA_PROTOINFO: u16 = 4;
const CTA_COUNTERS_ORIG: u16 = 9;
const CTA_COUNTERS_REPLY: u16 = 10;
const CTA_ZONE: u16 = 18;
const IPS_ASSURED: u32 = 1 << 2;
/// Number of lookups per system call. Their responses must fit into the socket's buffer.
const LOOKUPS_PER_BATCH: usize = 128;

/// Addresses of one direction of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Tuple {
    pub protocol: u8,
    pub source: SocketAddr,
    pub destination: SocketAddr,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TcpPhase {
    Opening,
    /// At least one direction can carry data.
    Open,
    Closed,
}

/// An entry of the kernel's table.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub original: Tuple,
    pub reply: Tuple,
    pub has_reply: bool,
    /// For TCP and SCTP, whether the handshake was completed.
    pub is_assured: bool,
    pub tcp: Option<TcpPhase>,
    /// Bytes in the original and the reply direction. Only entries created with `nf_conntrack_acct` have them.
    pub bytes: Option<[u64; 2]>,
}

#[derive(Clone, Copy, Debug)]
pub enum EntryEvent {
    Created(Entry),
    Destroyed(Entry),
}

/// Observer of the default zone in the network namespace of the thread that opened it.
pub struct Accounting {
    events: Subscription,
    requests: Subscription,
}

impl Accounting {
    pub fn open() -> Result<Self, Error> {
        let events = Subscription::open()?;
        for group in [NFNLGRP_CONNTRACK_NEW, NFNLGRP_CONNTRACK_DESTROY] {
            let joined = events.netfilter.socket.add_membership(group);
            joined.map_err(|source| Error { action: "watch connections".into(), source })?;
        }
        Ok(Self { events, requests: Subscription::open()? })
    }

    /// Reads up to `limit` queued events.
    pub fn events(
        &mut self,
        limit: usize,
        read: &mut dyn FnMut(EntryEvent),
    ) -> Result<Delivery, Error> {
        self.events.drain(limit, &mut |message| match (message_type(message), parse(message)) {
            (IPCTNL_MSG_CT_NEW, Some(entry)) => read(EntryEvent::Created(entry)),
            (IPCTNL_MSG_CT_DELETE, Some(entry)) => read(EntryEvent::Destroyed(entry)),
            _ => {}
        })
    }

    /// Reads all entries. The kernel walks the table of the whole machine for it.
    pub fn list(&mut self, read: &mut dyn FnMut(Entry)) -> Result<(), Error> {
        for family in IpFamily::BOTH {
            let request = serialize(family, IPCTNL_MSG_CT_GET, NLM_F_REQUEST | NLM_F_DUMP, 0, &[]);
            self.requests.netfilter.dump(&request, 0, "list connections", |message| {
                parse(message).into_iter().for_each(&mut *read);
            })?;
        }
        Ok(())
    }

    /// Reads the entries with these original tuples, as far as they exist.
    pub fn look_up(
        &mut self,
        tuples: &[Tuple],
        read: &mut dyn FnMut(&Tuple, Option<Entry>),
    ) -> Result<(), Error> {
        for batch in tuples.chunks(LOOKUPS_PER_BATCH) {
            let requests: Vec<_> = batch.iter().zip(0..).map(|(one, at)| lookup(one, at)).collect();
            let sent = self.requests.netfilter.socket.send(&requests.concat(), 0);
            sent.map_err(|source| Error { action: "look up connections".into(), source })?;
            // The kernel has queued all responses when `send` returns.
            self.requests.drain(usize::MAX, &mut |message| {
                let Some(tuple) = batch.get(number(message, 8) as usize) else { return };
                let found = Some(message).filter(|one| message_type(one) == IPCTNL_MSG_CT_NEW);
                read(tuple, found.and_then(parse).filter(|entry| entry.original == *tuple));
            })?;
        }
        Ok(())
    }
}

/// Readable while events are queued.
impl AsFd for Accounting {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.events.netfilter.socket.as_fd()
    }
}

fn lookup(tuple: &Tuple, sequence: u32) -> Vec<u8> {
    let Tuple { protocol, source, destination } = *tuple;
    let first = if source.is_ipv4() { 1 } else { 3 };
    let mut message = Message::new();
    message.nest(CTA_TUPLE_ORIG, |inner| {
        inner.nest(1, |ip| {
            ip.raw(first, &octets(source.ip())).raw(first + 1, &octets(destination.ip()));
        });
        inner.nest(2, |transport| {
            transport.raw(1, &[protocol]).raw(2, &source.port().to_be_bytes());
            transport.raw(3, &destination.port().to_be_bytes());
        });
    });
    serialize(source.ip().family(), IPCTNL_MSG_CT_GET, NLM_F_REQUEST, sequence, message.bytes())
}

fn parse(message: &[u8]) -> Option<Entry> {
    let (mut original, mut reply, mut status) = (None, None, 0);
    let (mut tcp, mut sent, mut received) = (None, None, None);
    let bytes = |counters| Some(u64::from_be_bytes(*attribute(counters, 2)?.first_chunk()?));
    for (kind, value) in attributes(message.get(HEADER_BYTES + NETFILTER_HEADER_BYTES..)?) {
        match kind {
            CTA_TUPLE_ORIG => original = parse_tuple(value),
            CTA_TUPLE_REPLY => reply = parse_tuple(value),
            CTA_STATUS => status = u32::from_be_bytes(*value.first_chunk()?),
            CTA_PROTOINFO => tcp = parse_phase(value),
            CTA_COUNTERS_ORIG => sent = bytes(value),
            CTA_COUNTERS_REPLY => received = bytes(value),
            CTA_ZONE => return None,
            _ => {}
        }
    }
    Some(Entry {
        original: original?,
        reply: reply?,
        has_reply: status & IPS_SEEN_REPLY != 0,
        is_assured: status & IPS_ASSURED != 0,
        tcp,
        bytes: sent.zip(received).map(Into::into),
    })
}

fn parse_tuple(tuple: &[u8]) -> Option<Tuple> {
    Some(Tuple {
        protocol: *attribute(attribute(tuple, 2)?, 1)?.first()?,
        source: end(tuple, 1)?.into(),
        destination: end(tuple, 2)?.into(),
    })
}

/// Groups the values of `enum tcp_conntrack`.
fn parse_phase(info: &[u8]) -> Option<TcpPhase> {
    Some(match attribute(attribute(info, 1)?, 1)?.first()? {
        3..=6 => TcpPhase::Open,
        7 | 8 => TcpPhase::Closed,
        _ => TcpPhase::Opening,
    })
}
