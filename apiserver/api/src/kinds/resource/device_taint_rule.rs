//! DeviceTaintRules.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, list, object_mut, set_if_null},
    kinds::definition::KindDef,
    meta::{self, now_rfc3339},
    shared::{conditions, devices},
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("resource.k8s.io"),
    kind: Cow::Borrowed("DeviceTaintRule"),
    update_checks_name: false,
    defaults,
    validate_create,
    validate_update,
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    let selector = get(spec, "deviceSelector");
    let under = path.child("deviceSelector");
    if let Some(name) = get(selector, "driver").as_str() {
        devices::validate_driver(name, &under.child("driver"), errors);
    }
    if let Some(name) = get(selector, "pool").as_str() {
        devices::validate_pool_name(name, &under.child("pool"), errors);
    }
    if let Some(name) = get(selector, "device").as_str() {
        errors.invalid_each(&under.child("device"), name, meta::dns1123_label(name));
    }
    devices::validate_taint(get(spec, "taint"), &path.child("taint"), errors);
}

fn defaults(object: &mut Value) {
    let taint = object_mut(object, "spec").and_then(|spec| object_mut(spec, "taint"));
    if let Some(taint) = taint {
        set_if_null(taint, "timeAdded", now_rfc3339());
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let taint = |key: &str| Value::from(row.text(&format!("/spec/taint/{key}")));
    vec![
        row.name(),
        taint("key"),
        taint("value"),
        taint("effect"),
        row.since("/spec/taint/timeAdded").into(),
        row.age(),
    ]
}

fn validate_update(new: &Value, _: &Value, errors: &mut Errors) {
    const MAX_CONDITIONS: usize = 8;
    validate_create(new, errors);
    let (all, path) = (list(new, "/status/conditions"), Path::new("status.conditions"));
    conditions::validate(all, &path, errors);
    if all.len() > MAX_CONDITIONS {
        errors.too_many(&path, all.len(), MAX_CONDITIONS);
    }
}
