//! Connection tracking: lists and deletes flows.

use crate::batch::write_message;
use crate::error::Error;
use crate::family::Family;
use crate::message::{
    HEADER_BYTES, Message, NETFILTER_HEADER_BYTES, NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, attribute,
    u32_attribute,
};
use crate::socket::{Netfilter, responses_in};
use std::net::IpAddr;
use stdx::{HasFamily, IpFamily};

/// Message types: subsystem `NFNL_SUBSYS_CTNETLINK` and command.
pub(crate) const IPCTNL_MSG_CT_GET: u16 = 1 << 8 | 1;
pub(crate) const IPCTNL_MSG_CT_DELETE: u16 = 1 << 8 | 2;
/// Attribute with addresses and ports of the original direction.
pub(crate) const CTA_TUPLE_ORIG: u16 = 1;
/// Attribute with addresses and ports of the reply direction.
pub(crate) const CTA_TUPLE_REPLY: u16 = 2;
/// Attribute with the status bits of a flow.
pub(crate) const CTA_STATUS: u16 = 3;
/// Attribute of a request: the status bits that must be as in `CTA_STATUS`.
const CTA_STATUS_MASK: u16 = 26;
/// Status bit: a packet was seen in the reply direction.
pub(crate) const IPS_SEEN_REPLY: u32 = 1 << 1;

/// Selection of flows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Flows {
    All,
    /// Flows without a packet in the reply direction.
    Unreplied,
}

/// Address and port; the port is 0 in a protocol without ports.
type AddressAndPort = (IpAddr, u16);

/// A tracked flow.
#[derive(Clone, Debug)]
pub struct Flow {
    pub protocol: u8,
    /// Source of the first packet.
    pub source: AddressAndPort,
    /// Destination of the first packet.
    pub destination: AddressAndPort,
    /// Source of the replies.
    pub reply_source: AddressAndPort,
    /// Destination of the replies.
    pub reply_destination: AddressAndPort,
    pub has_reply: bool,
    /// Original direction as encoded by the kernel, which identifies the flow.
    original: Vec<u8>,
}

impl Netfilter {
    /// Lists flows of an IP family.
    pub fn flows(&mut self, family: IpFamily, which: Flows) -> Result<Vec<Flow>, Error> {
        let sequence = self.next_sequence();
        let flags = NLM_F_REQUEST | NLM_F_DUMP;
        let mut filter = Message::new();
        if which == Flows::Unreplied {
            filter.u32(CTA_STATUS, 0).u32(CTA_STATUS_MASK, IPS_SEEN_REPLY);
        }
        let request = serialize(family, IPCTNL_MSG_CT_GET, flags, sequence, filter.bytes());
        // Kernels before 5.15 ignore the filter.
        let is_selected = |flow: &Flow| which == Flows::All || !flow.has_reply;
        let mut flows = Vec::new();
        self.dump(&request, sequence, "list connections", |message| {
            flows.extend(parse_flow(message).filter(is_selected));
        })?;
        Ok(flows)
    }

    /// Deletes a flow. Succeeds if it does not exist.
    pub fn delete_flow(&mut self, flow: &Flow) -> Result<(), Error> {
        let sequence = self.next_sequence();
        let failed = |source| Error { action: "delete a connection".into(), source };
        let mut attributes = Message::new();
        attributes.nest(CTA_TUPLE_ORIG, |inner| inner.append(&flow.original));
        let bytes = serialize(
            flow.source.0.family(),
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
pub(crate) fn serialize(
    family: IpFamily,
    kind: u16,
    flags: u16,
    sequence: u32,
    attributes: &[u8],
) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_message(&mut bytes, (kind, flags), sequence, (Family::from(family) as u8, 0), attributes);
    bytes
}

/// Parses a flow.
fn parse_flow(message: &[u8]) -> Option<Flow> {
    let attributes = message.get(HEADER_BYTES + NETFILTER_HEADER_BYTES..)?;
    let original = attribute(attributes, CTA_TUPLE_ORIG)?;
    let reply = attribute(attributes, CTA_TUPLE_REPLY)?;
    Some(Flow {
        protocol: *attribute(attribute(original, 2)?, 1)?.first()?,
        source: end(original, 1)?,
        destination: end(original, 2)?,
        reply_source: end(reply, 1)?,
        reply_destination: end(reply, 2)?,
        has_reply: u32_attribute(attributes, CTA_STATUS)? & IPS_SEEN_REPLY != 0,
        original: original.to_vec(),
    })
}

/// One end of a tuple: 1 is the source, 2 the destination.
pub(crate) fn end(tuple: &[u8], which: u16) -> Option<AddressAndPort> {
    let addresses = attribute(tuple, 1)?;
    let address = match attribute(addresses, which) {
        Some(bytes) => IpAddr::from(*bytes.first_chunk::<4>()?),
        None => IpAddr::from(*attribute(addresses, which + 2)?.first_chunk::<16>()?),
    };
    let port = attribute(attribute(tuple, 2)?, which + 1).and_then(|port| port.first_chunk());
    Some((address, port.copied().map_or(0, u16::from_be_bytes)))
}
