//! Specs of device claims, in ResourceClaims and ResourceClaimTemplates.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::{
    fields::{get, has, integer, list, list_mut, object_mut, set_if_zero, text},
    meta,
    shared::devices::{self, TAINT_EFFECTS},
    status::{Errors, Path, ordered_as},
};

/// Alternatives of a request.
const MAX_ALTERNATIVES: usize = 8;

const MAX_DOMAIN: usize = 63;

/// Names of the requests in a claim, and of their alternatives.
pub(crate) fn request_names(devices: &Value) -> BTreeSet<String> {
    // The last one of several requests with a name counts.
    let requests: BTreeMap<&str, &Value> =
        list(devices, "requests").iter().map(|request| (text(request, "name"), request)).collect();
    let mut out = BTreeSet::new();
    for (name, request) in requests.into_iter().filter(|(name, _)| !name.contains('/')) {
        out.insert(name.to_owned());
        out.extend(
            list(request, "firstAvailable")
                .iter()
                .map(|part| format!("{name}/{}", text(part, "name"))),
        );
    }
    out
}

pub(crate) fn validate(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let devices = get(spec, "devices");
    let path = path.child("devices");
    let names = request_names(devices);
    let under = path.child("requests");
    let mut seen = BTreeSet::new();
    for (at, request) in devices::items(devices, "requests", &under, errors).iter().enumerate() {
        let path = under.index(at);
        self::request(request, &path, errors);
        let name = text(request, "name");
        if !seen.insert(name) {
            let type_name = "io.k8s.api.resource.v1.DeviceRequest";
            let shown = ordered_as(type_name, request);
            errors.declarative(|errors| errors.duplicate_raw(&path, shown));
        }
    }
    let under = path.child("constraints");
    for (at, constraint) in
        devices::items(devices, "constraints", &under, errors).iter().enumerate()
    {
        self::constraint(constraint, &names, &under.index(at), errors);
    }
    let under = path.child("config");
    for (at, config) in devices::items(devices, "config", &under, errors).iter().enumerate() {
        let path = under.index(at);
        validate_request_references(config, &names, &path, errors);
        devices::validate_config(config, &path, errors);
    }
}

fn request(request: &Value, path: &Path<'_>, errors: &mut Errors) {
    let name = text(request, "name");
    errors.invalid_each(&path.child("name"), name, meta::dns1123_label(name));
    let (exactly, parts) = (get(request, "exactly"), list(request, "firstAvailable"));
    let why = "exactly one of `exactly` or `firstAvailable` is required";
    match (exactly.is_null(), parts.is_empty()) {
        (true, true) => errors.required(path, why),
        (false, false) => {
            let why = format!("{why}, but multiple fields are set");
            errors.invalid(path, Value::Null, &why);
            errors.only_declarative(|errors| {
                device_request(exactly, false, &path.child("exactly"), errors);
                alternatives(parts, path, errors);
            });
        }
        (false, true) => device_request(exactly, false, &path.child("exactly"), errors),
        (true, false) => alternatives(parts, path, errors),
    }
}

fn alternatives(parts: &[Value], path: &Path<'_>, errors: &mut Errors) {
    let under = path.child("firstAvailable");
    let parts = devices::at_most(parts, MAX_ALTERNATIVES, &under, errors);
    let mut seen = BTreeSet::new();
    for (at, part) in parts.iter().enumerate() {
        let path = under.index(at);
        let name = text(part, "name");
        errors.invalid_each(&path.child("name"), name, meta::dns1123_label(name));
        device_request(part, true, &path, errors);
        if !seen.insert(name) {
            let type_name = "io.k8s.api.resource.v1.DeviceSubRequest";
            let shown = ordered_as(type_name, part);
            errors.declarative(|errors| errors.duplicate_raw(&path, shown));
        }
    }
}

/// Validates a request or one of its alternatives.
fn device_request(request: &Value, is_alternative: bool, path: &Path<'_>, errors: &mut Errors) {
    let at = path.child("deviceClassName");
    match text(request, "deviceClassName") {
        "" if is_alternative => errors.declarative(|errors| errors.required(&at, "")),
        "" => errors.required(&at, ""),
        name if is_alternative => {
            errors.declarative(|errors| errors.invalid_each(&at, name, meta::long_name(name)));
        }
        name => errors.invalid_each(&at, name, meta::dns1123_subdomain(name)),
    }
    devices::validate_selectors(request, path, errors);
    let count = integer(request, "count").unwrap_or(0);
    let at = path.child("count");
    match text(request, "allocationMode") {
        "All" if count != 0 => {
            errors.invalid(&at, count, "must not be specified when allocationMode is 'All'");
        }
        "All" => {}
        "ExactCount" if count <= 0 => errors.invalid(&at, count, "must be greater than zero"),
        "ExactCount" => {}
        other => errors.declarative(|errors| {
            errors.not_supported(&path.child("allocationMode"), other, &["All", "ExactCount"]);
        }),
    }
    validate_tolerations(request, path, errors);
}

pub(crate) fn validate_tolerations(request: &Value, path: &Path<'_>, errors: &mut Errors) {
    let under = path.child("tolerations");
    for (at, toleration) in list(request, "tolerations").iter().enumerate() {
        self::toleration(toleration, &under.index(at), errors);
    }
}

fn toleration(toleration: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (key, value) = (text(toleration, "key"), text(toleration, "value"));
    if !key.is_empty() {
        let why = meta::label_key(key);
        errors.declarative(|errors| errors.invalid_each(&path.child("key"), key, why));
    }
    let operator = text(toleration, "operator");
    match operator {
        "Exists" if !value.is_empty() => {
            errors.invalid(&path.child("value"), value, "must be empty for operator `Exists`");
        }
        "Exists" => {}
        "Equal" => errors.invalid_each(&path.child("value"), value, meta::label_value(value)),
        "" => errors.declarative(|errors| errors.required(&path.child("operator"), "")),
        other => errors.declarative(|errors| {
            errors.not_supported(&path.child("operator"), other, &["Equal", "Exists"]);
        }),
    }
    let effect = text(toleration, "effect");
    if !effect.is_empty() {
        let at = path.child("effect");
        errors.declarative(|errors| errors.one_of(&at, effect, &TAINT_EFFECTS));
    }
}

pub(crate) fn validate_request_references(
    holder: &Value,
    names: &BTreeSet<String>,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let path = path.child("requests");
    let mut seen = BTreeSet::new();
    for (at, name) in devices::items(holder, "requests", &path, errors).iter().enumerate() {
        let name = name.as_str().unwrap_or_default();
        validate_request_reference(name, names, &path.index(at), errors);
        if !seen.insert(name) {
            errors.declarative(|errors| errors.duplicate(&path.index(at), name));
        }
    }
}

/// Validates the name of a request, or those of a request and one of its alternatives.
pub(crate) fn validate_request_reference(
    name: &str,
    names: &BTreeSet<String>,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let parts: Vec<&str> = name.split('/').collect();
    if parts.len() <= 2 {
        for part in parts {
            errors.invalid_each(path, part, meta::dns1123_label(part));
        }
    }
    if !names.contains(name) || name.matches('/').count() > 1 {
        let why = "must be the name of a request in the claim or the name of a request and a \
                   subrequest separated by '/'";
        errors.invalid(path, name, why);
    }
}

fn constraint(one: &Value, names: &BTreeSet<String>, path: &Path<'_>, errors: &mut Errors) {
    validate_request_references(one, names, path, errors);
    let keys = ["matchAttribute", "distinctAttribute"];
    if keys.iter().all(|key| !has(one, key)) {
        // Upstream's text is wrong: no field is set.
        let why = "exactly one of \"matchAttribute\" or \"distinctAttribute\" is required, but \
                   multiple fields are set";
        errors.required(path, why);
    }
    for key in keys.into_iter().filter(|key| has(one, key)) {
        errors.declarative(|errors| full_name(text(one, key), &path.child(key), errors));
    }
}

/// Validates a domain, a slash and an identifier.
fn full_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    match name.split('/').collect::<Vec<_>>()[..] {
        [identifier] => devices::validate_identifier(identifier, path, errors),
        [domain, identifier] => {
            if domain.is_empty() {
                errors.invalid(path, "", "prefix must not be empty");
            } else {
                if domain.len() > MAX_DOMAIN {
                    errors.too_long(path, MAX_DOMAIN);
                }
                for why in meta::long_name(domain) {
                    errors.invalid(path, domain, &format!("prefix: {why}"));
                }
            }
            if identifier.is_empty() {
                errors.invalid(path, "", "name must not be empty");
            } else {
                devices::validate_identifier(identifier, path, errors);
            }
        }
        // Upstream accepts names with more slashes.
        _ => {}
    }
    if !name.contains('/') {
        let why = "a fully qualified name must be a domain and a name separated by a slash";
        errors.invalid(path, name, why);
    }
}

pub(crate) fn set_defaults(spec: &mut Value) {
    let Some(devices) = object_mut(spec, "devices") else { return };
    for request in list_mut(devices, "requests") {
        if let Some(exactly) = object_mut(request, "exactly") {
            set_request_defaults(exactly);
        }
        list_mut(request, "firstAvailable").iter_mut().for_each(set_request_defaults);
    }
}

fn set_request_defaults(request: &mut Value) {
    set_if_zero(request, "allocationMode", "ExactCount");
    if text(request, "allocationMode") == "ExactCount" {
        set_if_zero(request, "count", 1);
    }
    list_mut(request, "tolerations").iter_mut().for_each(set_toleration_defaults);
}

pub(crate) fn set_toleration_defaults(toleration: &mut Value) {
    set_if_zero(toleration, "operator", "Equal");
}
