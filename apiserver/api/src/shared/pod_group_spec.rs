//! Fields that PodGroups and their templates in Workloads share.
//!
//! Upstream validates them declaratively (`pkg/apis/scheduling/v1beta1`): an update checks only the fields that change.

use serde_json::Value;

use crate::{
    fields::{get, has, text},
    meta,
    status::{Errors, Path},
};

/// Highest priority that users can give.
pub(crate) const MAX_USER_PRIORITY: i64 = 1_000_000_000;

pub(crate) fn validate(new: &Value, old: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
    let key = "schedulingPolicy";
    policy(get(new, key), old.map(|old| get(old, key)), &path.child(key), errors);
    if let Some(mode) = immutable("disruptionMode", new, old, path, errors) {
        union(mode, ["single", "all"], &path.child("disruptionMode"), errors);
    }
    if let Some(name) =
        immutable("priorityClassName", new, old, path, errors).and_then(Value::as_str)
    {
        errors.invalid_each(&path.child("priorityClassName"), name, meta::long_name(name));
    }
    let priority = immutable("priority", new, old, path, errors).and_then(Value::as_i64);
    if let Some(priority) = priority.filter(|priority| *priority > MAX_USER_PRIORITY) {
        let why = format!("must be less than or equal to {MAX_USER_PRIORITY}");
        errors.invalid(&path.child("priority"), priority, &why);
    }
}

fn policy(new: &Value, old: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
    union(new, ["basic", "gang"], path, errors);
    immutable("basic", new, old, path, errors);
    let gang = path.child("gang");
    let count = gang.child("minCount");
    match (old.map(|old| has(old, "gang")), has(new, "gang")) {
        (Some(false), true) => {
            errors.invalid(&gang, Value::Null, "field cannot be set once created")
        }
        (Some(true), false) => {
            errors.invalid(&gang, Value::Null, "field cannot be cleared once set")
        }
        (_, false) => {}
        (_, true) => match get(new, "/gang/minCount").as_i64().unwrap_or(0) {
            0 => errors.required(&count, ""),
            given @ ..0 => errors.invalid(&count, given, "must be greater than or equal to 1"),
            _ => {}
        },
    }
}

/// Rejects a change of a field. Returns its value if that is set and has to be validated.
pub(crate) fn immutable<'a>(
    key: &str,
    new: &'a Value,
    old: Option<&Value>,
    path: &Path<'_>,
    errors: &mut Errors,
) -> Option<&'a Value> {
    let value = get(new, key);
    if old.is_some_and(|old| get(old, key) != value) {
        errors.invalid(&path.child(key), Value::Null, "field is immutable");
    }
    (old.is_none() && !value.is_null()).then_some(value)
}

/// Requires exactly one of two fields.
pub(crate) fn union(value: &Value, [a, b]: [&str; 2], path: &Path<'_>, errors: &mut Errors) {
    match (has(value, a), has(value, b)) {
        (false, false) => errors.invalid(path, "", &format!("must specify one of: `{a}`, `{b}`")),
        (true, true) => {
            let why = format!("must specify exactly one of: `{a}`, `{b}`");
            errors.invalid(path, format!("{{{a}, {b}}}"), &why);
        }
        _ => {}
    }
}

pub(crate) fn required_name(
    value: &Value,
    key: &str,
    check: fn(&str) -> Vec<String>,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    match text(value, key) {
        "" => errors.required(&path.child(key), ""),
        name => errors.invalid_each(&path.child(key), name, check(name)),
    }
}
