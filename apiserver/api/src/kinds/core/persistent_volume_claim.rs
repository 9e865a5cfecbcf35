//! PersistentVolumeClaims.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{entries, get, has, text},
    go_text,
    kinds::definition::KindDef,
    quantity::{Format, Quantity},
    shared::{resource_list, volume_cells, volume_claim},
    status::{Errors, Path},
    table::row::{Row, UNSET},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed(""),
    kind: Cow::Borrowed("PersistentVolumeClaim"),
    defaults: volume_claim::set_defaults,
    validate_create,
    validate_update,
    validate_status,
    warnings,
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    volume_claim::validate_spec(get(object, "spec"), &Path::new("spec"), errors);
}

/// The spec is immutable, except for the size and the attributes class of a bound claim.
fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    let (now, before) = (get(new, "spec"), get(old, "spec"));
    let class = "volume.beta.kubernetes.io/storage-class";
    let annotation = |object: &Value| get(object, "/metadata/annotations").get(class).cloned();
    // The class can move from the annotation to the field.
    let has_moved = !has(before, "storageClassName")
        && annotation(new).is_none()
        && annotation(old).is_some_and(|class| class == now["storageClassName"]);
    if annotation(new) != annotation(old) && !has_moved {
        let path = Path::new("metadata");
        let path = path.child("annotations");
        let new = annotation(new).unwrap_or_else(|| "".into());
        errors.invalid(&path.child(class), new, "field is immutable");
    }
    if now == before {
        return;
    }
    validate_create(new, errors);
    if has(before, "/dataSource/apiGroup") || has(before, "/dataSourceRef/apiGroup") {
        errors.tolerate("spec.dataSource.apiGroup");
        errors.tolerate("spec.dataSourceRef.apiGroup");
    }
    let bound = text(get(old, "status"), "phase") == "Bound";
    let mut bare = now.clone();
    let mut named = before.clone();
    if text(before, "volumeName").is_empty() {
        put(&mut named, "volumeName", get(now, "volumeName"));
    }
    let before = &named;
    // A claim without class gets the default class as soon as there is one.
    if !has(before, "storageClassName")
        && annotation(old).is_none_or(|class| class == now["storageClassName"])
    {
        put(&mut bare, "storageClassName", get(before, "storageClassName"));
    }
    if bound {
        if let Some(requests) = bare.pointer_mut("/resources/requests") {
            put(requests, "storage", get(before, "/resources/requests/storage"));
        }
        put(&mut bare, "volumeAttributesClassName", get(before, "volumeAttributesClassName"));
    }
    let path = Path::new("spec");
    if bare != *before {
        let why = "spec is immutable after creation except resources.requests and \
                   volumeAttributesClassName for bound claims";
        let kind = "io.k8s.api.core.v1.PersistentVolumeClaimSpec";
        let change = go_text::difference(kind, before, &bare);
        errors.forbidden(&path, &format!("{why}{change}"));
    }
    shrunk(new, old, errors);
    let key = "volumeAttributesClassName";
    if now[key] != before[key]
        && text(now, key).is_empty()
        && has(old, "/status/currentVolumeAttributesClassName")
    {
        let value = if has(now, key) { "empty string" } else { "nil" };
        errors.forbidden(&path.child(key), &format!("update to {value} is forbidden when status.currentVolumeAttributesClassName is not nil"));
    }
    if has(before, "volumeMode") {
        let mode = Path::new("volumeMode");
        errors.immutable(&mode, get(now, "volumeMode"), get(before, "volumeMode"));
    }
}

/// A request can become smaller, but must stay greater than the capacity.
fn shrunk(new: &Value, old: &Value, errors: &mut Errors) {
    let amount = |object: &Value, pointer: &str| {
        get(object, pointer).as_str().and_then(|text| text.parse::<Quantity>().ok())
    };
    let pointer = "/spec/resources/requests/storage";
    let zero = || Quantity::from_value(0, Format::Binary);
    let size = |object, pointer| amount(object, pointer).unwrap_or_else(zero);
    let now = size(new, pointer);
    if now < size(old, pointer) && now <= size(old, "/status/capacity/storage") {
        let path = Path::new("spec");
        let path = path.child("resources");
        let path = path.child("requests");
        let why = "field can not be less than status.capacity";
        errors.forbidden(&path.child("storage"), why);
    }
}

fn put(object: &mut Value, key: &str, value: &Value) {
    let Some(map) = object.as_object_mut() else { return };
    if value.is_null() {
        map.remove(key);
    } else {
        map.insert(key.to_owned(), value.clone());
    }
}

fn warnings(new: &Value, _old: Option<&Value>) -> Vec<String> {
    let mut out = Vec::from_iter(volume_claim::class_annotation_warning(new));
    volume_claim::spec_warnings(get(new, "spec"), "spec", &mut out);
    out
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let volume = row.text("/spec/volumeName");
    let (capacity, access) = match volume {
        "" => (String::new(), String::new()),
        _ => (
            volume_cells::quantity(row, "/status/capacity/storage"),
            volume_cells::access_modes(row, "/status/accessModes"),
        ),
    };
    vec![
        row.name(),
        volume_cells::phase(row).into(),
        volume.into(),
        capacity.into(),
        access.into(),
        volume_cells::class_name(row).into(),
        row.text_or("/spec/volumeAttributesClassName", UNSET).into(),
        row.age(),
        row.text_or("/spec/volumeMode", UNSET).into(),
    ]
}

fn validate_status(new: &Value, _: &Value, errors: &mut Errors) {
    let (status, path) = (get(new, "status"), Path::new("status"));
    for key in ["capacity", "allocatedResources"] {
        for (name, value) in entries(status, key) {
            let amount = resource_list::quantity(value).unwrap_or_default().value();
            if (key == "capacity" || check_resource(name, &path.child(key), errors)) && amount < 0 {
                errors.invalid(
                    &path.child(key).key(name),
                    amount,
                    "must be a valid resource quantity",
                );
            }
        }
    }
    let known = [
        "ControllerResizeInProgress",
        "ControllerResizeInfeasible",
        "NodeResizeInProgress",
        "NodeResizeInfeasible",
        "NodeResizePending",
    ];
    let path = path.child("allocatedResourceStatuses");
    for (name, state) in entries(status, "allocatedResourceStatuses") {
        check_resource(name, &path, errors);
        if !known.iter().any(|one| state == one) {
            errors.not_supported(&path, name.as_str(), &known);
        }
    }
}

/// Validates the name of an allocated resource, and returns whether it is valid.
fn check_resource(name: &str, path: &Path<'_>, errors: &mut Errors) -> bool {
    let before = errors.len();
    errors.invalid_each(path, name, crate::meta::qualified_name(name));
    if errors.len() == before && resource_list::is_native(name) {
        errors.one_of(path, name, &["storage"]);
    }
    errors.len() == before
}
