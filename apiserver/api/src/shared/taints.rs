//! Taint effects and tolerations.

use serde_json::Value;

use crate::{
    fields::{has, text},
    meta,
    status::{Errors, Path},
};

pub(crate) const EFFECTS: [&str; 3] = ["NoSchedule", "PreferNoSchedule", "NoExecute"];

pub(crate) fn validate_tolerations(all: &[Value], path: &Path<'_>, errors: &mut Errors) {
    for (at, one) in all.iter().enumerate() {
        validate_toleration(one, &path.index(at), errors);
    }
}

pub(crate) fn validate_toleration(one: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (key, value) = (text(one, "key"), text(one, "value"));
    let (operator, effect) = (text(one, "operator"), text(one, "effect"));
    if !key.is_empty() {
        errors.invalid_each(&path.child("key"), key, meta::label_key(key));
    }
    let at = path.child("operator");
    if key.is_empty() && operator != "Exists" {
        let why = "operator must be Exists when `key` is empty, which means \"match all values and \
                   all keys\"";
        errors.invalid(&at, operator, why);
    }
    if has(one, "tolerationSeconds") && effect != "NoExecute" {
        let why = "effect must be 'NoExecute' when `tolerationSeconds` is set";
        errors.invalid(&path.child("effect"), effect, why);
    }
    match operator {
        "Equal" | "" => errors.invalid_joined(&at, value, &meta::label_value(value), ";"),
        "Exists" => {
            if !value.is_empty() {
                errors.invalid(&at, value, "value must be empty when `operator` is 'Exists'");
            }
        }
        // Upstream knows these operators, but they are disabled. It reports them with this list.
        "Lt" | "Gt" => errors.not_supported(&at, operator, &["Equal", "Exists", "Lt", "Gt"]),
        other => errors.not_supported(&at, other, &["Equal", "Exists"]),
    }
    if !effect.is_empty() {
        errors.one_of(&path.child("effect"), effect, &EFFECTS);
    }
}
