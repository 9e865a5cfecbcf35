//! JSON patches (RFC 6902), as lenient as the library that upstream uses.
//!
//! A missing field is null to `test` and `copy`. Negative indices count from the end. All failures give the same
//! unspecific error (422).

use json_patch::{Patch, PatchOperation, jsonptr::PointerBuf};
use serde_json::Value;

use super::{error::Error, typed};
use crate::{
    codec::{MAX_DEPTH, MAX_PROBLEMS, is_within},
    fields,
    go_text::json_type,
};

/// Operations of a patch.
const MAX_OPERATIONS: usize = 10_000;

/// Bytes that the copies of a patch may add.
const MAX_COPIED_BYTES: usize = 3 << 20;

/// Fields of an operation.
const FIELDS: [&str; 4] = ["op", "path", "from", "value"];

/// A parsed patch.
#[derive(Clone, Debug)]
pub struct JsonPatch(Vec<Value>);

impl JsonPatch {
    /// Parses a patch. Operations are checked when they are applied.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        Self::parse_as(
            bytes,
            "error decoding patch: ",
            ["[]handlers.jsonPatchOp", "handlers.jsonPatchOp"],
        )
    }

    /// Parses a patch without field validation, for which upstream has other errors.
    pub fn parse_leniently(bytes: &[u8]) -> Result<Self, Error> {
        Self::parse_as(bytes, "", ["jsonpatch.Patch", "jsonpatch.Operation"])
    }

    /// Parses a patch. Errors have the prefix, and name the Go type of the patch or of an operation.
    fn parse_as(bytes: &[u8], prefix: &str, [patch, operation]: [&str; 2]) -> Result<Self, Error> {
        let value: Value = serde_json::from_slice(bytes)
            .map_err(|_| Error::BadRequest("invalid JSON patch".to_owned()))?;
        let wrong_type = |value: &Value, expected: &str| {
            Error::BadRequest(format!(
                "{prefix}json: cannot unmarshal {} into Go value of type {expected}",
                json_type(value)
            ))
        };
        let items = match value {
            Value::Array(items) => items,
            Value::Null => Vec::new(),
            other => return Err(wrong_type(&other, patch)),
        };
        if let Some(item) = items.iter().find(|item| !item.is_object() && !item.is_null()) {
            return Err(wrong_type(item, operation));
        }
        if items.len() > MAX_OPERATIONS {
            return Err(Error::TooLarge(format!(
                "The allowed maximum operations in a JSON patch is {MAX_OPERATIONS}, got {}",
                items.len()
            )));
        }
        Ok(Self(items))
    }

    /// Errors of strict decoding about unknown fields.
    pub fn unknown(&self) -> Vec<String> {
        let operations = self.0.iter().enumerate();
        let fields = operations.flat_map(|(at, operation)| {
            let keys = operation.as_object().into_iter().flat_map(|map| map.keys());
            keys.filter(|key| !FIELDS.contains(&key.as_str()))
                .map(move |key| format!("json patch unknown field \"[{at}].{key}\""))
        });
        fields.take(MAX_PROBLEMS).collect()
    }

    /// The paths of the operations that change the object.
    pub fn pointers(&self) -> impl Iterator<Item = &str> {
        let changes = self.0.iter();
        let changes =
            changes.filter(|operation| !matches!(fields::text(operation, "op"), "" | "test"));
        changes
            .flat_map(|operation| ["path", "from"].map(|key| fields::get(operation, key).as_str()))
            .flatten()
    }

    /// Whether it has a `copy`, with which a short patch can produce megabytes.
    pub fn has_copies(&self) -> bool {
        self.0.iter().any(|operation| fields::text(operation, "op") == "copy")
    }

    /// Applies all operations, or returns an error.
    pub fn apply(&self, object: &Value) -> Result<Value, Error> {
        let mut object = object.clone();
        let mut copied_bytes = 0;
        for operation in &self.0 {
            apply_operation(&mut object, operation, &mut copied_bytes)?;
        }
        Ok(object)
    }
}

/// Applies an operation. `copied_bytes` counts those of all copies.
fn apply_operation(
    object: &mut Value,
    operation: &Value,
    copied_bytes: &mut usize,
) -> Result<(), Error> {
    let operation = &escaped(operation);
    let text = |key: &str| fields::get(operation, key).as_str();
    let written = text("path").ok_or(Error::Unprocessable)?;
    let path = &plain_indices(object, written, matches!(text("op"), Some("add" | "copy")));
    let from =
        text("from").map(|from| plain_indices(object, from, false)).ok_or(Error::Unprocessable);
    let value = fields::get(operation, "value");
    match text("op") {
        Some("test") => {
            let found = lookup(object, path)?.unwrap_or(&Value::Null);
            let is_equal = typed::equal(found, value) && has_same_spelling(found, value);
            if is_equal { Ok(()) } else { Err(Error::TestFailed) }
        }
        Some("copy") => {
            let value = lookup(object, &from?)?.cloned().unwrap_or_default();
            *copied_bytes += value.to_string().len();
            if *copied_bytes > MAX_COPIED_BYTES {
                return Err(Error::CopyTooLarge { size: *copied_bytes, limit: MAX_COPIED_BYTES });
            }
            set(object, "add", path, &value)
        }
        // Upstream adds a missing field.
        Some("replace") if lookup(object, path)?.is_some() => set(object, "replace", path, value),
        Some("add" | "replace") => set(object, "add", path, value),
        Some("move") => {
            let from = from?;
            // The target is counted after the removal, which makes room in the source's own list.
            let [source, target] =
                [&from, path].map(|path| path.rsplit_once('/').map(|parts| parts.0));
            let path = plain_indices(object, written, source != target);
            check_depth(&path, lookup(object, &from)?.unwrap_or(&Value::Null))?;
            run(object, &serde_json::json!({"op": "move", "from": from, "path": path}))
        }
        Some("remove") => run(object, &serde_json::json!({"op": "remove", "path": path})),
        _ => Err(Error::Unprocessable),
    }
}

fn set(object: &mut Value, op: &str, path: &str, value: &Value) -> Result<(), Error> {
    check_depth(path, value)?;
    run(object, &serde_json::json!({"op": op, "path": path, "value": value}))
}

/// Rewrites indices such as `-1` and `01` as RFC 6901 wants them. If the path `inserts`, `-1` is the new last item.
fn plain_indices(object: &Value, path: &str, inserts: bool) -> String {
    let mut steps = path.split('/').peekable();
    let (mut out, mut place) = (steps.next().unwrap_or_default().to_owned(), object);
    while let Some(step) = steps.next() {
        let room = usize::from(inserts && steps.peek().is_none());
        let index = place.as_array().zip(step.parse::<isize>().ok()).and_then(|(items, at)| {
            usize::try_from(at).ok().or_else(|| (items.len() + room).checked_add_signed(at))
        });
        out.push('/');
        out.push_str(&index.map_or_else(|| step.to_owned(), |at| at.to_string()));
        place = match index {
            Some(at) => &place[at],
            None => &place[&*fields::unescaped(step)],
        };
    }
    out
}

/// Rejects a value that would be nested deeper than [`MAX_DEPTH`]. Repeated moves can nest objects with short paths.
fn check_depth(path: &str, value: &Value) -> Result<(), Error> {
    if is_within(value, MAX_DEPTH.saturating_sub(path.matches('/').count())) {
        return Ok(());
    }
    Err(Error::BadRequest("exceeded max depth".to_owned()))
}

/// Escapes tildes in paths that don't begin an escape sequence.
fn escaped(operation: &Value) -> Value {
    let mut operation = operation.clone();
    for key in ["path", "from"] {
        let Some(Value::String(path)) = operation.get_mut(key) else { continue };
        let mut out = String::with_capacity(path.len());
        let mut rest = path.as_str();
        while let Some((before, after)) = rest.split_once('~') {
            out.push_str(before);
            out.push_str(if after.starts_with(['0', '1']) { "~" } else { "~0" });
            rest = after;
        }
        out.push_str(rest);
        *path = out;
    }
    operation
}

/// Whether numbers are written alike: `test` distinguishes `1` and `1.0`.
fn has_same_spelling(found: &Value, value: &Value) -> bool {
    match (found, value) {
        (Value::Number(a), Value::Number(b)) => a.is_f64() == b.is_f64(),
        _ => true,
    }
}

/// The value at a path. `None` if only the last element of the path is missing; otherwise that's an error.
fn lookup<'a>(object: &'a Value, path: &str) -> Result<Option<&'a Value>, Error> {
    if path.is_empty() {
        return Ok(Some(object));
    }
    let (parent, last) = path.rsplit_once('/').ok_or(Error::Unprocessable)?;
    let parent = object.pointer(parent).ok_or(Error::Unprocessable)?;
    match parent {
        Value::Object(map) => Ok(map.get(&*fields::unescaped(last))),
        Value::Array(items) => {
            let at: usize = last.parse().map_err(|_| Error::Unprocessable)?;
            items.get(at).map(Some).ok_or(Error::Unprocessable)
        }
        _ => Err(Error::Unprocessable),
    }
}

fn run(object: &mut Value, operation: &Value) -> Result<(), Error> {
    PointerBuf::parse(fields::text(operation, "path")).map_err(|_| Error::Unprocessable)?;
    let operation: PatchOperation =
        serde_json::from_value(operation.clone()).map_err(|_| Error::Unprocessable)?;
    json_patch::patch(object, &Patch(vec![operation]).0).map_err(|_| Error::Unprocessable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn apply(object: &Value, patch: Value) -> Result<Value, Error> {
        JsonPatch::parse(patch.to_string().as_bytes())?.apply(object)
    }

    #[test]
    fn a_patch_is_applied_completely_or_not_at_all() {
        let object = json!({"data": {"k": "v"}, "kind": "ConfigMap"});
        let done = apply(
            &object,
            json!([{"op": "add", "path": "/data/x", "value": "1"},
            {"op": "remove", "path": "/data/k"}]),
        );
        assert_eq!(done.expect("applies"), json!({"data": {"x": "1"}, "kind": "ConfigMap"}));
        let failed = apply(
            &object,
            json!([{"op": "add", "path": "/data/x", "value": "1"},
            {"op": "test", "path": "/data/k", "value": "w"}]),
        );
        assert!(matches!(failed, Err(Error::TestFailed)));
    }

    #[test]
    fn missing_fields_are_null_to_test_and_copy() {
        let object = json!({"data": {"k": "v"}});
        assert!(apply(&object, json!([{"op": "test", "path": "/data/no", "value": null}])).is_ok());
        assert!(apply(&object, json!([{"op": "test", "path": "/no/k", "value": null}])).is_err());
        let copied = apply(&object, json!([{"op": "copy", "from": "/data/no", "path": "/data/x"}]));
        assert_eq!(copied.expect("copies"), json!({"data": {"k": "v", "x": null}}));
        assert!(apply(&object, json!([{"op": "move", "from": "/data/no", "path": "/x"}])).is_err());
        assert!(
            apply(&json!({"n": 1}), json!([{"op": "test", "path": "/n", "value": 1.0}])).is_err()
        );
    }

    #[test]
    fn the_size_of_copies_is_limited() {
        let object = json!({"list": ["v".repeat(1 << 10)]});
        let double = json!({"op": "copy", "from": "/list", "path": "/list/-"});
        let few = apply(&object, json!(vec![double.clone(); 8])).expect("applies");
        assert!(few.to_string().len() > 200 << 10);
        let error = apply(&object, json!(vec![double; 40])).expect_err("an error").to_string();
        assert!(error.starts_with("Unable to complete the copy, the accumulated size"), "{error}");
        assert!(error.ends_with("exceeding the limit 3145728"), "{error}");
    }

    #[test]
    fn the_depth_that_moves_can_create_is_limited() {
        let nest = [
            json!({"op": "add", "path": "/b", "value": {}}),
            json!({"op": "move", "from": "/a", "path": "/b/x"}),
            json!({"op": "move", "from": "/b", "path": "/a"}),
        ];
        let times =
            |times: usize| apply(&json!({"a": {}}), json!(vec![nest.as_slice(); times].concat()));
        assert!(times(100).is_ok());
        let error = times(3000).expect_err("an error").to_string();
        assert_eq!(error, "exceeded max depth");
    }

    #[test]
    fn malformed_patches_have_upstreams_errors() {
        let text =
            |body: &str| JsonPatch::parse(body.as_bytes()).expect_err("an error").to_string();
        assert_eq!(text("{"), "invalid JSON patch");
        assert!(text("{}").ends_with("object into Go value of type []handlers.jsonPatchOp"));
        assert!(text("[1]").ends_with("number into Go value of type handlers.jsonPatchOp"));
    }
}
