//! `ready [ADDRESS]`: serves `/ready`, which succeeds when all plugins are ready.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive, endpoint};

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    directive.max_args(1)?;
    // Both modes of `monitor` are equal here: no plugin becomes unready again.
    if let Some(option) = directive.body.iter().find(|option| option.name != "monitor") {
        return Err(option.unknown("ready", "monitor"));
    }
    let address = directive.args.first().map_or(":8181", String::as_str);
    block.ready = Some(endpoint(directive, address)?);
    Ok(())
}
