//! DNS requests and responses.

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinEncodable, BinEncoder};
use std::net::SocketAddr;

/// Maximum size of a UDP response, even if the client accepts larger ones.
const MAX_UDP_BYTES: u16 = 4096;

/// Names of the response codes, by number.
pub(crate) const CODES: [&str; 11] = [
    "NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED", "YXDOMAIN", "YXRRSET",
    "NXRRSET", "NOTAUTH", "NOTZONE",
];

/// A query with its client.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) id: u16,
    pub(crate) query: Query,
    pub(crate) client: SocketAddr,
    pub(crate) is_tcp: bool,
    pub(crate) recursion_desired: bool,
    pub(crate) checking_disabled: bool,
    /// EDNS options of the request.
    pub(crate) edns: Option<Edns>,
    /// Size of the request in bytes.
    pub(crate) size: usize,
}

impl Request {
    /// Whether the client requests DNSSEC records.
    pub(crate) fn dnssec_ok(&self) -> bool {
        self.edns.as_ref().is_some_and(|edns| edns.flags().dnssec_ok)
    }

    /// Maximum size of the response.
    pub(crate) fn max_bytes(&self) -> u16 {
        match &self.edns {
            _ if self.is_tcp => u16::MAX,
            Some(edns) => edns.max_payload().clamp(512, MAX_UDP_BYTES),
            None => 512,
        }
    }
}

/// A response before its encoding.
#[derive(Clone, Debug)]
pub(crate) struct Response {
    pub(crate) code: ResponseCode,
    pub(crate) is_authoritative: bool,
    /// Whether the response of an upstream resolver was truncated.
    pub(crate) is_truncated: bool,
    pub(crate) recursion_available: bool,
    /// Replaces the flag of the request.
    pub(crate) recursion_desired: Option<bool>,
    /// Whether the client gets no response at all.
    pub(crate) is_dropped: bool,
    pub(crate) answers: Vec<Record>,
    pub(crate) authorities: Vec<Record>,
    pub(crate) additionals: Vec<Record>,
    /// Name of the plugin that created the response.
    pub(crate) plugin: &'static str,
}

impl Response {
    /// A response without records.
    pub(crate) fn empty(plugin: &'static str, code: ResponseCode) -> Self {
        Self {
            code,
            is_authoritative: false,
            is_truncated: false,
            recursion_available: true,
            recursion_desired: None,
            is_dropped: false,
            answers: Vec::new(),
            authorities: Vec::new(),
            additionals: Vec::new(),
            plugin,
        }
    }

    pub(crate) fn authoritative(plugin: &'static str, answers: Vec<Record>) -> Self {
        Self { answers, is_authoritative: true, ..Self::empty(plugin, ResponseCode::NoError) }
    }

    /// Records of all sections.
    pub(crate) fn records_mut(&mut self) -> impl Iterator<Item = &mut Record> {
        [&mut self.answers, &mut self.authorities, &mut self.additionals].into_iter().flatten()
    }

    /// The unresolved target of a CNAME record at the end of the answers.
    pub(crate) fn unresolved_cname(&self, query_type: RecordType) -> Option<&Name> {
        let last = self.answers.last().filter(|_| query_type != RecordType::CNAME)?;
        match &last.data {
            RData::CNAME(target) => Some(&target.0),
            _ => None,
        }
    }

    /// Encodes the response, truncated to the size that the client accepts.
    pub(crate) fn encode(&self, request: &Request) -> Vec<u8> {
        let mut message = Message::response(request.id, OpCode::Query);
        message.metadata.response_code = self.code;
        message.metadata.authoritative = self.is_authoritative;
        message.metadata.truncation = self.is_truncated;
        message.metadata.recursion_desired =
            self.recursion_desired.unwrap_or(request.recursion_desired);
        message.metadata.recursion_available = self.recursion_available;
        message.metadata.checking_disabled = request.checking_disabled;
        message.queries = vec![request.query.clone()];
        message.answers.clone_from(&self.answers);
        message.authorities.clone_from(&self.authorities);
        message.additionals.clone_from(&self.additionals);
        message.edns = request.edns.as_ref().map(|requested| {
            let mut edns = Edns::new();
            edns.set_max_payload(MAX_UDP_BYTES).set_dnssec_ok(requested.flags().dnssec_ok);
            edns
        });
        encode(&message, request.max_bytes())
            .unwrap_or_else(|| error_response(request.id, OpCode::Query, ResponseCode::ServFail))
    }
}

/// A message that is not a supported request.
pub(crate) enum InvalidRequest {
    /// Must not be answered.
    Ignored,
    /// Answered with this encoded error response.
    Rejected(Vec<u8>),
}

/// Decodes a request.
pub(crate) fn decode(
    bytes: &[u8],
    client: SocketAddr,
    is_tcp: bool,
) -> Result<Request, InvalidRequest> {
    let Some(&[high, low]) = bytes.first_chunk() else { return Err(InvalidRequest::Ignored) };
    let id = u16::from_be_bytes([high, low]);
    let reject = |op, code| Err(InvalidRequest::Rejected(error_response(id, op, code)));
    let Ok(mut message) = Message::from_vec(bytes) else {
        // An invalid response must not be answered either.
        let is_response = bytes.get(2).is_none_or(|flags| flags & 0x80 != 0);
        return if is_response {
            Err(InvalidRequest::Ignored)
        } else {
            reject(OpCode::Query, ResponseCode::FormErr)
        };
    };
    let metadata = &message.metadata;
    if metadata.message_type == MessageType::Response {
        return Err(InvalidRequest::Ignored);
    }
    if metadata.op_code != OpCode::Query {
        return reject(metadata.op_code, ResponseCode::NotImp);
    }
    if message.edns.as_ref().is_some_and(|edns| edns.version() > 0) {
        return reject(OpCode::Query, ResponseCode::BADVERS);
    }
    let (recursion_desired, checking_disabled) =
        (metadata.recursion_desired, metadata.checking_disabled);
    match (message.queries.pop(), message.queries.is_empty()) {
        (Some(query), true) => Ok(Request {
            id,
            query,
            client,
            is_tcp,
            recursion_desired,
            checking_disabled,
            edns: message.edns,
            size: bytes.len(),
        }),
        _ => reject(OpCode::Query, ResponseCode::FormErr),
    }
}

/// Encodes a response without records.
fn error_response(id: u16, op: OpCode, code: ResponseCode) -> Vec<u8> {
    let mut message = Message::error_msg(id, op, code);
    // The upper bits of the code are part of the EDNS record.
    message.edns = (code.high() > 0).then(Edns::new);
    encode(&message, 512).unwrap_or_default()
}

fn encode(message: &Message, max_bytes: u16) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(512);
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(max_bytes);
    match message.emit(&mut encoder) {
        Ok(()) => Some(bytes),
        Err(error) => {
            tracing::warn!(%error, "failed to encode a DNS response");
            None
        }
    }
}
