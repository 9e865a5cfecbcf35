//! PodDisruptionBudgets.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, has, integer, list, text},
    kinds::definition::KindDef,
    shared::{conditions, int_or_percent, label_selector},
    status::{Errors, Path},
    table::row::{Row, plain},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("policy"),
    kind: Cow::Borrowed("PodDisruptionBudget"),
    update_checks_name: false,
    validate_create,
    validate_update,
    cells,
    validates_metadata: |_| false,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    if has(spec, "minAvailable") && has(spec, "maxUnavailable") {
        let shown = format!(
            "{{\"MinAvailable\":{},\"Selector\":{},\"MaxUnavailable\":{},\
             \"UnhealthyPodEvictionPolicy\":{}}}",
            get(spec, "minAvailable"),
            label_selector::shown(get(spec, "selector")),
            get(spec, "maxUnavailable"),
            get(spec, "unhealthyPodEvictionPolicy")
        );
        let why = "minAvailable and maxUnavailable cannot be both set";
        errors.invalid_raw(&path, shown, why);
    }
    for key in ["minAvailable", "maxUnavailable"] {
        let value = get(spec, key);
        if !value.is_null() {
            int_or_percent::validate(value, &path.child(key), errors);
            int_or_percent::validate_at_most_100_percent(value, &path.child(key), errors);
        }
    }
    label_selector::validate(get(spec, "selector"), &path.child("selector"), errors);
    if has(spec, "unhealthyPodEvictionPolicy") {
        let known = ["AlwaysAllow", "IfHealthyBudget"];
        let policy = text(spec, "unhealthyPodEvictionPolicy");
        errors.one_of(&path.child("unhealthyPodEvictionPolicy"), policy, &known);
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    if get(new, "spec") != get(old, "spec") {
        validate_create(new, errors);
    }
    let status = get(new, "status");
    if status == get(old, "status") {
        return;
    }
    let path = Path::new("status");
    conditions::validate(list(status, "conditions"), &path.child("conditions"), errors);
    for key in ["disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods"] {
        errors.not_negative(&path.child(key), integer(status, key));
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let amount = |key: &str| {
        let value = row.get(&format!("/spec/{key}"));
        Value::from(value.map_or_else(|| "N/A".to_owned(), plain))
    };
    vec![
        row.name(),
        amount("minAvailable"),
        amount("maxUnavailable"),
        row.int("/status/disruptionsAllowed").into(),
        row.age(),
    ]
}
