//! ReplicationControllers.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, integer, is_empty, object_mut, set_if_null},
    kinds::definition::KindDef,
    shared::{pod_template, workload},
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed(""),
    kind: Cow::Borrowed("ReplicationController"),
    update_checks_name: false,
    defaults,
    validate_create,
    validate_update,
    warnings,
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    errors.declarative(|errors| {
        for key in ["replicas", "minReadySeconds"] {
            errors.not_negative(&path.child(key), integer(spec, key));
        }
    });
    let selector = get(spec, "selector").as_object();
    if selector.is_none_or(serde_json::Map::is_empty) {
        errors.required(&path.child("selector"), "");
    }
    let template = get(spec, "template");
    let under = path.child("template");
    if template.is_null() {
        errors.required(&under, "");
        return;
    }
    let labels = get(template, "/metadata/labels");
    let selected = |(key, value): (&String, &Value)| labels.get(key) == Some(value);
    if selector.is_some_and(|map| !map.is_empty() && !map.iter().all(selected)) {
        let metadata = under.child("metadata");
        let why = "`selector` does not match template `labels`";
        errors.invalid(&metadata.child("labels"), labels.clone(), why);
    }
    pod_template::validate(template, &under, errors);
    workload::validate_long_running(template, &under, "ReplicationController", errors);
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    if get(new, "spec") != get(old, "spec") {
        validate_create(new, errors);
    }
    workload::validate_replica_status(new, old, errors);
}

/// The selector and the labels default to the labels of the template.
fn defaults(object: &mut Value) {
    if !is_empty(object, "/spec/template/metadata/labels") {
        let labels = get(object, "/spec/template/metadata/labels").clone();
        if let Some(spec) = object_mut(object, "spec")
            && is_empty(spec, "selector")
        {
            spec["selector"] = labels.clone();
        }
        workload::set_labels(object, labels);
    }
    if let Some(spec) = object_mut(object, "spec") {
        set_if_null(spec, "replicas", 1);
        pod_template::set_defaults(spec, "template");
    }
}

/// Upstream's warnings about an update are about the old template.
fn warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    match old {
        Some(old) => workload::warnings(old, Some(new)),
        None => workload::name_and_template_warnings(new, None),
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    workload::replica_cells(row, row.labels("/spec/selector"))
}
