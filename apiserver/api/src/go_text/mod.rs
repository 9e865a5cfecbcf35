//! Text as Go formats it, for errors with upstream's wording.

mod diff;
mod internal_types;
mod object;
mod quote;
mod selector;
mod value;

pub(crate) use self::{
    internal_types::declared_fields,
    object::json,
    value::{json_type, syntax, type_name},
};
pub use self::{
    object::{difference, shown, shown_list},
    quote::quoted,
    selector::label_selector,
    value::{group_version_kind, plain},
};

/// Parses a boolean as Go's `strconv.ParseBool`.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}
