//! StorageVersionMigrations.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, list, text},
    kinds::definition::KindDef,
    meta,
    status::{Errors, Path, ordered_as},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("storagemigration.k8s.io"),
    kind: Cow::Borrowed("StorageVersionMigration"),
    validate_create,
    validate_update,
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let resource = get(object, "/spec/resource");
    let path = Path::new("spec");
    let path = path.child("resource");
    let name = text(resource, "resource");
    if name.is_empty() {
        errors.required(&path.child("resource"), "resource is required to be set");
    } else {
        errors.invalid_joined(&path.child("resource"), name, &meta::dns1035_label(name), ",");
    }
    let group = text(resource, "group");
    if !group.is_empty() {
        errors.invalid_joined(&path.child("group"), group, &meta::dns1123_subdomain(group), ",");
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    validate_create(new, errors);
    let pointer = "/spec/resource";
    if get(new, pointer) != get(old, pointer) {
        let resource = get(new, pointer);
        let shown = format!(
            "{{\"Resource\":{{\"group\":{},\"resource\":{}}}}}",
            Value::from(text(resource, "group")),
            Value::from(text(resource, "resource"))
        );
        errors.invalid_raw(&Path::new("spec"), shown, "field is immutable");
    }
    status(get(new, "status"), get(old, "status"), errors);
}

/// The resource version is immutable, and a migration can only end once.
fn status(new: &Value, old: &Value, errors: &mut Errors) {
    let path = Path::new("status");
    let (revision, before) = (text(new, "resourceVersion"), text(old, "resourceVersion"));
    let under = path.child("resourceVersion");
    if !before.is_empty() && revision != before {
        errors.invalid(&under, revision, "field is immutable");
    } else if !revision.is_empty()
        && (revision.starts_with('0') || !revision.bytes().all(|b| b.is_ascii_digit()))
    {
        let why = format!("resource version is not well formed: {revision}");
        errors.invalid(&under, revision, &why);
    }
    if new != old {
        crate::shared::conditions::validate(
            list(new, "conditions"),
            &path.child("conditions"),
            errors,
        );
    }
    let is = |status: &Value, kind: &str, value: &str| {
        let mut all = list(status, "conditions").iter();
        all.any(|one| text(one, "type") == kind && text(one, "status") == value)
    };
    let refuse = |why: &str, errors: &mut Errors| {
        let kind = "io.k8s.apimachinery.pkg.apis.meta.v1.Condition";
        let all: Vec<String> =
            list(new, "conditions").iter().map(|condition| ordered_as(kind, condition)).collect();
        errors.invalid_raw(&path.child("conditions"), format!("[{}]", all.join(",")), why);
    };
    if is(new, "Succeeded", "True") && is(new, "Failed", "True") {
        refuse("Both success and failed conditions cannot be true at the same time", errors);
    }
    for (kind, noun) in [("Succeeded", "Success"), ("Failed", "Failed")] {
        if is(old, kind, "True") && !is(new, kind, "True") {
            let why = format!("{noun} condition cannot be set to false once it is true");
            refuse(&why, errors);
        }
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let resource = row.text("/spec/resource/resource");
    let resource = match row.text("/spec/resource/group") {
        "" => resource.to_owned(),
        group => format!("{resource}.{group}"),
    };
    let states = ["Succeeded", "Failed", "Running"];
    let state = states.into_iter().find(|state| row.is_true(state)).unwrap_or("Unknown");
    vec![row.name(), resource.into(), state.into()]
}
