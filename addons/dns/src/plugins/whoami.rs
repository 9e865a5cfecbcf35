//! `whoami`: responds with the client's address, protocol and port.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use crate::kubernetes::lookup::data;
use crate::message::{Request, Response};
use hickory_proto::op::Query;
use hickory_proto::rr::{Name, RData, Record, rdata::SRV};

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    block.whoami = true;
    directive.without_args_or_body()
}

pub(crate) fn resolve(query: &Query, request: &Request) -> Response {
    let mut additionals =
        vec![Record::from_rdata(query.name.clone(), 0, data(request.client.ip()))];
    if let Ok(name) = query.name.prepend_label(if request.is_tcp { "_tcp" } else { "_udp" }) {
        let port = SRV::new(0, 0, request.client.port(), Name::root());
        additionals.push(Record::from_rdata(name, 0, RData::SRV(port)));
    }
    Response { additionals, ..Response::authoritative("whoami", Vec::new()) }
}
