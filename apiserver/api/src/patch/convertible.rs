//! Checks whether a patched document can be converted to its Go type. Upstream's converter has other errors than its
//! decoder.

use serde_json::Value;

use crate::{
    codec::{self, Strictness},
    facts::{Node, Scalar, Ty},
    go_text::{declared_fields, type_name},
};

/// Returns the error about the first value that has the wrong type for its field.
pub fn convertible(ty: Ty<'_>, value: &Value) -> Result<(), String> {
    if codec::is_regular(ty, value) { Ok(()) } else { check(ty, value) }
}

fn check(ty: Ty<'_>, value: &Value) -> Result<(), String> {
    if value.is_null() {
        return Ok(());
    }
    match ty.node() {
        Node::Struct(_) => match value {
            Value::Object(map) => {
                let mut known = declared_fields(ty)
                    .into_iter()
                    .filter_map(|field| Some((ty.at(field.ty), map.get(field.json.as_ref())?)));
                known.try_for_each(|(ty, value)| check(ty, value))
            }
            other => Err(format!("cannot restore struct from: {}", go_kind(other))),
        },
        Node::List(list) => match value {
            Value::Array(items) => items.iter().try_for_each(|item| check(ty.at(list.elem), item)),
            other => Err(format!("cannot restore slice from {}", go_kind(other))),
        },
        Node::Map(map) => match value {
            Value::Object(fields) => {
                fields.values().try_for_each(|field| check(ty.at(map.value), field))
            }
            other => Err(format!("cannot restore map from {}", go_kind(other))),
        },
        Node::Scalar(
            Scalar::Time
            | Scalar::MicroTime
            | Scalar::Duration
            | Scalar::IntOrString
            | Scalar::Quantity,
        ) => codec::decode_value(ty, value.clone(), Vec::new(), Strictness::Ignore)
            .map(drop)
            .map_err(|error| error.to_string()),
        Node::Scalar(scalar) => convertible_scalar(ty, *scalar, value),
    }
}

/// Warnings about the unknown fields of a document. Their paths lack the keys of maps, as those of upstream's converter.
pub fn unknown_fields(ty: Ty<'_>, value: &Value) -> Vec<String> {
    let mut paths = Vec::new();
    collect_unknown(ty, value, "", &mut paths);
    paths.sort();
    paths.iter().map(|path| format!("unknown field \"{}\"", &path[1..])).collect()
}

fn collect_unknown(ty: Ty<'_>, value: &Value, path: &str, paths: &mut Vec<String>) {
    match (ty.node(), value) {
        (Node::Struct(_), Value::Object(fields)) => {
            for (name, value) in fields {
                match ty.child(name) {
                    Some(_) if !value.is_object() && !value.is_array() => {}
                    Some((_, ty)) => collect_unknown(ty, value, &format!("{path}.{name}"), paths),
                    None if paths.len() < codec::MAX_PROBLEMS => {
                        paths.push(format!("{path}.{name}"))
                    }
                    None => {}
                }
            }
        }
        (Node::List(list), Value::Array(items)) => {
            for (at, item) in items.iter().enumerate() {
                collect_unknown(ty.at(list.elem), item, &format!("{path}[{at}]"), paths);
            }
        }
        (Node::Map(map), Value::Object(entries)) => {
            entries
                .values()
                .for_each(|entry| collect_unknown(ty.at(map.value), entry, path, paths));
        }
        _ => {}
    }
}

fn convertible_scalar(ty: Ty<'_>, scalar: Scalar, value: &Value) -> Result<(), String> {
    let is_whole = |n: &serde_json::Number| n.as_f64().is_some_and(|f| f.fract() == 0.0);
    let expected = match (scalar, value) {
        (Scalar::String, Value::String(_)) | (Scalar::Bool, Value::Bool(_)) => return Ok(()),
        (Scalar::Int32 | Scalar::Int64, Value::Number(n)) if !n.is_f64() || is_whole(n) => {
            return Ok(());
        }
        (Scalar::Float64, Value::Number(_)) => return Ok(()),
        (Scalar::Bytes, Value::String(text)) => return bytes(text),
        (Scalar::Bytes, Value::Array(items))
            if items.iter().all(|item| item.is_number() || item.is_null()) =>
        {
            return Ok(());
        }
        (Scalar::Bytes, Value::Array(_)) => "uint8",
        (Scalar::Bytes, other) => {
            return Err(format!("cannot restore slice from {}", go_kind(other)));
        }
        (Scalar::String, _) => "string",
        (Scalar::Bool, _) => "bool",
        (Scalar::Int32, _) => "int32",
        (Scalar::Int64, _) => "int64",
        (Scalar::Float64, _) => "float64",
        _ => return Ok(()),
    };
    // Go can convert numbers to numbers, and integers to text.
    let is_similar = match value {
        Value::Number(number) => {
            scalar != Scalar::Bool && (scalar != Scalar::String || !number.is_f64())
        }
        _ => false,
    };
    if is_similar {
        return Err(format!("cannot convert {} to {}", type_name(value), codec::go_type(ty)));
    }
    Err(format!("unrecognized type: {expected}"))
}

fn bytes(text: &str) -> Result<(), String> {
    let plain: String = text.chars().filter(|c| !matches!(c, '\r' | '\n')).collect();
    let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '/');
    let body = plain.trim_end_matches('=');
    let padding = plain.len() - body.len();
    let at = body
        .find(|c| !valid(c))
        .or_else(|| (padding > 2 || !plain.len().is_multiple_of(4)).then_some(body.len()));
    match at {
        None => Ok(()),
        Some(at) => {
            // Go decodes four bytes at a time, and reports the first invalid byte or the beginning of the last four.
            let at = if at == body.len() { at / 4 * 4 } else { at };
            Err(format!("error decoding from json: illegal base64 data at input byte {at}"))
        }
    }
}

/// The `reflect.Kind` of a value.
fn go_kind(value: &Value) -> &'static str {
    match value {
        Value::Array(_) => "slice",
        Value::Object(_) => "map",
        other => type_name(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::registry;
    use serde_json::json;

    #[test]
    fn values_of_wrong_types_are_reported() {
        let ty = registry().kind("apps", "v1", "Deployment").expect("a kind");
        let text = |spec: Value| convertible(ty, &json!({"spec": spec})).expect_err("an error");
        assert_eq!(text(json!({"replicas": 3.5})), "cannot convert float64 to int32");
        let containers = json!({"template": {"spec": {"containers": {"name": "c"}}}});
        assert_eq!(text(containers), "cannot restore slice from map");
        assert!(convertible(ty, &json!({"spec": {"replicas": 3.0}, "zz": 1})).is_ok());
        let ty = registry().kind("", "v1", "ConfigMap").expect("a kind");
        let text = |data: Value| convertible(ty, &data).expect_err("an error");
        assert_eq!(text(json!({"data": {"k": 1}})), "cannot convert int64 to string");
        assert_eq!(text(json!({"data": {"k": {}}})), "unrecognized type: string");
        assert_eq!(
            text(json!({"binaryData": {"b": "!x"}})),
            "error decoding from json: illegal base64 data at input byte 0"
        );
    }
}
