//! JSON merge patches (RFC 7386): objects are merged, null removes a field, other values replace the old ones.

use serde_json::Value;

use super::error::Error;
use crate::{
    codec::{self, ContentType},
    go_text::json_type,
};

/// Parses a merge patch.
pub fn parse(bytes: &[u8]) -> Result<Value, Error> {
    let value = json(bytes).ok_or_else(|| Error::BadRequest("invalid JSON patch".to_owned()))?;
    match value {
        Value::Object(_) => Ok(value),
        Value::Null => Err(Error::BadRequest("Invalid JSON Patch".to_owned())),
        other => Err(Error::BadRequest(format!(
            "error decoding patch: json: cannot unmarshal {} into Go value of type \
             map[string]interface {{}}",
            json_type(&other)
        ))),
    }
}

/// Parses a merge patch without field validation: a list passes, and fails as the patched object.
pub fn parse_leniently(bytes: &[u8]) -> Result<Value, Error> {
    match json(bytes) {
        Some(value @ (Value::Object(_) | Value::Array(_))) => Ok(value),
        Some(_) => Err(Error::BadRequest("Invalid JSON Patch".to_owned())),
        None => Err(Error::BadRequest("invalid JSON patch".to_owned())),
    }
}

/// Parses JSON like Go, which replaces invalid UTF-8 and lone surrogates.
fn json(bytes: &[u8]) -> Option<Value> {
    let text = String::from_utf8_lossy(bytes);
    serde_json::from_str(&text).ok().or_else(|| {
        serde_json::from_str::<serde::de::IgnoredAny>(&text).ok()?;
        Some(codec::parse(text.as_bytes(), ContentType::Json).ok()?.0)
    })
}

/// Applies a merge patch. Unlike the RFC, upstream's library also removes null fields within the lists that it adds.
pub fn apply(object: &Value, patch: &Value) -> Value {
    let mut object = object.clone();
    merge(&mut object, patch);
    object
}

fn merge(target: &mut Value, patch: &Value) {
    match (target, patch) {
        (Value::Object(fields), Value::Object(changes)) => {
            for (name, change) in changes {
                if change.is_null() {
                    fields.remove(name);
                } else {
                    merge(fields.entry(name).or_insert(Value::Null), change);
                }
            }
        }
        (target, patch) => {
            let replaces_object = target.is_object();
            *target = patch.clone();
            if !replaces_object {
                remove_null_fields(target);
            }
        }
    }
}

fn remove_null_fields(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_null_fields);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_null_fields),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn null_removes_and_lists_are_replaced() {
        let object = json!({"a": {"b": 1, "c": [1]}, "d": 1});
        let patch = json!({"a": {"b": null, "c": [2]}, "e": {"f": null}});
        assert_eq!(apply(&object, &patch), json!({"a": {"c": [2]}, "d": 1, "e": {}}));
        assert_eq!(parse(b"{\"a\": \"\xff\"}").ok(), Some(json!({"a": "\u{fffd}"})));
        assert!(parse(b"[]").is_err() && parse(b"null").is_err() && parse(b"{}").is_ok());
    }
}
