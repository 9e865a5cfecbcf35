//! Ingresses.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, has, integer, list, text, texts},
    kinds::definition::KindDef,
    meta,
    shared::{load_balancer, typed_reference},
    status::{Errors, Path},
    table::row::{MAX_SHOWN, NONE, Row},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("networking.k8s.io"),
    kind: Cow::Borrowed("Ingress"),
    validate_create,
    validate_update,
    warnings,
    cells,
    status_addresses: &[("/loadBalancer/ingress", "")],
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let annotation = get(object, "/metadata/annotations").get("kubernetes.io/ingress.class");
    let class = get(spec, "ingressClassName").as_str();
    if let (Some(annotation), Some(class)) = (annotation.and_then(Value::as_str), class)
        && annotation != class
    {
        let annotations = Path::new("annotations");
        let why = "must match `ingressClassName` when both are specified";
        let at = annotations.child("kubernetes.io/ingress.class");
        errors.invalid(&at, annotation, why);
    }
    self::spec(spec, errors);
}

fn spec(spec: &Value, errors: &mut Errors) {
    let path = Path::new("spec");
    let class = get(spec, "ingressClassName").as_str();
    if list(spec, "rules").is_empty() && !has(spec, "defaultBackend") {
        let why = "either `defaultBackend` or `rules` must be specified";
        errors.invalid(&path, Value::Null, why);
    }
    if has(spec, "defaultBackend") {
        backend(get(spec, "defaultBackend"), &path.child("defaultBackend"), errors);
    }
    rules(spec, &path, errors);
    let under = path.child("tls");
    for (index, tls) in list(spec, "tls").iter().enumerate() {
        let path = under.index(index);
        let hosts = path.child("hosts");
        for (index, host) in texts(tls, "hosts").into_iter().enumerate() {
            host_name(host, &hosts.index(index), errors);
        }
        let secret = text(tls, "secretName");
        if !secret.is_empty() {
            errors.invalid_each(&path.child("secretName"), secret, meta::dns1123_subdomain(secret));
        }
    }
    if let Some(class) = class {
        errors.invalid_each(&path.child("ingressClassName"), class, meta::dns1123_subdomain(class));
    }
}

/// Validates a host name, whose first label may be a wildcard.
fn host_name(host: &str, path: &Path<'_>, errors: &mut Errors) {
    if host.contains('*') {
        let rest = host.strip_prefix("*.").unwrap_or_default();
        if rest.is_empty() || !meta::dns1123_subdomain(rest).is_empty() {
            let why = "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS \
                       subdomain, which must consist of lower case alphanumeric characters, '-' \
                       or '.' and end with an alphanumeric character (e.g. '*.example.com', regex \
                       used for validation is \
                       '\\*\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')";
            errors.invalid(path, host, why);
        }
        return;
    }
    errors.invalid_each(path, host, meta::dns1123_subdomain(host));
}

fn rules(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("rules");
    for (index, rule) in list(spec, "rules").iter().enumerate() {
        let path = path.index(index);
        let host = text(rule, "host");
        if !host.is_empty() {
            if host.parse::<std::net::IpAddr>().is_ok() {
                let why = "must be a DNS name, not an IP address";
                errors.invalid(&path.child("host"), host, why);
            }
            host_name(host, &path.child("host"), errors);
        }
        let http = get(rule, "http");
        if http.is_null() {
            continue;
        }
        let path = path.child("http");
        let path = path.child("paths");
        if list(http, "paths").is_empty() {
            errors.required(&path, "");
        }
        for (index, one) in list(http, "paths").iter().enumerate() {
            http_path(one, &path.index(index), errors);
        }
    }
}

fn http_path(one: &Value, path: &Path<'_>, errors: &mut Errors) {
    let at = path.child("pathType");
    let value = text(one, "path");
    let under = path.child("path");
    match get(one, "pathType").as_str() {
        None => return errors.required(&at, "pathType must be specified"),
        Some("Exact" | "Prefix") => {
            if !value.starts_with('/') {
                errors.invalid(&under, value, "must be an absolute path");
            }
            for part in ["//", "/./", "/../", "%2f", "%2F"] {
                if value.contains(part) {
                    errors.invalid(&under, value, &format!("must not contain '{part}'"));
                }
            }
            for part in ["/..", "/."] {
                if value.ends_with(part) {
                    errors.invalid(&under, value, &format!("cannot end with '{part}'"));
                }
            }
        }
        Some("ImplementationSpecific") => {
            if !value.is_empty() && !value.starts_with('/') {
                errors.invalid(&under, value, "must be an absolute path");
            }
        }
        Some(other) => {
            errors.not_supported(&at, other, &["Exact", "ImplementationSpecific", "Prefix"]);
        }
    }
    backend(get(one, "backend"), &path.child("backend"), errors);
}

fn backend(backend: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (resource, service) = (get(backend, "resource"), get(backend, "service"));
    match (resource.is_null(), service.is_null()) {
        (true, true) => {
            errors.invalid(path, "", "resource or service backend is required");
        }
        (false, false) => {
            errors.invalid(path, "", "cannot set both resource and service backends");
        }
        (false, true) => {
            let path = path.child("resource");
            typed_reference::validate(resource, &path, errors);
        }
        (true, false) => service_backend(service, path, errors),
    }
}

fn service_backend(service: &Value, path: &Path<'_>, errors: &mut Errors) {
    let under = path.child("service");
    match text(service, "name") {
        "" => errors.required(&under.child("name"), ""),
        name => errors.invalid_each(&under.child("name"), name, meta::dns1123_label(name)),
    }
    let port = get(service, "port");
    let (name, number) = (text(port, "name"), integer(port, "number").unwrap_or(0));
    let under = under.child("port");
    match (name.is_empty(), number) {
        (true, 0) => errors.required(path, "port name or number is required"),
        (false, 0) => errors.invalid_each(&under.child("name"), name, meta::port_name(name)),
        (true, number) => errors.port(&under.child("number"), number),
        (false, _) => errors.invalid(path, "", "cannot set both port name & port number"),
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    if get(new, "spec") != get(old, "spec") {
        spec(get(new, "spec"), errors);
    }
    if get(new, "status") != get(old, "status") {
        load_balancer::validate_status(get(new, "status"), &Path::new("status"), errors);
    }
}

fn warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    let annotations = get(new, "/metadata/annotations");
    let named = !text(new, "/spec/ingressClassName").is_empty();
    if old.is_none() && !named && annotations.get("kubernetes.io/ingress.class").is_some() {
        let what = "annotation \"kubernetes.io/ingress.class\" is deprecated, please use \
                    'spec.ingressClassName' instead";
        return vec![what.to_owned()];
    }
    Vec::new()
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let class = row.text_or("/spec/ingressClassName", NONE);
    let tls = !row.list("/spec/tls").is_empty();
    vec![
        row.name(),
        class.into(),
        hosts(row).into(),
        load_balancer::addresses(row.object).join(",").into(),
        if tls { "80, 443" } else { "80" }.into(),
        row.age(),
    ]
}

fn hosts(row: &Row<'_>) -> String {
    let rules = row.list("/spec/rules");
    let mut hosts = Vec::new();
    let mut more = false;
    for rule in rules {
        if hosts.len() == MAX_SHOWN {
            more = true;
            break;
        }
        let host = text(rule, "host");
        if !host.is_empty() {
            hosts.push(host);
        }
    }
    match (hosts.is_empty(), more) {
        (true, _) => "*".to_owned(),
        (false, false) => hosts.join(","),
        (false, true) => format!("{} + {} more...", hosts.join(","), rules.len() - MAX_SHOWN),
    }
}
