//! `header { [response] set|clear FLAGS... }`: changes flags of responses.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use crate::message::Response;

#[derive(Default)]
pub(crate) struct Flags {
    authoritative: Option<bool>,
    recursion_available: Option<bool>,
    recursion_desired: Option<bool>,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    for option in &directive.body {
        let (action, from) = match option.name.as_str() {
            "response" => (option.arg(0, "set or clear")?, 1),
            action => (action, 0),
        };
        if !matches!(action, "set" | "clear") {
            return Err(option.unknown("header", "response set, response clear"));
        }
        option.arg(from, "aa, ra or rd")?;
        for name in &option.args[from..] {
            let flag = match name.to_lowercase().as_str() {
                "aa" => &mut block.header.authoritative,
                "ra" => &mut block.header.recursion_available,
                "rd" => &mut block.header.recursion_desired,
                _ => return Err(option.invalid("flag", name)),
            };
            *flag = Some(action == "set");
        }
    }
    directive.max_args(0)
}

impl Flags {
    pub(crate) fn apply(&self, response: &mut Response) {
        response.is_authoritative = self.authoritative.unwrap_or(response.is_authoritative);
        response.recursion_available = self.recursion_available.unwrap_or(true);
        response.recursion_desired = self.recursion_desired;
    }
}
