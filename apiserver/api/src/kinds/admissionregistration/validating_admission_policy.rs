//! ValidatingAdmissionPolicies.

use std::{borrow::Cow, collections::BTreeSet};

use serde_json::Value;

use crate::{
    admission_expressions::{Environment, Output},
    fields::{get, list, text},
    kinds::definition::KindDef,
    meta,
    shared::{admission_policies, admission_rules::validate_expression},
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("admissionregistration.k8s.io"),
    kind: Cow::Borrowed("ValidatingAdmissionPolicy"),
    defaults: admission_policies::set_defaults,
    validate_create,
    validate_update,
    validate_status,
    cells,
    ..KindDef::DEFAULT
};

/// Reasons for rejecting a request.
const REASONS: [&str; 3] = ["Forbidden", "Invalid", "RequestEntityTooLarge"];

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    admission_policies::validate_constraints(spec, &path, errors);
    let environment = admission_policies::validate_variables(spec, &path, errors);
    let (rules, audits) = (list(spec, "validations"), list(spec, "auditAnnotations"));
    if rules.is_empty() && audits.is_empty() {
        let why = "validations or auditAnnotations must contain at least one item";
        errors.required(&path.child("validations"), why);
        errors.required(&path.child("auditAnnotations"), why);
        return;
    }
    let under = path.child("validations");
    for (at, one) in rules.iter().enumerate() {
        validation(one, &environment, &under.index(at), errors);
    }
    let name = text(get(object, "metadata"), "name");
    let under = path.child("auditAnnotations");
    if audits.len() > 20 {
        let shown = crate::go_text::shown_list(
            "io.k8s.api.admissionregistration.v1.AuditAnnotation",
            audits,
        );
        errors.invalid_raw(&under, shown, "must not have more than 20 auditAnnotations");
    }
    let mut keys = BTreeSet::new();
    for (at, one) in audits.iter().enumerate() {
        audit(one, name, &environment, &under.index(at), errors);
        let key = text(one, "key");
        if !keys.insert(key) {
            let path = under.index(at);
            errors.duplicate(&path.child("key"), key);
        }
    }
}

fn validation(one: &Value, environment: &Environment, path: &Path<'_>, errors: &mut Errors) {
    let (expression, at) = (text(one, "expression"), path.child("expression"));
    if expression.trim().is_empty() {
        errors.required(&at, "expression is not specified");
    } else {
        validate_expression(expression, environment, Output::Bool, &at, errors);
    }
    let (expression, at) = (text(one, "messageExpression"), path.child("messageExpression"));
    if !expression.is_empty() && expression.trim().is_empty() {
        errors.invalid(&at, expression, "must be non-empty if specified");
    } else if !expression.is_empty() {
        validate_expression(expression, environment, Output::Text, &at, errors);
    }
    let message = text(one, "message");
    let at = path.child("message");
    if !message.is_empty() && message.trim().is_empty() {
        errors.invalid(&at, message, "must be non-empty if specified");
    } else if message.trim().contains(['\n', '\r']) {
        errors.invalid(&at, message, "must not contain line breaks");
    }
    if let Some(reason) = get(one, "reason").as_str() {
        errors.one_of(&path.child("reason"), reason, &REASONS);
    }
}

fn audit(
    one: &Value,
    policy: &str,
    environment: &Environment,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let key = format!("{policy}/{}", text(one, "key"));
    errors.invalid_each(&path.child("key"), &key, meta::qualified_name(&key));
    let (expression, at) = (text(one, "valueExpression"), path.child("valueExpression"));
    if expression.trim().is_empty() {
        errors.required(&at, "valueExpression is not specified");
    } else {
        validate_expression(expression, environment, Output::OptionalText, &at, errors);
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    if get(new, "spec") != get(old, "spec") {
        validate_create(new, errors);
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    admission_policies::cells(row, "/spec/validations")
}

fn validate_status(new: &Value, _: &Value, errors: &mut Errors) {
    let path = Path::new("status.typeChecking.expressionWarnings");
    for (at, warning) in list(new, "/status/typeChecking/expressionWarnings").iter().enumerate() {
        for key in ["warning", "fieldRef"].into_iter().filter(|key| text(warning, key).is_empty()) {
            errors.required(&path.index(at).child(key), "");
        }
    }
    crate::shared::conditions::validate(
        list(new, "/status/conditions"),
        &Path::new("status.conditions"),
        errors,
    );
}
