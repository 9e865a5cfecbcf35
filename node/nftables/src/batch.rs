//! Transactions of nf_tables: messages between a begin and an end, each with a label for error
//! messages.
//!
//! Attribute numbers are the `NFTA_*` constants of `linux/netfilter/nf_tables.h`.

use crate::expr::Expressions;
use crate::family::Family;
use crate::message::{Message, NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, user_data};
use crate::set::{Element, SetSpec};
use std::borrow::Cow;

const NFNL_SUBSYS_NFTABLES: u16 = 10;
const NFT_MSG_NEWTABLE: u16 = 0;
const NFT_MSG_GETTABLE: u16 = 1;
const NFT_MSG_DELTABLE: u16 = 2;
const NFT_MSG_NEWCHAIN: u16 = 3;
pub(crate) const NFT_MSG_GETCHAIN: u16 = 4;
const NFT_MSG_DELCHAIN: u16 = 5;
const NFT_MSG_NEWRULE: u16 = 6;
pub(crate) const NFT_MSG_GETRULE: u16 = 7;
pub(crate) const NFT_MSG_DELRULE: u16 = 8;
const NFT_MSG_NEWSET: u16 = 9;
const NFT_MSG_DELSET: u16 = 11;
const NFT_MSG_NEWSETELEM: u16 = 12;
const NFT_MSG_DELSETELEM: u16 = 14;
const NFNL_MSG_BATCH_BEGIN: u16 = 0x10;
const NFNL_MSG_BATCH_END: u16 = 0x11;
const NLM_F_CREATE: u16 = 0x400;
const NLM_F_APPEND: u16 = 0x800;
/// Maximum number of elements per message. An attribute is limited to 64 KiB, an element takes less
/// than 512 bytes.
const MAX_ELEMENTS_PER_MESSAGE: usize = 127;
/// Longest comment that `nft` accepts.
const MAX_COMMENT_BYTES: usize = 127;

/// Point on a packet's path at which the kernel calls base chains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    Prerouting = 0,
    Input = 1,
    Forward = 2,
    Output = 3,
    Postrouting = 4,
}

/// A transaction on one table.
pub struct Batch {
    /// `NFPROTO_*` constant.
    family: u8,
    table: String,
    /// Type, flags and payload of each message.
    messages: Vec<(u16, u16, Vec<u8>)>,
    labels: Vec<Cow<'static, str>>,
    sets: u32,
}

impl Batch {
    /// An empty transaction.
    pub fn new(family: Family, table: &str) -> Self {
        let (family, table) = (family as u8, table.to_owned());
        Self { family, table, messages: Vec::new(), labels: Vec::new(), sets: 0 }
    }

    /// An empty transaction on a table that sees the frames of interfaces.
    pub fn netdev(table: &str) -> Self {
        const NFPROTO_NETDEV: u8 = 5;
        Self { family: NFPROTO_NETDEV, ..Self::new(Family::Inet, table) }
    }

    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Creates the table unless it exists.
    pub fn new_table(&mut self) {
        let mut message = Message::new();
        message.text(1, &self.table).u32(2, 0);
        self.push(NFT_MSG_NEWTABLE, NLM_F_CREATE, &message, "create the table");
    }

    /// Deletes the table with its content.
    pub fn delete_table(&mut self) {
        let mut message = Message::new();
        message.text(1, &self.table);
        self.push(NFT_MSG_DELTABLE, 0, &message, "delete the table");
    }

    /// Replaces the table, if it exists, by an empty one.
    pub fn replace_table(&mut self) {
        // Deleting a missing table would fail.
        self.new_table();
        self.delete_table();
        self.new_table();
    }

    /// Deletes all rules of a chain.
    pub fn flush_chain(&mut self, name: &str) {
        let mut message = Message::new();
        message.text(1, &self.table).text(2, name);
        self.push(NFT_MSG_DELRULE, 0, &message, format!("flush chain {name}"));
    }

    /// Deletes a chain with its rules. Fails if a rule or element refers to it.
    pub fn delete_chain(&mut self, name: &str) {
        let mut message = Message::new();
        message.text(1, &self.table).text(3, name);
        self.push(NFT_MSG_DELCHAIN, 0, &message, format!("delete chain {name}"));
    }

    /// Creates a regular chain.
    pub fn chain(&mut self, name: &str) {
        let mut message = Message::new();
        message.text(1, &self.table).text(3, name);
        self.push(NFT_MSG_NEWCHAIN, NLM_F_CREATE, &message, format!("create chain {name}"));
    }

    /// Creates a base chain, which the kernel calls for every packet at a hook.
    pub fn base_chain(&mut self, name: &str, chain_type: &str, hook: Hook, priority: i32) {
        let mut message = Message::new();
        message.text(1, &self.table).text(3, name);
        message.nest(4, |hook_attributes| {
            hook_attributes.u32(1, hook as u32).u32(2, priority.cast_unsigned());
        });
        message.text(7, chain_type);
        self.push(
            NFT_MSG_NEWCHAIN,
            NLM_F_CREATE,
            &message,
            format!("create chain {name} ({chain_type})"),
        );
    }

    /// Creates a base chain of a [`netdev`](Self::netdev) table for the frames that an interface sends.
    pub fn egress_chain(&mut self, name: &str, interface: &str) {
        const NF_NETDEV_EGRESS: u32 = 1;
        let mut message = Message::new();
        message.text(1, &self.table).text(3, name).text(7, "filter");
        message.nest(4, |hook| _ = hook.u32(1, NF_NETDEV_EGRESS).u32(2, 0).text(3, interface));
        self.push(
            NFT_MSG_NEWCHAIN,
            NLM_F_CREATE,
            &message,
            format!("create chain {name} (egress)"),
        );
    }

    /// Appends a rule to a chain.
    pub fn rule(&mut self, chain: &str, expressions: &Expressions) {
        self.commented_rule(chain, expressions, "");
    }

    /// Appends a rule with a comment to a chain.
    pub fn commented_rule(&mut self, chain: &str, expressions: &Expressions, comment: &str) {
        self.insert_rule(chain, None, expressions, comment);
    }

    /// Adds a rule before the one with a handle, or at the end. A long comment is truncated.
    pub fn insert_rule(
        &mut self,
        chain: &str,
        before: Option<u64>,
        expressions: &Expressions,
        comment: &str,
    ) {
        let mut message = Message::new();
        if let Some(handle) = before {
            message.u64(6, handle);
        }
        message.text(1, &self.table).text(2, chain);
        message.nest(4, |list| {
            for (name, data) in expressions.list() {
                list.nest(1, |one| {
                    one.text(1, name).raw(2 | 0x8000, data.bytes());
                });
            }
        });
        if !comment.is_empty() {
            let comment = &comment[..comment.floor_char_boundary(MAX_COMMENT_BYTES)];
            message.raw(7, &user_data(0, &[comment.as_bytes(), &[0]].concat()));
        }
        let names: Vec<&str> = expressions.list().map(|(name, _)| name).collect();
        let label = format!("add a rule to chain {chain} ({})", names.join(" "));
        let place = if before.is_some() { 0 } else { NLM_F_APPEND };
        self.push(NFT_MSG_NEWRULE, NLM_F_CREATE | place, &message, label);
    }

    /// Deletes a rule by its handle.
    pub fn delete_rule(&mut self, chain: &str, handle: u64) {
        let mut message = Message::new();
        message.text(1, &self.table).text(2, chain).u64(3, handle);
        self.push(NFT_MSG_DELRULE, 0, &message, format!("delete a rule of chain {chain}"));
    }

    /// Creates a set or map.
    pub fn set(&mut self, spec: &SetSpec) {
        self.sets += 1;
        let mut message = Message::new();
        spec.write(message.text(1, &self.table).u32(10, self.sets));
        self.push(NFT_MSG_NEWSET, NLM_F_CREATE, &message, format!("create set {}", spec.name));
    }

    /// Deletes a set or map. Fails if a rule refers to it.
    pub fn delete_set(&mut self, name: &str) {
        let mut message = Message::new();
        message.text(1, &self.table).text(2, name);
        self.push(NFT_MSG_DELSET, 0, &message, format!("delete set {name}"));
    }

    /// Deletes all elements of a set or map.
    pub fn flush_set(&mut self, name: &str) {
        let mut message = Message::new();
        message.text(1, &self.table).text(2, name);
        self.push(NFT_MSG_DELSETELEM, 0, &message, format!("flush set {name}"));
    }

    pub fn add(&mut self, set: &SetSpec, elements: &[Element]) {
        self.change_elements(NFT_MSG_NEWSETELEM, NLM_F_CREATE, set, elements, "add to");
    }

    /// Deletes elements of a set or map. Fails if they do not exist.
    pub fn delete(&mut self, set: &SetSpec, elements: &[Element]) {
        self.change_elements(NFT_MSG_DELSETELEM, 0, set, elements, "delete from");
    }

    /// Adds or deletes elements, in as many messages as necessary.
    fn change_elements(
        &mut self,
        kind: u16,
        flags: u16,
        set: &SetSpec,
        elements: &[Element],
        verb: &str,
    ) {
        for chunk in elements.chunks(MAX_ELEMENTS_PER_MESSAGE) {
            let mut message = Message::new();
            message.text(1, &self.table).text(2, &set.name);
            message.nest(3, |list| {
                for element in chunk {
                    set.write_element(list, element);
                }
            });
            self.push(kind, flags, &message, format!("{verb} set {}", set.name));
        }
    }

    fn push(
        &mut self,
        kind: u16,
        flags: u16,
        message: &Message,
        label: impl Into<Cow<'static, str>>,
    ) {
        self.messages.push((NFNL_SUBSYS_NFTABLES << 8 | kind, flags, message.bytes().to_vec()));
        self.labels.push(label.into());
    }

    /// Serializes the transaction. `first` is the sequence number of its first message. Returns the
    /// bytes and the labels of all messages.
    pub(crate) fn finish(self, first: u32) -> (Vec<u8>, Vec<Cow<'static, str>>) {
        let size: usize = self.messages.iter().map(|(_, _, payload)| payload.len() + 20).sum();
        let mut bytes = Vec::with_capacity(size + 40);
        let mut sequence = first;
        write_message(
            &mut bytes,
            (NFNL_MSG_BATCH_BEGIN, NLM_F_REQUEST),
            sequence,
            (0, NFNL_SUBSYS_NFTABLES),
            &[],
        );
        let last = self.messages.len();
        for (at, (kind, flags, payload)) in self.messages.into_iter().enumerate() {
            sequence += 1;
            // One acknowledgement is sufficient, because errors are always reported.
            let ack = if at + 1 == last { NLM_F_ACK } else { 0 };
            let flags = NLM_F_REQUEST | flags | ack;
            write_message(&mut bytes, (kind, flags), sequence, (self.family, 0), &payload);
        }
        write_message(
            &mut bytes,
            (NFNL_MSG_BATCH_END, NLM_F_REQUEST),
            sequence + 1,
            (0, NFNL_SUBSYS_NFTABLES),
            &[],
        );
        (bytes, self.labels)
    }
}

/// A request for a table.
pub(crate) fn get_table(family: Family, table: &str, sequence: u32) -> Vec<u8> {
    let mut message = Message::new();
    message.text(1, table);
    let mut bytes = Vec::new();
    let kind = NFNL_SUBSYS_NFTABLES << 8 | NFT_MSG_GETTABLE;
    write_message(&mut bytes, (kind, NLM_F_REQUEST), sequence, (family as u8, 0), message.bytes());
    bytes
}

/// A request for a list of objects.
pub(crate) fn dump_request(
    message_type: u16,
    family: u8,
    sequence: u32,
    filter: &Message,
) -> Vec<u8> {
    let mut bytes = Vec::new();
    let kind = NFNL_SUBSYS_NFTABLES << 8 | message_type;
    write_message(
        &mut bytes,
        (kind, NLM_F_REQUEST | NLM_F_DUMP),
        sequence,
        (family, 0),
        filter.bytes(),
    );
    bytes
}

/// Appends a message: netlink header, netfilter header, payload.
pub(crate) fn write_message(
    bytes: &mut Vec<u8>,
    (kind, flags): (u16, u16),
    sequence: u32,
    (family, resource): (u8, u16),
    payload: &[u8],
) {
    let length = u32::try_from(20 + payload.len()).expect("messages are kept below 64 KiB");
    bytes.extend_from_slice(&length.to_ne_bytes());
    bytes.extend_from_slice(&kind.to_ne_bytes());
    bytes.extend_from_slice(&flags.to_ne_bytes());
    bytes.extend_from_slice(&sequence.to_ne_bytes());
    bytes.extend_from_slice(&0_u32.to_ne_bytes());
    bytes.extend_from_slice(&[family, 0]);
    bytes.extend_from_slice(&resource.to_be_bytes());
    bytes.extend_from_slice(payload);
}
