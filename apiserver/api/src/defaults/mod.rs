//! Defaults that the server sets before admission.
//!
//! They come from the OpenAPI schema (`openapi`) and, if a default depends on other fields, from the kind's definition
//! (`crate::kinds`). Setting them again changes nothing.
//!
//! Objects are in canonical form: a scalar without a value is missing, or zero if Go always encodes it.

mod openapi;

#[cfg(test)]
mod tests;

use serde_json::Value;

pub use crate::kinds::{
    app_armor_fields, app_armor_warnings, merge_label_keys, pod_level_resources,
};

use crate::{
    facts::{Gvk, registry},
    kinds,
};

/// Sets the defaults of an object of a built-in kind. Those of custom resources are in their schema.
pub fn apply(gvk: Gvk<'_>, object: &mut Value) {
    let Some(ty) = registry().kind(gvk.group, gvk.version, gvk.kind) else { return };
    let definition = kinds::definition(gvk);
    openapi::set_defaults(ty, object, definition.has_resource_lists);
    (definition.defaults)(object);
}
