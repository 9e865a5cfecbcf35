//! `bufsize [BYTES]`: limits the size of UDP responses, to clients and from upstream resolvers.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let size = directive.args.first().map_or(Ok(1232), |text| directive.number(text))?;
    if !(512..=4096).contains(&size) {
        return Err(directive.error("bufsize must be in the range 512-4096"));
    }
    block.bufsize = Some(size);
    directive.max_args(1)?;
    directive.without_body()
}
