//! Decoding of values about which there is nothing to report, without a copy.
//!
//! A patched or defaulted object differs from a canonical one in few fields, and nearly always has the right types. The
//! [decoder](super::typed) would build it anew.

use serde_json::Value;

use super::{
    depth::{MAX_DEPTH, is_within},
    time::is_canonical,
};
use crate::{
    facts::{
        Node, Scalar, Ty, always_encoded, complete_fields, is_always_encoded, is_encoded_as_it_is,
    },
    quantity::Quantity,
};

/// Distance of a regular value from its canonical form. A value is regular if it has only known fields, canonical
/// scalars and no empty lists, and isn't nested deeply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Regular {
    Canonical,
    /// Empty fields may have to be added or removed.
    Incomplete,
}

/// Converts a value to canonical form if that only adds and removes empty fields. Returns false if the value needs the
/// decoder, which then has the same result and the same findings as without this call.
pub fn complete_in_place(ty: Ty<'_>, value: &mut Value) -> bool {
    complete_regular(ty, value).is_some()
}

/// [`complete_in_place`] that returns what the value was before.
pub(super) fn complete_regular(ty: Ty<'_>, value: &mut Value) -> Option<Regular> {
    let regular = survey(ty, value, MAX_REGULAR_DEPTH)?;
    if regular == Regular::Incomplete {
        complete(ty, value);
    }
    Some(regular)
}

/// Nesting of a regular value: it leaves room for the zero values that are added.
const MAX_REGULAR_DEPTH: usize = MAX_DEPTH - 16;

/// Whether a value is [regular](Regular).
pub(crate) fn is_regular(ty: Ty<'_>, value: &Value) -> bool {
    survey(ty, value, MAX_REGULAR_DEPTH).is_some()
}

/// Examines a value; `None` if it isn't regular.
fn survey(ty: Ty<'_>, value: &Value, levels: usize) -> Option<Regular> {
    let below = levels.checked_sub(1)?;
    let worst = |id, so_far: Regular, item| Some(so_far.max(survey(ty.at(id), item, below)?));
    match (ty.node(), value) {
        (Node::Struct(s), Value::Object(fields)) => {
            let (mut regular, mut missing) = (Regular::Canonical, always_encoded(ty, s).count());
            for (name, value) in fields {
                let field = s.field(name)?;
                if !value.is_null() {
                    regular = worst(field.ty, regular, value)?;
                }
                if !is_encoded_as_it_is(field, ty.at(field.ty), value) {
                    regular = Regular::Incomplete;
                }
                missing -= usize::from(is_always_encoded(field, ty.at(field.ty)));
            }
            Some(if missing > 0 { Regular::Incomplete } else { regular })
        }
        (Node::Map(_), Value::Object(entries)) if entries.is_empty() => Some(Regular::Incomplete),
        (Node::Map(map), Value::Object(entries)) => entries
            .values()
            .try_fold(Regular::Canonical, |so_far, entry| worst(map.value, so_far, entry)),
        (Node::List(list), Value::Array(items)) if !items.is_empty() => {
            items.iter().try_fold(Regular::Canonical, |so_far, item| worst(list.elem, so_far, item))
        }
        (Node::Scalar(scalar), value) => {
            is_canonical_scalar(*scalar, value, below).then_some(Regular::Canonical)
        }
        _ => None,
    }
}

fn is_canonical_scalar(scalar: Scalar, value: &Value, levels: usize) -> bool {
    match (scalar, value) {
        (Scalar::String | Scalar::Duration | Scalar::IntOrString, Value::String(_))
        | (Scalar::Bool, Value::Bool(_)) => true,
        (Scalar::Int32 | Scalar::IntOrString, Value::Number(number)) => {
            number.as_i64().is_some_and(|number| i32::try_from(number).is_ok())
        }
        (Scalar::Int64, Value::Number(number)) => number.is_i64(),
        (Scalar::Quantity, Value::String(text)) => {
            text.parse::<Quantity>().is_ok_and(|quantity| quantity.to_string() == *text)
        }
        (Scalar::Time | Scalar::MicroTime, Value::String(text)) => {
            is_canonical(text, scalar == Scalar::MicroTime)
        }
        (Scalar::FieldsV1, Value::Object(_)) => is_within(value, levels),
        _ => false,
    }
}

fn complete(ty: Ty<'_>, value: &mut Value) {
    match (ty.node(), value) {
        (Node::Struct(s), Value::Object(fields)) => {
            for (name, value) in fields.iter_mut().filter(|(_, v)| v.is_object() || v.is_array()) {
                if let Some(field) = s.field(name) {
                    complete(ty.at(field.ty), value);
                }
            }
            complete_fields(ty, s, fields);
        }
        (Node::Map(map), Value::Object(entries)) => {
            entries.values_mut().for_each(|entry| complete(ty.at(map.value), entry));
        }
        (Node::List(list), Value::Array(items)) => {
            items.iter_mut().for_each(|item| complete(ty.at(list.elem), item));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{ContentType, Strictness, decode};
    use crate::facts::registry;
    use serde_json::json;

    #[test]
    fn the_result_is_the_decoders_or_the_value_is_unchanged() {
        let ty = registry().kind("", "v1", "Pod").expect("a kind");
        let container = |container: Value| json!({"spec": {"containers": [container]}});
        let started = |time: &str| json!({"status": {"startTime": time, "conditions": [{}]}});
        let cpu = |cpu: Value| container(json!({"resources": {"limits": {"cpu": cpu}}}));
        for (pod, is_regular) in [
            (json!({}), true),
            (json!({"metadata": {"name": "", "labels": {}, "uid": null}, "spec": null}), true),
            (container(json!({"ports": [{"hostPort": 0}], "stdin": false})), true),
            (container(json!({"livenessProbe": {"tcpSocket": {}}})), true),
            (started("2026-01-02T03:04:05Z"), true),
            (cpu(json!("500m")), true),
            (started("2026-01-02T03:04:05+01:00"), false),
            (started("2026-01-02T03:04:05.5Z"), false),
            (started("0001-01-01T00:00:00Z"), false),
            (started("2026-02-30T03:04:05Z"), false),
            (cpu(json!("0.5")), false),
            (cpu(json!(1)), false),
            (cpu(json!(null)), false),
            (container(json!({"args": []})), false),
            (container(json!({"args": [null]})), false),
            (container(json!({"ports": [{"hostPort": 1_i64 << 40}]})), false),
            (container(json!({"unknown": null})), false),
            (container(json!({"name": 1})), false),
        ] {
            let mut completed = pod.clone();
            assert_eq!(complete_in_place(ty, &mut completed), is_regular, "{pod}");
            if is_regular {
                let text = pod.to_string();
                let decoded = decode(ty, text.as_bytes(), ContentType::Json, Strictness::Strict);
                assert_eq!(completed, decoded.expect("a Pod").value);
                assert_eq!(complete_regular(ty, &mut completed), Some(Regular::Canonical), "{pod}");
            } else {
                assert_eq!(completed, pod);
            }
        }
    }
}
