//! Admission policies, mutating and validating.

use serde_json::Value;

use crate::{
    admission_expressions::{Environment, Output},
    facts::split_api_version,
    fields::{get, list, object_mut, set_if_null, text},
    meta,
    schema::rules::field_names::is_reserved,
    shared::admission_rules,
    status::{Errors, Path},
    table::row::{Row, UNSET},
};

fn is_identifier(name: &str) -> bool {
    let bytes = name.as_bytes();
    bytes.first().is_some_and(|b| b.is_ascii_alphabetic() || *b == b'_')
        && bytes.iter().all(|b| b.is_ascii_alphanumeric() || *b == b'_')
        && !is_reserved(name)
}

pub(crate) fn validate_constraints(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let failure = path.child("failurePolicy");
    match get(spec, "failurePolicy").as_str() {
        None => errors.required(&failure, ""),
        Some(policy) => errors.one_of(&failure, policy, &["Fail", "Ignore"]),
    }
    param_kind(get(spec, "paramKind"), &path.child("paramKind"), errors);
    let constraints = get(spec, "matchConstraints");
    let under = path.child("matchConstraints");
    if constraints.is_null() {
        errors.required(&under, "");
        return;
    }
    admission_rules::validate_match_resources(constraints, &under, errors);
    if list(constraints, "resourceRules").is_empty() {
        errors.required(&under.child("resourceRules"), "");
    }
}

fn param_kind(kind: &Value, path: &Path<'_>, errors: &mut Errors) {
    if kind.is_null() {
        return;
    }
    let version = text(kind, "apiVersion");
    let at = path.child("apiVersion");
    if version.is_empty() {
        errors.required(&at, "");
    } else if version.matches('/').count() > 1 {
        let why = format!("unexpected GroupVersion string: {version}");
        errors.invalid(&at, version, &why);
    } else {
        let (group, version) = split_api_version(version);
        if !group.is_empty() {
            errors.invalid_joined(&at, group, &meta::dns1123_subdomain(group), ",");
        }
        if version.is_empty() {
            errors.invalid(&at, text(kind, "apiVersion"), "version must be specified");
        } else {
            errors.invalid_joined(&at, version, &meta::dns1035_label(version), ",");
        }
    }
    let name = text(kind, "kind");
    let at = path.child("kind");
    if name.is_empty() {
        errors.required(&at, "");
        return;
    }
    let messages = meta::dns1035_label(&name.to_lowercase());
    if !messages.is_empty() {
        let why =
            format!("may have mixed case, but should otherwise match: {}", messages.join(","));
        errors.invalid(&at, name, &why);
    }
}

/// Validates match conditions and variables; returns the environment of the policy's other expressions.
pub(crate) fn validate_variables(
    spec: &Value,
    path: &Path<'_>,
    errors: &mut Errors,
) -> Environment {
    let has_params = !get(spec, "paramKind").is_null();
    let conditions = Environment::match_conditions().with_params(has_params);
    admission_rules::validate_match_conditions(spec, &conditions, path, errors);
    let has_variables = !list(spec, "variables").is_empty() || !list(spec, "mutations").is_empty();
    let mut environment = if has_variables { conditions.with_variables() } else { conditions };
    let path = path.child("variables");
    for (at, one) in list(spec, "variables").iter().enumerate() {
        let path = path.index(at);
        let name = text(one, "name");
        if name.is_empty() {
            errors.required(&path.child("name"), "name is not specified");
        } else if !is_identifier(name) {
            errors.invalid(&path.child("name"), name, "must be a valid CEL identifier");
        }
        let (expression, under) = (text(one, "expression"), path.child("expression"));
        if expression.trim().is_empty() {
            errors.required(&under, "expression is not specified");
            continue;
        }
        let program = admission_rules::validate_expression(
            expression,
            &environment,
            Output::Any,
            &under,
            errors,
        );
        environment.add_variable(
            name,
            program.map_or(cel::Type::Dyn, |program| program.output_type().clone()),
        );
    }
    environment
}

pub(crate) fn set_defaults(object: &mut Value) {
    let Some(spec) = object_mut(object, "spec") else { return };
    set_if_null(spec, "failurePolicy", "Fail");
    if let Some(resources) = object_mut(spec, "matchConstraints") {
        admission_rules::set_match_resources_defaults(resources);
    }
}

pub(crate) fn cells(row: &Row<'_>, rules: &str) -> Vec<Value> {
    let kind = match row.text("/spec/paramKind/kind") {
        "" => UNSET.to_owned(),
        kind => format!("{}/{kind}", row.text("/spec/paramKind/apiVersion")),
    };
    vec![row.name(), row.count(rules).into(), kind.into(), row.age()]
}
