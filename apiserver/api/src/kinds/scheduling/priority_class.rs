//! PriorityClasses.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, integer, set_if_null, text},
    kinds::definition::KindDef,
    shared::pod_group_spec::MAX_USER_PRIORITY,
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("scheduling.k8s.io"),
    kind: Cow::Borrowed("PriorityClass"),
    update_checks_name: false,
    defaults,
    validate_create,
    cells,
    ..KindDef::DEFAULT
};

/// Prefix of system priority classes.
const SYSTEM_PREFIX: &str = "system-";

/// System priority classes with their values.
const SYSTEM_CLASSES: [(&str, i64); 2] =
    [("system-node-critical", 2_000_001_000), ("system-cluster-critical", 2_000_000_000)];

fn validate_create(object: &Value, errors: &mut Errors) {
    let name = text(get(object, "metadata"), "name");
    let value = integer(object, "value").unwrap_or(0);
    if name.starts_with(SYSTEM_PREFIX) {
        let known = SYSTEM_CLASSES.iter().find(|(known, _)| *known == name);
        let why = match known {
            None => Some(format!("{name} is not a known system priority class")),
            Some((_, expected)) if value != *expected => {
                Some(format!("value of {name} PriorityClass must be {expected}"))
            }
            Some(_) => None,
        };
        if let Some(why) = why {
            let why = format!(
                "priority class names with '{SYSTEM_PREFIX}' prefix are reserved for system use only. \
                 error: {why}"
            );
            let path = Path::new("metadata");
            errors.forbidden(&path.child("name"), &why);
        }
    } else if value > MAX_USER_PRIORITY {
        let why =
            format!("maximum allowed value of a user defined priority is {MAX_USER_PRIORITY}");
        errors.forbidden(&Path::new("value"), &why);
    }
    if let Some(policy) = get(object, "preemptionPolicy").as_str() {
        let known = ["PreemptLowerPriority", "Never"];
        errors.required_one_of(&Path::new("preemptionPolicy"), policy, &known);
    }
}

fn defaults(object: &mut Value) {
    set_if_null(object, "preemptionPolicy", "PreemptLowerPriority");
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    vec![
        row.name(),
        row.int("/value").into(),
        row.flag("/globalDefault").into(),
        row.age(),
        row.text("/preemptionPolicy").into(),
    ]
}
