//! Namespaces.

use std::borrow::Cow;

use serde_json::{Value, json};

use crate::{
    fields::{ensure_object, get, has, is_zero, object_mut, set_if_null, set_if_zero, text, texts},
    kinds::definition::KindDef,
    meta,
    shared::metadata,
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed(""),
    kind: Cow::Borrowed("Namespace"),
    name_rule: metadata::label,
    defaults,
    validate_create,
    validate_status,
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = Path::new("spec");
    let path = spec.child("finalizers");
    for name in texts(get(object, "spec"), "finalizers") {
        errors.invalid_each(&path, name, meta::qualified_name(name));
        metadata::validate_finalizer_name(name, &path, errors);
    }
}

/// The phase must correspond to the deletion timestamp. The server's strategy sets the finalizers.
fn validate_status(new: &Value, _: &Value, errors: &mut Errors) {
    let path = Path::new("status");
    let phase = text(get(new, "status"), "phase");
    let leaving = has(get(new, "metadata"), "deletionTimestamp");

    let at = path.child("Phase");
    if leaving && phase != "Terminating" {
        let why = "may only be 'Terminating' if `deletionTimestamp` is not empty";
        errors.invalid(&at, phase, why);
    } else if !leaving && phase != "Active" {
        let why = "may only be 'Active' if `deletionTimestamp` is empty";
        errors.invalid(&at, phase, why);
    }
}

/// Adds the label with the name.
fn defaults(object: &mut Value) {
    let name = get(object, "/metadata/name").clone();
    if !is_zero(&name) {
        let labels = ensure_object(object, "metadata")
            .and_then(|metadata| ensure_object(metadata, "labels"));
        if let Some(labels) = labels {
            labels["kubernetes.io/metadata.name"] = name;
        }
    }
    set_if_null(object, "status", json!({}));
    if let Some(status) = object_mut(object, "status") {
        set_if_zero(status, "phase", "Active");
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    vec![row.name(), row.text("/status/phase").into(), row.age()]
}
