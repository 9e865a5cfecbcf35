//! APIServices.

use std::borrow::Cow;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;

use crate::{
    fields::{flag, get, integer, list, object_mut, set_if_null, text},
    kinds::definition::KindDef,
    meta,
    shared::metadata,
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("apiregistration.k8s.io"),
    kind: Cow::Borrowed("APIService"),
    name_rule: metadata::whole_segment,
    defaults,
    validate_create,
    validate_update: |new, _, errors| validate_create(new, errors),
    status_is_update: false,
    validate_status,
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    let (group, version) = (text(spec, "group"), text(spec, "version"));
    let expected = format!("{version}.{group}");
    let metadata = Path::new("metadata");
    for key in ["generateName", "name"] {
        let name = text(get(object, "metadata"), key);
        if !name.is_empty() && name != expected && meta::path_segment(name).is_empty() {
            let why = format!("must be `spec.version+\".\"+spec.group`: {expected:?}");
            errors.invalid(&metadata.child(key), name, &why);
        }
    }
    let at = path.child("group");
    if !group.is_empty() {
        errors.invalid_each(&at, group, meta::dns1123_subdomain(group));
    } else if version != "v1" {
        let why = "only v1 may have an empty group and it better be legacy kube";
        errors.required(&at, why);
    }
    errors.invalid_each(&path.child("version"), version, meta::dns1035_label(version));
    for key in ["groupPriorityMinimum", "versionPriority"] {
        let max = if key == "versionPriority" { 1000 } else { 20_000 };
        let number = integer(spec, key).unwrap_or(0);
        if number <= 0 || number > max {
            let why = if key == "versionPriority" {
                "must be positive and less than 1000"
            } else {
                "must be positive and less than 20000"
            };
            errors.invalid(&path.child(key), number, why);
        }
    }
    let service = get(spec, "service");
    let bundle = STANDARD.decode(text(spec, "caBundle")).map_or(0, |bytes| bytes.len());
    let (skips, at_skip) =
        (flag(spec, "insecureSkipTLSVerify"), path.child("insecureSkipTLSVerify"));
    if service.is_null() {
        if bundle > 0 {
            let (size, why) =
                (format!("{bundle} bytes"), "local APIServices may not have a caBundle");
            errors.invalid(&path.child("caBundle"), size, why);
        }
        if skips {
            let why = "local APIServices may not have insecureSkipTLSVerify";
            errors.invalid(&at_skip, true, why);
        }
        return;
    }
    let under = path.child("service");
    for key in ["namespace", "name"] {
        if text(service, key).is_empty() {
            errors.required(&under.child(key), "");
        }
    }
    let port = integer(service, "port").unwrap_or(0);
    if !(1..=65_535).contains(&port) {
        let why = "port is not valid: must be between 1 and 65535, inclusive";
        errors.invalid(&under.child("port"), port, why);
    }
    if skips && bundle > 0 {
        errors.invalid(&at_skip, true, "may not be true if caBundle is present");
    }
}

fn validate_status(new: &Value, _old: &Value, errors: &mut Errors) {
    let path = Path::new("status");
    let path = path.child("conditions");
    for (index, one) in list(get(new, "status"), "conditions").iter().enumerate() {
        let path = path.index(index);
        errors.one_of(&path.child("status"), text(one, "status"), &["True", "False", "Unknown"]);
    }
}

fn defaults(object: &mut Value) {
    let service = object_mut(object, "spec").and_then(|spec| object_mut(spec, "service"));
    if let Some(service) = service {
        set_if_null(service, "port", 443);
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let service = match row.get("/spec/service") {
        None => "Local".to_owned(),
        Some(service) => format!("{}/{}", text(service, "namespace"), text(service, "name")),
    };
    let mut conditions = row.list("/status/conditions").iter();
    let available = conditions.find(|condition| text(condition, "type") == "Available");
    let available = available.map_or_else(
        || "Unknown".to_owned(),
        |condition| match text(condition, "status") {
            "True" => "True".to_owned(),
            status => format!("{status} ({})", text(condition, "reason")),
        },
    );
    vec![row.name(), service.into(), available.into(), row.age()]
}
