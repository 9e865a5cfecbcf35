//! Notifications of changes that other programs make to the rule set, such as a firewall's reload.

use crate::batch::NFT_MSG_DELRULE;
use crate::chains::SIBLING_PREFIX;
use crate::error::Error;
use crate::message::{HEADER_BYTES, NETFILTER_HEADER_BYTES, attribute, text};
use crate::socket::{Netfilter, message_type, messages_in, number};
use netlink_sys::{Socket, SocketAddr};
use nix::sys::socket::{MsgFlags, recv};
use std::io;
use std::os::fd::AsRawFd;
use tokio::io::{Interest, unix::AsyncFd};

/// Multicast group of nf_tables.
const NFNLGRP_NFTABLES: u32 = 7;
/// Offset in a header of the port of the socket that has caused a notification.
const PORT_OFFSET: usize = 12;
/// Attribute with the table's name, in messages about tables, chains, rules, sets and elements.
const TABLE_ATTRIBUTE: u16 = 1;
const MAX_DATAGRAM_BYTES: usize = 64 << 10;

/// Place of a change by another program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ForeignChange {
    /// Chains or rules of another table, or unknown because notifications were lost.
    Elsewhere,
    OwnTable,
}

pub struct Monitor {
    socket: AsyncFd<Socket>,
    /// Port of the socket through which the owner of the table makes its changes.
    own_port: u32,
    table: String,
    buffer: Vec<u8>,
}

impl Monitor {
    /// Subscribes to the changes that are not made through `own`. `table` may have any family.
    #[expect(deprecated, reason = "its replacement is unsafe; the socket owns its descriptor")]
    pub fn open(own: &Netfilter, table: &str) -> Result<Self, Error> {
        let failed = |source| Error { action: "watch the rule set".into(), source };
        let mut address = SocketAddr::new(0, 0);
        own.socket.get_address(&mut address).map_err(failed)?;
        let socket = Netfilter::open()?.socket;
        socket.add_membership(NFNLGRP_NFTABLES).map_err(failed)?;
        Ok(Self {
            socket: AsyncFd::with_interest(socket, Interest::READABLE).map_err(failed)?,
            own_port: address.port_number(),
            table: table.to_owned(),
            buffer: vec![0; MAX_DATAGRAM_BYTES],
        })
    }

    /// Waits for a change. Cancel safe.
    pub async fn next(&mut self) -> ForeignChange {
        loop {
            let buffer = &mut self.buffer;
            let read = |socket: &Socket| {
                recv(socket.as_raw_fd(), buffer, MsgFlags::MSG_DONTWAIT).map_err(io::Error::from)
            };
            let Ok(length) = self.socket.async_io(Interest::READABLE, read).await else {
                return ForeignChange::Elsewhere;
            };
            let changes = messages_in(&self.buffer[..length]).filter_map(|one| self.classify(one));
            if let Some(change) = changes.max() {
                return change;
            }
        }
    }

    fn classify(&self, message: &[u8]) -> Option<ForeignChange> {
        // Port 0 is the kernel itself.
        if [0, self.own_port].contains(&number(message, PORT_OFFSET)) {
            return None;
        }
        let attributes = message.get(HEADER_BYTES + NETFILTER_HEADER_BYTES..)?;
        let table = text(attribute(attributes, TABLE_ATTRIBUTE)?);
        if table == self.table {
            return Some(ForeignChange::OwnTable);
        }
        // The higher types are about sets, other objects and the ends of transactions.
        let changes_rules = message_type(message) & 0xff <= NFT_MSG_DELRULE;
        (changes_rules && !table.starts_with(SIBLING_PREFIX)).then_some(ForeignChange::Elsewhere)
    }
}
