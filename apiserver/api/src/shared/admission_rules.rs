//! Requests that admission webhooks and policies apply to.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::{
    admission_expressions::{Environment, Output},
    fields::{get, list, list_mut, set_if_null, text, texts},
    meta,
    shared::label_selector,
    status::{Errors, FieldError, Path},
};

/// Validates the rule for requests that a webhook or policy applies to.
pub(crate) fn validate(rule: &Value, path: &Path<'_>, errors: &mut Errors) {
    let operations = list(rule, "operations");
    let under = path.child("operations");
    if operations.is_empty() {
        errors.required(&under, "");
    }
    let has_all = |key: &str| texts(rule, key).into_iter().any(|text| text == "*");
    if operations.len() > 1 && has_all("operations") {
        let why = "if '*' is present, must not specify other operations";
        errors.invalid(&under, get(rule, "operations").clone(), why);
    }
    let known = ["*", "CONNECT", "CREATE", "DELETE", "UPDATE"];
    for (at, operation) in texts(rule, "operations").into_iter().enumerate() {
        errors.one_of(&under.index(at), operation, &known);
    }
    for (key, what) in [("apiGroups", "API groups"), ("apiVersions", "API versions")] {
        let under = path.child(key);
        if list(rule, key).is_empty() {
            errors.required(&under, "");
        }
        if list(rule, key).len() > 1 && has_all(key) {
            let why = format!("if '*' is present, must not specify other {what}");
            errors.invalid(&under, get(rule, key).clone(), &why);
        }
        for (at, value) in texts(rule, key).into_iter().enumerate() {
            if key == "apiVersions" && value.is_empty() {
                errors.required(&under.index(at), "");
            }
        }
    }
    resources(&texts(rule, "resources"), &path.child("resources"), errors);
    if let Some(scope) = get(rule, "scope").as_str() {
        errors.one_of(&path.child("scope"), scope, &["*", "Cluster", "Namespaced"]);
    }
}

/// Validates match conditions with the variables of an environment.
pub(crate) fn validate_match_conditions(
    holder: &Value,
    environment: &Environment,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let path = path.child("matchConditions");
    let count = list(holder, "matchConditions").len();
    if count > 64 {
        errors.too_many(&path, count, 64);
    }
    let mut names = BTreeSet::new();
    for (at, one) in list(holder, "matchConditions").iter().enumerate() {
        let path = path.index(at);
        let (expression, under) = (text(one, "expression"), path.child("expression"));
        if expression.trim().is_empty() {
            errors.required(&under, "");
        } else {
            validate_expression(expression, environment, Output::Bool, &under, errors);
        }
        let name = text(one, "name");
        if name.is_empty() {
            errors.required(&path.child("name"), "");
            continue;
        }
        errors.invalid_each(&path.child("name"), name, meta::qualified_name(name));
        if !names.insert(name) {
            errors.duplicate(&path.child("name"), name);
        }
    }
}

/// Compiles an expression; returns the program unless it has errors.
pub(crate) fn validate_expression(
    expression: &str,
    environment: &Environment,
    output: Output,
    path: &Path<'_>,
    errors: &mut Errors,
) -> Option<cel::Program> {
    match environment.check(expression, output).map(Environment::instantiate) {
        Ok(Ok(program)) => Some(program),
        Ok(Err(why)) => {
            errors.push(FieldError::internal(&path.to_string(), &why));
            None
        }
        Err(why) => {
            errors.invalid(path, expression, &why);
            None
        }
    }
}

pub(crate) fn validate_match_resources(resources: &Value, path: &Path<'_>, errors: &mut Errors) {
    let policy = path.child("matchPolicy");
    match get(resources, "matchPolicy").as_str() {
        None => errors.required(&policy, ""),
        Some(value) => errors.one_of(&policy, value, &["Equivalent", "Exact"]),
    }
    for key in ["namespaceSelector", "objectSelector"] {
        let selector = get(resources, key);
        if selector.is_null() {
            errors.required(&path.child(key), "");
        }
        label_selector::validate(selector, &path.child(key), errors);
    }
    for key in ["resourceRules", "excludeResourceRules"] {
        let under = path.child(key);
        for (at, one) in list(resources, key).iter().enumerate() {
            let path = under.index(at);
            let mut seen = BTreeSet::new();
            let names = path.child("resourceNames");
            for (at, name) in texts(one, "resourceNames").into_iter().enumerate() {
                errors.invalid_each(&names.index(at), name, meta::path_segment(name));
                if !seen.insert(name) {
                    errors.duplicate(&names.index(at), name);
                }
            }
            validate(one, &path, errors);
        }
    }
}

pub(crate) fn set_defaults(rule: &mut Value) {
    set_if_null(rule, "scope", "*");
}

pub(crate) fn set_match_resources_defaults(resources: &mut Value) {
    set_if_null(resources, "matchPolicy", "Equivalent");
    set_if_null(resources, "namespaceSelector", json!({}));
    set_if_null(resources, "objectSelector", json!({}));
    for key in ["resourceRules", "excludeResourceRules"] {
        list_mut(resources, key).iter_mut().for_each(set_defaults);
    }
}

/// Checks that the rules of a mutating policy or its binding don't match deletions.
pub(crate) fn validate_mutating(constraints: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("resourceRules");
    let path = path.child("operations");
    for rule in list(constraints, "resourceRules") {
        for operation in texts(rule, "operations") {
            errors.one_of(&path, operation, &["*", "CONNECT", "CREATE", "UPDATE"]);
        }
    }
}

/// Validates the resources of a rule: wildcards must not cover later entries.
fn resources(all: &[&str], path: &Path<'_>, errors: &mut Errors) {
    if all.is_empty() {
        errors.required(path, "");
    }
    let mut seen = BTreeSet::new();
    for (at, name) in all.iter().copied().enumerate() {
        if name.is_empty() {
            errors.required(&path.index(at), "");
        }
        let Some((resource, subresource)) = name.split_once('/') else { continue };
        for wildcard in [format!("{resource}/*"), format!("*/{subresource}")] {
            if seen.contains(wildcard.as_str()) {
                errors.invalid(
                    &path.index(at),
                    name,
                    &format!("if '{wildcard}' is present, must not specify {name}"),
                );
            }
        }
        seen.insert(name);
    }
    if all.len() > 1 && all.contains(&"*/*") {
        errors.invalid(path, all, "if '*/*' is present, must not specify other resources");
    }
    let last = all.iter().rfind(|name| !name.is_empty() && !name.contains('/'));
    if all.contains(&"*") && last != Some(&"*") {
        errors.invalid(
            path,
            all,
            "if '*' is present, must not specify other resources without subresources",
        );
    }
}
