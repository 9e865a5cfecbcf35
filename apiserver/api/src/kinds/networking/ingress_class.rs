//! IngressClasses.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, object_mut, set_if_null, text},
    kinds::definition::KindDef,
    meta,
    shared::{domain_path, typed_reference},
    status::{Errors, FieldError, Kind, Path},
    table::row::{NONE, Row},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("networking.k8s.io"),
    kind: Cow::Borrowed("IngressClass"),
    defaults,
    validate_create,
    validate_update,
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    let controller = text(spec, "controller");
    let at = path.child("controller");
    if controller.len() > 250 {
        errors.too_long(&at, 250);
    }
    if controller.is_empty() {
        errors.required(&at, "");
    } else {
        domain_path::validate(controller, &at, errors);
    }
    let parameters = get(spec, "parameters");
    if parameters.is_null() {
        return;
    }
    let path = path.child("parameters");
    for key in ["kind", "name"] {
        if text(parameters, key).is_empty() {
            errors.declarative(|errors| errors.required(&path.child(key), ""));
        }
    }
    let mut others = Errors::default();
    typed_reference::validate(parameters, &path, &mut others);
    let is_reported = |error: &FieldError| error.kind == Kind::Required;
    others
        .finish()
        .into_iter()
        .filter(|error| !is_reported(error))
        .for_each(|error| errors.push(error));
    let (scope, namespace) = (text(parameters, "scope"), get(parameters, "namespace").as_str());
    let at = path.child("namespace");
    match scope {
        "Cluster" if namespace.is_some() => {
            errors.forbidden(&at, "`parameters.scope` is set to 'Cluster'");
        }
        "Cluster" => {}
        "Namespace" => match namespace {
            None | Some("") => errors.required(&at, "`parameters.scope` is set to 'Namespace'"),
            Some(name) => errors.invalid_each(&at, name, meta::dns1123_label(name)),
        },
        other => errors.not_supported(&path.child("scope"), other, &["Cluster", "Namespace"]),
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    validate_create(new, errors);
    let (now, before) = (get(new, "spec"), get(old, "spec"));
    let path = Path::new("spec");
    if text(now, "controller") != text(before, "controller") {
        errors.invalid(&path.child("controller"), text(now, "controller"), "field is immutable");
    }
}

fn defaults(object: &mut Value) {
    let parameters = object_mut(object, "spec").and_then(|spec| object_mut(spec, "parameters"));
    if let Some(parameters) = parameters {
        set_if_null(parameters, "scope", "Cluster");
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let parameters = match row.text("/spec/parameters/kind") {
        "" => NONE.to_owned(),
        kind => {
            let group = match row.text("/spec/parameters/apiGroup") {
                "" => String::new(),
                group => format!(".{group}"),
            };
            format!("{kind}{group}/{}", row.text("/spec/parameters/name"))
        }
    };
    vec![row.name(), row.text("/spec/controller").into(), parameters.into(), row.age()]
}
