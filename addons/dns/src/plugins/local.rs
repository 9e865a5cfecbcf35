//! `local`: answers for `localhost` and the reverse zones that must not leave a machine (RFC 6303).

use super::Settings as Block;
use super::file::ZoneData;
use crate::corefile::{CorefileError, Directive};
use crate::message::Response;
use crate::names;
use hickory_proto::op::Query;
use std::sync::LazyLock;

const APEX: &str = "@ 1w SOA localhost. root.localhost. 1 0 0 0 1w\n@ NS localhost.\n";

static ZONES: LazyLock<[ZoneData; 4]> = LazyLock::new(|| {
    let zones = [
        ("localhost", "@ A 127.0.0.1\n@ AAAA ::1\n* A 127.0.0.1\n* AAAA ::1"),
        ("127.in-addr.arpa", "1.0.0 PTR localhost."),
        ("0.in-addr.arpa", ""),
        ("255.in-addr.arpa", ""),
    ];
    zones.map(|(origin, records)| {
        names::zone(origin)
            .and_then(|origin| ZoneData::parse(&[APEX, records].concat(), &origin))
            .expect("a fixed zone")
    })
});

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    block.local = true;
    directive.without_args_or_body()
}

pub(crate) fn resolve(query: &Query) -> Option<Response> {
    let zone = ZONES.iter().find(|zone| zone.origin().zone_of(&query.name))?;
    Some(Response { plugin: "local", ..zone.resolve(query) })
}
