//! Metadata of objects: validation of names and labels, timestamps.

mod names;
mod time;

pub(crate) use self::names::long_name_with;
pub use self::{
    names::{
        config_map_key, dns1035_label, dns1123_label, dns1123_subdomain, env_var_name, label_key,
        label_value, long_name, path_segment, port_name, prefixed, qualified_name, short_name,
    },
    time::{now_micro, now_rfc3339, rfc3339, rfc3339_micro},
};

use serde_json::Value;

use crate::fields;

/// The name of an object.
pub fn name(object: &Value) -> &str {
    fields::text(object, "/metadata/name")
}

/// The value of an annotation.
pub fn annotation<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    fields::entry(fields::get(object, "/metadata/annotations"), key).as_str()
}
