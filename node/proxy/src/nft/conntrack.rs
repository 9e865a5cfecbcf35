//! Connection tracking: lists and deletes flows.

use super::message::{Message, attribute};
use super::{
    HEADER_BYTES, NETFILTER_HEADER_BYTES, NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, Netfilter,
    responses_in,
};
use crate::Error;
use std::net::Ipv4Addr;

/// Message types: subsystem `NFNL_SUBSYS_CTNETLINK` and command.
const IPCTNL_MSG_CT_GET: u16 = 1 << 8 | 1;
const IPCTNL_MSG_CT_DELETE: u16 = 1 << 8 | 2;
/// Attribute with addresses and ports of the original direction.
const CTA_TUPLE_ORIG: u16 = 1;
/// Attribute with addresses and ports of the reply direction.
const CTA_TUPLE_REPLY: u16 = 2;
/// Attribute with the status bits of a flow.
const CTA_STATUS: u16 = 3;
/// Attribute of a request: the status bits that must be as in `CTA_STATUS`.
const CTA_STATUS_MASK: u16 = 26;
/// Status bit: a packet was seen in the reply direction.
const IPS_SEEN_REPLY: u32 = 1 << 1;

/// Selection of flows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flows {
    All,
    /// Flows without a packet in the reply direction.
    Unreplied,
}

/// Address and port.
pub(crate) type AddressAndPort = (Ipv4Addr, u16);

/// A tracked flow.
#[derive(Clone, Debug)]
pub(crate) struct Flow {
    pub(crate) protocol: u8,
    /// Destination of the first packet.
    pub(crate) destination: AddressAndPort,
    /// Source of the replies.
    pub(crate) reply_source: AddressAndPort,
    has_reply: bool,
    /// Original direction as encoded by the kernel, which identifies the flow.
    original: Vec<u8>,
}

impl Netfilter {
    /// Lists flows of a protocol.
    pub(crate) fn flows(&mut self, protocol: u8, which: Flows) -> Result<Vec<Flow>, Error> {
        let sequence = self.next_sequence();
        let flags = NLM_F_REQUEST | NLM_F_DUMP;
        let mut filter = Message::new();
        if which == Flows::Unreplied {
            filter.u32(CTA_STATUS, 0).u32(CTA_STATUS_MASK, IPS_SEEN_REPLY);
        }
        let request = serialize(IPCTNL_MSG_CT_GET, flags, sequence, filter.bytes());
        // Kernels before 5.15 ignore the filter.
        let is_selected =
            |flow: &Flow| flow.protocol == protocol && (which == Flows::All || !flow.has_reply);
        let mut flows = Vec::new();
        self.dump(&request, sequence, "list connections", |message| {
            flows.extend(parse_flow(message).filter(is_selected));
        })?;
        Ok(flows)
    }

    /// Deletes a flow. Succeeds if it does not exist.
    pub(crate) fn delete_flow(&mut self, flow: &Flow) -> Result<(), Error> {
        let sequence = self.next_sequence();
        let failed = |source| Error::Netlink { action: "delete a connection".into(), source };
        let mut attributes = Message::new();
        attributes.nest(CTA_TUPLE_ORIG, |inner| inner.append(&flow.original));
        let bytes = serialize(
            IPCTNL_MSG_CT_DELETE,
            NLM_F_REQUEST | NLM_F_ACK,
            sequence,
            attributes.bytes(),
        );
        self.socket.send(&bytes, 0).map_err(failed)?;
        loop {
            let (buffer, _) = self.socket.recv_from_full().map_err(failed)?;
            let Some(response) = responses_in(&buffer).find(|one| one.sequence == sequence) else {
                continue;
            };
            return match response.errno.abs() {
                0 | nix::libc::ENOENT => Ok(()),
                _ => Err(failed(response.error())),
            };
        }
    }
}

/// Serializes a message.
fn serialize(kind: u16, flags: u16, sequence: u32, attributes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(HEADER_BYTES + NETFILTER_HEADER_BYTES + attributes.len())
        .expect("a small message");
    let family = u8::try_from(nix::libc::AF_INET).expect("a small number");
    let mut bytes = Vec::new();
    bytes.extend_from_slice(&length.to_ne_bytes());
    bytes.extend_from_slice(&kind.to_ne_bytes());
    bytes.extend_from_slice(&flags.to_ne_bytes());
    bytes.extend_from_slice(&sequence.to_ne_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&[family, 0, 0, 0]);
    bytes.extend_from_slice(attributes);
    bytes
}

/// Parses a flow.
fn parse_flow(message: &[u8]) -> Option<Flow> {
    let attributes = message.get(HEADER_BYTES + NETFILTER_HEADER_BYTES..)?;
    let original = attribute(attributes, CTA_TUPLE_ORIG)?;
    let reply = attribute(attributes, CTA_TUPLE_REPLY)?;
    let protocol = *attribute(attribute(original, 2)?, 1)?.first()?;
    let destination = (address(original, 2)?, port(original, 3)?);
    let reply_source = (address(reply, 1)?, port(reply, 2)?);
    let status = u32::from_be_bytes(attribute(attributes, CTA_STATUS)?.try_into().ok()?);
    let has_reply = status & IPS_SEEN_REPLY != 0;
    Some(Flow { protocol, destination, reply_source, has_reply, original: original.to_vec() })
}

/// An address of a tuple: 1 is the source, 2 the destination.
fn address(tuple: &[u8], which: u16) -> Option<Ipv4Addr> {
    let bytes: [u8; 4] = attribute(attribute(tuple, 1)?, which)?.try_into().ok()?;
    Some(bytes.into())
}

/// A port of a tuple: 2 is the source, 3 the destination.
fn port(tuple: &[u8], which: u16) -> Option<u16> {
    let bytes: [u8; 2] = attribute(attribute(tuple, 2)?, which)?.get(..2)?.try_into().ok()?;
    Some(u16::from_be_bytes(bytes))
}
