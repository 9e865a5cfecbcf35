//! RuntimeClasses.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, list, text},
    kinds::definition::KindDef,
    meta,
    shared::{metadata, pod_spec, taints},
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("node.k8s.io"),
    kind: Cow::Borrowed("RuntimeClass"),
    validate_create,
    validate_update,
    cells,
    has_resource_lists: false,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let handler = text(object, "handler");
    let path = Path::new("handler");
    errors.declarative(|errors| match handler {
        "" => errors.required(&path, ""),
        handler => errors.invalid_each(&path, handler, meta::short_name(handler)),
    });
    pod_spec::resources::overhead(
        get(object, "/overhead/podFixed"),
        &Path::new("overhead"),
        errors,
    );
    let scheduling = get(object, "scheduling");
    let path = Path::new("scheduling");
    metadata::validate_labels(scheduling, "nodeSelector", &path, errors);
    let path = path.child("tolerations");
    let all = list(scheduling, "tolerations");
    for (at, one) in all.iter().enumerate() {
        taints::validate_toleration(one, &path.index(at), errors);
    }
    for (at, one) in all.iter().enumerate() {
        let keys = ["key", "operator", "value", "effect"];
        let is_same = |other: &Value| keys.iter().all(|key| text(other, key) == text(one, key));
        if all[..at].iter().any(is_same) {
            let shown = format!(
                "{{\"Key\":{},\"Operator\":{},\"Value\":{},\"Effect\":{},\
                 \"TolerationSeconds\":{}}}",
                Value::from(text(one, "key")),
                Value::from(text(one, "operator")),
                Value::from(text(one, "value")),
                Value::from(text(one, "effect")),
                get(one, "tolerationSeconds")
            );
            errors.duplicate_raw(&path.index(at), shown);
        }
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    validate_create(new, errors);
    if get(new, "handler") != get(old, "handler") {
        errors.declarative(|errors| {
            errors.invalid(&Path::new("handler"), Value::Null, "field is immutable");
        });
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    vec![row.name(), row.text("/handler").into(), row.age()]
}
