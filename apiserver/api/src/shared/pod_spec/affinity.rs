//! Affinity to nodes and to Pods.

use serde_json::Value;

use crate::{
    fields::{get, integer, list, text, texts},
    meta,
    shared::{label_selector, node_selector, pod_spec::label_keys},
    status::{Errors, Path},
};

pub(crate) const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

pub(crate) const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

pub(crate) fn validate(affinity: &Value, path: &Path<'_>, errors: &mut Errors) {
    node(get(affinity, "nodeAffinity"), &path.child("nodeAffinity"), errors);
    for key in ["podAffinity", "podAntiAffinity"] {
        pod(get(affinity, key), &path.child(key), errors);
    }
}

fn node(affinity: &Value, path: &Path<'_>, errors: &mut Errors) {
    let required = get(affinity, REQUIRED);
    if !required.is_null() {
        node_selector::validate(required, &path.child(REQUIRED), errors);
    }
    let path = path.child(PREFERRED);
    for (at, preference) in list(affinity, PREFERRED).iter().enumerate() {
        let path = path.index(at);
        weight(preference, &path, errors);
        node_selector::validate_term(
            get(preference, "preference"),
            &path.child("preference"),
            errors,
        );
    }
}

fn weight(preference: &Value, path: &Path<'_>, errors: &mut Errors) {
    let weight = integer(preference, "weight").unwrap_or(0);
    if !(1..=100).contains(&weight) {
        errors.invalid(&path.child("weight"), weight, "must be in the range 1-100");
    }
}

fn pod(affinity: &Value, path: &Path<'_>, errors: &mut Errors) {
    let required = path.child(REQUIRED);
    for (at, term) in list(affinity, REQUIRED).iter().enumerate() {
        self::term(term, &required.index(at), errors);
    }
    let preferred = path.child(PREFERRED);
    for (at, preference) in list(affinity, PREFERRED).iter().enumerate() {
        let path = preferred.index(at);
        weight(preference, &path, errors);
        term(get(preference, "podAffinityTerm"), &path.child("podAffinityTerm"), errors);
    }
}

fn term(term: &Value, path: &Path<'_>, errors: &mut Errors) {
    for key in ["labelSelector", "namespaceSelector"] {
        label_selector::validate(get(term, key), &path.child(key), errors);
    }
    for name in texts(term, "namespaces") {
        errors.invalid_each(&path.child("namespace"), name, meta::dns1123_label(name));
    }
    match_keys(term, path, errors);
    let key = text(term, "topologyKey");
    let at = path.child("topologyKey");
    if key.is_empty() {
        errors.required(&at, "can not be empty");
    }
    errors.invalid_each(&at, key, meta::label_key(key));
}

fn match_keys(term: &Value, path: &Path<'_>, errors: &mut Errors) {
    let selector = get(term, "labelSelector");
    for key in ["matchLabelKeys", "mismatchLabelKeys"] {
        label_keys::validate(term, key, selector, path, errors);
    }
    label_keys::validate_not_selected(term, selector, path, errors);
    let other: Vec<&str> = texts(term, "mismatchLabelKeys");
    let path = path.child("matchLabelKeys");
    for (at, key) in texts(term, "matchLabelKeys").into_iter().enumerate() {
        if other.contains(&key) {
            let why = "exists in both matchLabelKeys and mismatchLabelKeys";
            errors.invalid(&path.index(at), key, why);
        }
    }
}
