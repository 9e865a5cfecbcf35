//! `dns64 [PREFIX] { … }`: makes AAAA records of A records, for IPv6 Pods behind NAT64 (RFC 6147).

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use crate::message::{Request, Response};
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::{RData, RecordType, rdata::AAAA};
use ipnet::Ipv6Net;

/// Maximum TTL if the negative response has no SOA record (RFC 6147, section 5.1.7).
const MAX_TTL: u32 = 600;
/// Byte of an address that stays zero (RFC 6052, section 2.2).
const RESERVED_BYTE: usize = 8;

pub(crate) struct Dns64 {
    prefix: Ipv6Net,
    translates_all: bool,
    allows_ipv4: bool,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let prefix =
        parse_prefix(directive, directive.args.first().map_or("64:ff9b::/96", String::as_str))?;
    let mut dns64 = Dns64 { prefix, translates_all: false, allows_ipv4: false };
    for option in &directive.body {
        match option.name.as_str() {
            "prefix" => dns64.prefix = parse_prefix(option, option.arg(0, "a prefix")?)?,
            "translate_all" => dns64.translates_all = true,
            "allow_ipv4" => dns64.allows_ipv4 = true,
            _ => return Err(option.unknown("dns64", "allow_ipv4, prefix, translate_all")),
        }
    }
    block.dns64 = Some(dns64);
    directive.max_args(1)
}

fn parse_prefix(directive: &Directive, text: &str) -> Result<Ipv6Net, CorefileError> {
    let prefix = text
        .parse::<Ipv6Net>()
        .ok()
        .filter(|prefix| matches!(prefix.prefix_len(), 32 | 40 | 48 | 56 | 64 | 96));
    prefix.ok_or_else(|| {
        directive
            .error(format!("dns64: {text:?} is no IPv6 prefix of 32, 40, 48, 56, 64 or 96 bits"))
    })
}

impl Dns64 {
    pub(crate) fn applies(&self, request: &Request, response: &Response) -> bool {
        let has_ipv6 = response.answers.iter().any(|one| one.record_type() == RecordType::AAAA);
        request.query.query_type == RecordType::AAAA
            && (self.allows_ipv4 || request.client.is_ipv6())
            && response.code != ResponseCode::NXDomain
            && (self.translates_all || !has_ipv6 && !response.is_truncated)
    }

    /// Combines the responses to the queries for AAAA and for A.
    pub(crate) fn synthesize(&self, ipv6: Response, mut ipv4: Response) -> Response {
        if ipv4.answers.is_empty() && !ipv4.is_truncated {
            return ipv6;
        }
        let soa = ipv6.authorities.iter().find(|one| one.record_type() == RecordType::SOA);
        for record in &mut ipv4.answers {
            let RData::A(address) = &record.data else { continue };
            let mut bytes = self.prefix.network().octets();
            let places =
                (usize::from(self.prefix.prefix_len() / 8)..).filter(|at| *at != RESERVED_BYTE);
            places.zip(address.0.octets()).for_each(|(at, byte)| bytes[at] = byte);
            record.data = RData::AAAA(AAAA(bytes.into()));
            record.ttl = record.ttl.min(soa.map_or(MAX_TTL, |soa| soa.ttl));
        }
        ipv4
    }
}
