//! Node selectors, as in node affinity.

use serde_json::Value;

use crate::{
    fields::{list, text, texts},
    meta,
    shared::deprecated_labels,
    status::{Errors, Path},
};

/// Validates a node selector, which must have at least one term.
pub(crate) fn validate(selector: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("nodeSelectorTerms");
    let terms = list(selector, "nodeSelectorTerms");
    if terms.is_empty() {
        errors.required(&path, "must have at least one node selector term");
    }
    for (at, term) in terms.iter().enumerate() {
        validate_term(term, &path.index(at), errors);
        label_values(term, &path.index(at), errors);
    }
}

fn label_values(term: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("matchExpressions");
    for (index, rule) in list(term, "matchExpressions").iter().enumerate() {
        for (at, value) in texts(rule, "values").into_iter().enumerate() {
            errors.invalid_each(
                &path.index(index).child("values").index(at),
                value,
                meta::label_value(value),
            );
        }
    }
}

/// Validates a term, except for the values of labels, which can be anything in a preference.
pub(crate) fn validate_term(term: &Value, path: &Path<'_>, errors: &mut Errors) {
    let under = path.child("matchExpressions");
    for (at, rule) in list(term, "matchExpressions").iter().enumerate() {
        let path = under.index(at);
        operator(rule, &path, errors);
        let key = text(rule, "key");
        errors.invalid_each(&path.child("key"), key, meta::label_key(key));
    }
    let under = path.child("matchFields");
    for (at, rule) in list(term, "matchFields").iter().enumerate() {
        field(rule, &under.index(at), errors);
    }
}

fn operator(rule: &Value, path: &Path<'_>, errors: &mut Errors) {
    let count = list(rule, "values").len();
    let at = path.child("values");
    match text(rule, "operator") {
        "In" | "NotIn" => {
            if count == 0 {
                let why = "must be specified when `operator` is 'In' or 'NotIn'";
                errors.required(&at, why);
            }
        }
        "Exists" | "DoesNotExist" => {
            if count > 0 {
                let why = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
                errors.forbidden(&at, why);
            }
        }
        "Gt" | "Lt" => {
            if count != 1 {
                let why = "must be specified single value when `operator` is 'Lt' or 'Gt'";
                errors.required(&at, why);
            }
        }
        other => errors.invalid(&path.child("operator"), other, "not a valid selector operator"),
    }
}

fn field(rule: &Value, path: &Path<'_>, errors: &mut Errors) {
    match text(rule, "operator") {
        "In" | "NotIn" => {
            if list(rule, "values").len() != 1 {
                let why = "must be only one value when `operator` is 'In' or 'NotIn' for node \
                           field \
                           selector";
                errors.required(&path.child("values"), why);
            }
        }
        other => errors.invalid(&path.child("operator"), other, "not a valid selector operator"),
    }
    let key = text(rule, "key");
    if key != "metadata.name" {
        errors.invalid(&path.child("key"), key, "not a valid field selector key");
        return;
    }
    let under = path.child("values");
    for (at, value) in texts(rule, "values").into_iter().enumerate() {
        errors.invalid_each(&under.index(at), value, meta::dns1123_subdomain(value));
    }
}

/// Warns about deprecated labels in a node selector.
pub(crate) fn warnings(selector: &Value, path: &str, out: &mut Vec<String>) {
    for (at, term) in list(selector, "nodeSelectorTerms").iter().enumerate() {
        term_warnings(term, &format!("{path}.nodeSelectorTerms[{at}]"), out);
    }
}

/// Warns about deprecated labels in a term.
pub(crate) fn term_warnings(term: &Value, path: &str, out: &mut Vec<String>) {
    for (at, rule) in list(term, "matchExpressions").iter().enumerate() {
        if let Some(why) = deprecated_labels::warning(text(rule, "key")) {
            out.push(format!("{path}.matchExpressions[{at}].key: {why}"));
        }
    }
}
