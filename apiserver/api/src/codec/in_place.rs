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
    facts::{Node, Scalar, Ty, complete_fields},
    quantity::Quantity,
};

/// Converts a value to canonical form if that only adds and removes empty fields. Returns false if the value needs the
/// decoder, which then has the same result and the same findings as without this call.
pub fn complete_in_place(ty: Ty<'_>, value: &mut Value) -> bool {
    let is_regular = is_regular(ty, value);
    if is_regular {
        complete(ty, value);
    }
    is_regular
}

/// Upper bound of the levels that added zero values have.
const DEPTH_OF_ZERO_VALUES: usize = 16;

/// Whether a value has only known fields, canonical scalars and no empty lists, and isn't nested deeply.
pub(crate) fn is_regular(ty: Ty<'_>, value: &Value) -> bool {
    is_regular_within(ty, value, MAX_DEPTH - DEPTH_OF_ZERO_VALUES)
}

fn is_regular_within(ty: Ty<'_>, value: &Value, levels: usize) -> bool {
    let Some(below) = levels.checked_sub(1) else { return false };
    match (ty.node(), value) {
        (Node::Struct(s), Value::Object(fields)) => fields.iter().all(|(name, value)| {
            s.field(name).is_some_and(|field| {
                value.is_null() || is_regular_within(ty.at(field.ty), value, below)
            })
        }),
        (Node::Map(map), Value::Object(entries)) => {
            entries.values().all(|entry| is_regular_within(ty.at(map.value), entry, below))
        }
        (Node::List(list), Value::Array(items)) => {
            !items.is_empty()
                && items.iter().all(|item| is_regular_within(ty.at(list.elem), item, below))
        }
        (Node::Scalar(scalar), value) => is_canonical_scalar(*scalar, value, below),
        _ => false,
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
            } else {
                assert_eq!(completed, pod);
            }
        }
    }
}
