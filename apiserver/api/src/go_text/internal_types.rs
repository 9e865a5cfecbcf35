//! Fields of upstream's internal Go types: their order and names, which the facts registry doesn't have.
//!
//! `tests/differ/go_types.py` generates the table from upstream's sources and describes its format.

use std::{collections::HashMap, sync::LazyLock};

use crate::facts::{Field, Ty};

static TYPES: LazyLock<HashMap<&str, &str>> = LazyLock::new(|| {
    include_str!("internal_types.txt").lines().filter_map(|line| line.split_once(' ')).collect()
});

/// A field of an internal type.
pub(super) struct InternalField {
    /// JSON name of the versioned type's field; `-` if there is none.
    pub(super) json: &'static str,
    /// Go name.
    pub(super) name: String,
}

/// The fields of a type such as `io.k8s.api.core.v1.Pod`; `None` if it isn't an internal one.
pub(super) fn fields(type_name: &str) -> Option<impl Iterator<Item = InternalField>> {
    let custom = "io.k8s.apiextensions-apiserver.pkg.apis.";
    let name = type_name.strip_prefix("io.k8s.api.").or_else(|| type_name.strip_prefix(custom))?;
    let fields = TYPES.get(name)?;
    Some(fields.split(' ').map(|field| {
        let (json, name) = match field.split_once('=') {
            Some((json, name)) => (json, name.to_owned()),
            None => (field, capitalized(field)),
        };
        InternalField { json, name }
    }))
}

fn capitalized(name: &str) -> String {
    let (first, rest) = name.split_at(name.len().min(1));
    format!("{}{rest}", first.to_uppercase())
}

/// JSON names of versioned types that are not declared in the order of their protobuf numbers.
static ORDERS: LazyLock<HashMap<&str, Vec<&str>>> = LazyLock::new(|| {
    let lines = include_str!("field_order.txt").lines().filter_map(|line| line.split_once(' '));
    lines.map(|(name, fields)| (name, fields.split(' ').collect())).collect()
});

/// The fields of a versioned struct in the order in which Go encodes them.
pub(crate) fn declared_fields(ty: Ty<'_>) -> Vec<&Field> {
    let mut fields: Vec<&Field> = ty.as_struct().into_iter().flat_map(|s| &s.fields).collect();
    let order = ORDERS.get(ty.name());
    fields.sort_by_cached_key(|field| {
        let position = order.and_then(|names| names.iter().position(|name| *name == field.json));
        (position, field.number, field.json != "kind")
    });
    fields
}
