//! `root DIRECTORY`: the base of relative paths in other directives.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    block.directory.push(directive.arg(0, "a directory")?);
    directive.max_args(1)?;
    directive.without_body()
}
