//! `minimal`: removes the authority and additional sections of positive responses.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use crate::message::Response;
use hickory_proto::op::ResponseCode;

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    block.minimal = true;
    directive.without_args_or_body()
}

pub(crate) fn trim(response: &mut Response) {
    if response.code == ResponseCode::NoError && !response.answers.is_empty() {
        response.authorities.clear();
        response.additionals.clear();
    }
}
