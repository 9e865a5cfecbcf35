//! `any`: answers queries of type ANY with one short record (RFC 8482).

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use crate::message::Response;
use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::{RData, Record, rdata::HINFO};

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    block.any = true;
    directive.without_args_or_body()
}

pub(crate) fn resolve(query: &Query) -> Response {
    let data = RData::HINFO(HINFO::new("ANY obsoleted".into(), "See RFC 8482".into()));
    let answers = vec![Record::from_rdata(query.name.clone(), 8482, data)];
    Response { answers, ..Response::empty("any", ResponseCode::NoError) }
}
