//! Canonical form: the form in which objects are stored.

use serde_json::Value;

use super::{
    doc::Doc,
    error::Error,
    in_place::{Regular, complete_regular},
    typed::{Strictness, decode_doc},
};
use crate::facts::{Node, Omit, Ty, is_empty};

/// Converts a value to canonical form. Unknown fields are dropped.
pub fn canonicalize(ty: Ty<'_>, mut value: Value) -> Result<Value, Error> {
    match complete_regular(ty, &mut value) {
        Some(Regular::Canonical) => return Ok(value),
        Some(Regular::Incomplete) => {}
        None => {
            value = decode_doc(ty, Doc::from_value(value), Vec::new(), Strictness::Ignore)?.value
        }
    }
    null_empty(ty, &mut value);
    Ok(value)
}

/// Sets empty lists and maps to null where they would be encoded. The store doesn't keep empty lists: reading one back
/// gives null.
fn null_empty(ty: Ty<'_>, value: &mut Value) {
    match (ty.node(), value) {
        (Node::Struct(s), Value::Object(map)) => {
            for (name, found) in map.iter_mut().filter(|(_, v)| v.is_object() || v.is_array()) {
                let Some(field) = s.field(name) else { continue };
                let under = ty.at(field.ty);
                let is_collection = matches!(under.node(), Node::List(_) | Node::Map(_));
                let kept = field.pointer || field.omit != Omit::Never || !is_empty(under, found);
                if is_collection && !kept {
                    *found = Value::Null;
                } else if !matches!(under.node(), Node::Scalar(_)) {
                    null_empty(under, found);
                }
            }
        }
        (Node::List(list), Value::Array(items)) => {
            let elem = ty.at(list.elem);
            if !matches!(elem.node(), Node::Scalar(_)) {
                items.iter_mut().for_each(|item| null_empty(elem, item));
            }
        }
        (Node::Map(node), Value::Object(map)) => {
            let elem = ty.at(node.value);
            if matches!(elem.node(), Node::Scalar(crate::facts::Scalar::Bytes)) {
                map.values_mut()
                    .filter(|value| value.is_null())
                    .for_each(|value| *value = "".into());
            }
            if !matches!(elem.node(), Node::Scalar(_)) {
                map.values_mut().for_each(|value| null_empty(elem, value));
            }
        }
        _ => {}
    }
}
