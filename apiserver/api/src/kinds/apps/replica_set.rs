//! ReplicaSets.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, integer, object_mut, set_if_null},
    kinds::definition::KindDef,
    shared::{pod_template, workload},
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("apps"),
    kind: Cow::Borrowed("ReplicaSet"),
    update_checks_name: false,
    defaults,
    validate_create,
    validate_update,
    warnings: workload::name_and_template_warnings,
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    errors.not_negative(&path.child("replicas"), integer(spec, "replicas"));
    errors.not_negative(&path.child("minReadySeconds"), integer(spec, "minReadySeconds"));
    workload::validate_selector(spec, &path, "deployment", errors);
    workload::validate_replica_template(spec, &path, errors);
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    if get(new, "spec") != get(old, "spec") {
        validate_create(new, errors);
    }
    workload::validate_selector_unchanged(new, old, errors);
    workload::validate_replica_status(new, old, errors);
}

fn defaults(object: &mut Value) {
    let Some(spec) = object_mut(object, "spec") else { return };
    set_if_null(spec, "replicas", 1);
    pod_template::set_defaults(spec, "template");
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    workload::replica_cells(row, row.selector_or_none("/spec/selector"))
}
