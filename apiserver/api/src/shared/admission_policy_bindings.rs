//! Bindings of admission policies, mutating and validating.

use serde_json::Value;

use crate::{
    fields::{get, has, object_mut, text},
    go_text, meta,
    shared::{admission_rules, label_selector},
    status::{Errors, Path},
    table::row::{Row, UNSET},
};

pub(crate) fn validate(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    match text(spec, "policyName") {
        "" => errors.required(&path.child("policyName"), ""),
        name => errors.invalid_each(&path.child("policyName"), name, meta::dns1123_subdomain(name)),
    }
    param_ref(get(spec, "paramRef"), &path.child("paramRef"), errors);
    let resources = get(spec, "matchResources");
    if !resources.is_null() {
        admission_rules::validate_match_resources(resources, &path.child("matchResources"), errors);
    }
}

fn param_ref(reference: &Value, path: &Path<'_>, errors: &mut Errors) {
    if reference.is_null() {
        return;
    }
    let name = text(reference, "name");
    match (name.is_empty(), has(reference, "selector")) {
        (true, false) => errors.required(path, "one of name or selector must be specified"),
        (false, true) => {
            for key in ["name", "selector"] {
                errors.forbidden(&path.child(key), "name and selector are mutually exclusive");
            }
        }
        _ => {}
    }
    errors.invalid_each(&path.child("name"), name, meta::path_segment(name));
    if has(reference, "selector") {
        let selector = get(reference, "selector");
        label_selector::validate(selector, &path.child("selector"), errors);
    }
    let at = path.child("parameterNotFoundAction");
    match get(reference, "parameterNotFoundAction").as_str() {
        None | Some("") => errors.required(&at, ""),
        Some(action) => errors.one_of(&at, action, &["Deny", "Allow"]),
    }
}

pub(crate) fn set_defaults(object: &mut Value) {
    let resources = object_mut(object, "spec").and_then(|spec| object_mut(spec, "matchResources"));
    if let Some(resources) = resources {
        admission_rules::set_match_resources_defaults(resources);
    }
}

pub(crate) fn cells(row: &Row<'_>) -> Vec<Value> {
    let parameter = match (row.get("/spec/paramRef"), row.text("/spec/paramRef/name")) {
        (None, _) => UNSET.to_owned(),
        (Some(_), "") => {
            let selector = row.get("/spec/paramRef/selector");
            go_text::label_selector(selector.unwrap_or(&Value::Null))
        }
        (Some(_), name) => format!("{}/{name}", row.text_or("/spec/paramRef/namespace", "*")),
    };
    vec![row.name(), row.text("/spec/policyName").into(), parameter.into(), row.age()]
}
