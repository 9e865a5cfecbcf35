//! Defaults of the OpenAPI schema, and rounding of resource lists.

use serde_json::Value;

use crate::{
    facts::{Field, Node, Scalar, Ty},
    fields::{is_zero, member},
    quantity::Quantity,
};

/// Quantities in resource lists are rounded to this power of ten.
const MILLI: i32 = -3;

/// Sets the defaults of a value and everything below it. Rounds maps of quantities if `round` is set.
pub(super) fn set_defaults(ty: Ty<'_>, value: &mut Value, round: bool) {
    match (ty.node(), value) {
        (Node::Struct(s), Value::Object(map)) => {
            for (name, found) in map.iter_mut().filter(|(_, v)| v.is_object() || v.is_array()) {
                if let Some(field) = s.field(name) {
                    set_defaults(ty.at(field.ty), found, round);
                }
            }
            let has_default = |field: &Field| field.default.as_ref().is_some_and(is_effective);
            for field in s.fields_where(&s.shortcuts.defaulted, has_default) {
                let is_unset =
                    |found: &Value| found.is_null() || (is_zero(found) && !field.pointer);
                if let Some(default) = &field.default
                    && member(map, &field.json).is_none_or(is_unset)
                {
                    map.insert(field.json.clone().into_owned(), default.clone());
                }
            }
        }
        (Node::List(list), Value::Array(items)) => {
            let elem = ty.at(list.elem);
            if !matches!(elem.node(), Node::Scalar(_)) {
                items.iter_mut().for_each(|item| set_defaults(elem, item, round));
            }
        }
        (Node::Map(node), Value::Object(map)) => {
            let elem = ty.at(node.value);
            match elem.node() {
                Node::Scalar(Scalar::Quantity) if round => map.values_mut().for_each(round_up),
                Node::Scalar(_) => {}
                _ => map.values_mut().for_each(|value| set_defaults(elem, value, round)),
            }
        }
        _ => {}
    }
}

/// Whether a default is not a zero value. Zero values have no effect.
fn is_effective(default: &Value) -> bool {
    match default {
        Value::Array(items) => !items.is_empty(),
        Value::Object(map) => !map.is_empty(),
        other => !is_zero(other),
    }
}

fn round_up(value: &mut Value) {
    let Some(quantity) = value.as_str().and_then(|text| text.parse::<Quantity>().ok()) else {
        return;
    };
    if !quantity.is_exact(MILLI) {
        *value = quantity.round_up(MILLI).to_string().into();
    }
}
