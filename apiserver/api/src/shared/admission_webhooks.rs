//! Admission webhooks, mutating and validating.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::{
    admission_expressions::Environment,
    fields::{get, has, integer, list, list_mut, object_mut, set_if_null, text, texts},
    meta,
    shared::{admission_rules, label_selector},
    status::{Errors, Path},
    table::row::Row,
};

/// Versions of AdmissionReview that upstream supports.
const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];

const DEFAULT_TIMEOUT_SECONDS: i64 = 10;

pub(crate) fn validate(object: &Value, mutating: bool, errors: &mut Errors) {
    let path = Path::new("webhooks");
    let mut names = BTreeSet::new();
    for (at, hook) in list(object, "webhooks").iter().enumerate() {
        let path = path.index(at);
        webhook(hook, mutating, &path, errors);
        versions(hook, &path, errors);
        let name = text(hook, "name");
        if !name.is_empty() && !names.insert(name) {
            errors.duplicate(&path.child("name"), name);
        }
    }
}

fn versions(hook: &Value, path: &Path<'_>, errors: &mut Errors) {
    let all: Vec<&str> = texts(hook, "admissionReviewVersions");
    let path = path.child("admissionReviewVersions");
    if all.is_empty() {
        errors.required(&path, "must specify one of v1, v1beta1");
        return;
    }
    let mut seen = BTreeSet::new();
    for (at, version) in all.iter().enumerate() {
        if !seen.insert(*version) {
            errors.invalid(&path.index(at), *version, "duplicate version");
            continue;
        }
        errors.invalid_each(&path.index(at), version, meta::dns1035_label(version));
    }
    if !all.iter().any(|version| REVIEW_VERSIONS.contains(version)) {
        let value = get(hook, "admissionReviewVersions").clone();
        errors.invalid(&path, value, "must include at least one of v1, v1beta1");
    }
}

fn webhook(hook: &Value, mutating: bool, path: &Path<'_>, errors: &mut Errors) {
    qualified_domain(text(hook, "name"), &path.child("name"), errors);
    let rules = path.child("rules");
    for (at, rule) in list(hook, "rules").iter().enumerate() {
        admission_rules::validate(rule, &rules.index(at), errors);
    }
    for (key, known) in
        [("failurePolicy", ["Fail", "Ignore"]), ("matchPolicy", ["Equivalent", "Exact"])]
    {
        if let Some(value) = get(hook, key).as_str() {
            errors.one_of(&path.child(key), value, &known);
        }
    }
    let effects = path.child("sideEffects");
    let known = ["None", "NoneOnDryRun"];
    match get(hook, "sideEffects").as_str() {
        None => errors.required(&effects, "must specify one of None, NoneOnDryRun"),
        Some(value) => errors.one_of(&effects, value, &known),
    }
    if let Some(seconds) = integer(hook, "timeoutSeconds").filter(|s| !(1..=30).contains(s)) {
        let why = "the timeout value must be between 1 and 30 seconds";
        errors.invalid(&path.child("timeoutSeconds"), seconds, why);
    }
    for key in ["namespaceSelector", "objectSelector"] {
        label_selector::validate(get(hook, key), &path.child(key), errors);
    }
    if mutating && let Some(policy) = get(hook, "reinvocationPolicy").as_str() {
        errors.one_of(&path.child("reinvocationPolicy"), policy, &["IfNeeded", "Never"]);
    }
    client(get(hook, "clientConfig"), &path.child("clientConfig"), errors);
    admission_rules::validate_match_conditions(
        hook,
        &Environment::match_conditions(),
        path,
        errors,
    );
}

/// Validates a DNS name with at least three labels.
fn qualified_domain(name: &str, path: &Path<'_>, errors: &mut Errors) {
    if name.is_empty() {
        errors.required(path, "");
        return;
    }
    let messages = meta::dns1123_subdomain(name);
    if !messages.is_empty() {
        errors.invalid_joined(path, name, &messages, ",");
    } else if name.split('.').count() < 3 {
        let why = "should be a domain with at least three segments separated by dots";
        errors.invalid(path, name, why);
    }
}

fn client(config: &Value, path: &Path<'_>, errors: &mut Errors) {
    match (get(config, "url").as_str(), has(config, "service")) {
        (None, false) | (Some(_), true) => {
            errors.required(path, "exactly one of url or service is required");
        }
        (Some(url), false) => self::url(url, &path.child("url"), errors),
        (None, true) => service(get(config, "service"), &path.child("service"), errors),
    }
}

pub(crate) fn url(url: &str, path: &Path<'_>, errors: &mut Errors) {
    let form = "; desired format: https://host[/path]";
    let (rest, fragment) = url.split_once('#').unwrap_or((url, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let is_scheme = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_alphabetic())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
    };
    let (scheme, rest) =
        rest.split_once(':').filter(|(scheme, _)| is_scheme(scheme)).unwrap_or(("", rest));
    let first_segment = |text| str::split(text, '/').next().unwrap_or_default();
    let malformed = [
        (url.contains(|c: char| c.is_ascii_control()), "net/url: invalid control character in URL"),
        (url.starts_with(':'), "missing protocol scheme"),
        (
            scheme.is_empty() && first_segment(rest).contains(':'),
            "first path segment in URL cannot contain colon",
        ),
    ];
    if let Some((_, why)) = malformed.into_iter().find(|(holds, _)| *holds) {
        return errors
            .required(path, &format!("url must be a valid URL: parse {url:?}: {why}{form}"));
    }
    let authority = rest.strip_prefix("//").map_or("", first_segment);
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let port = host.rsplit(']').next().and_then(|end| end.rsplit_once(':')).map(|(_, port)| port);
    if let Some(port) = port.filter(|port| !port.bytes().all(|b| b.is_ascii_digit())) {
        let why = format!("invalid port \":{port}\" after host");
        return errors
            .required(path, &format!("url must be a valid URL: parse {url:?}: {why}{form}"));
    }
    if !scheme.eq_ignore_ascii_case("https") {
        errors.invalid(
            path,
            scheme.to_lowercase(),
            &format!("'https' is the only allowed URL scheme{form}"),
        );
    }
    if host.is_empty() {
        errors.invalid(path, "", &format!("host must be specified{form}"));
    }
    for (part, subject) in [
        (user, "user information is"),
        (fragment, "fragments are"),
        (query, "query parameters are"),
    ] {
        if !part.is_empty() {
            errors.invalid(path, part, &format!("{subject} not permitted in the URL"));
        }
    }
}

fn service(service: &Value, path: &Path<'_>, errors: &mut Errors) {
    // Upstream confuses the two fields.
    for (key, shown) in [("name", "namespace"), ("namespace", "name")] {
        if text(service, key).is_empty() {
            errors.required(&path.child(shown), "");
        }
    }
    let port = integer(service, "port").unwrap_or(443);
    if !(1..=65_535).contains(&port) {
        let why = "port is not valid: must be between 1 and 65535, inclusive";
        errors.invalid(&path.child("port"), port, why);
    }
    let Some(value) = get(service, "path").as_str() else { return };
    let at = path.child("path");
    if value == "/" || value.is_empty() {
        return;
    }
    if value == "//" {
        errors.invalid(&at, value, "segment[0] may not be empty");
        return;
    }
    if !value.starts_with('/') {
        errors.invalid(&at, value, "must start with a '/'");
    }
    let bare = value.get(1..).unwrap_or(value);
    let bare = bare.strip_suffix('/').unwrap_or(bare);
    for (index, segment) in bare.split('/').enumerate() {
        if segment.is_empty() {
            errors.invalid(&at, value, &format!("segment[{index}] may not be empty"));
            continue;
        }
        for why in meta::dns1123_subdomain(segment) {
            errors.invalid(&at, value, &format!("segment[{index}]: {why}"));
        }
    }
}

pub(crate) fn set_defaults(hook: &mut Value) {
    set_if_null(hook, "failurePolicy", "Fail");
    set_if_null(hook, "matchPolicy", "Equivalent");
    set_if_null(hook, "namespaceSelector", json!({}));
    set_if_null(hook, "objectSelector", json!({}));
    set_if_null(hook, "timeoutSeconds", DEFAULT_TIMEOUT_SECONDS);
    list_mut(hook, "rules").iter_mut().for_each(admission_rules::set_defaults);
    let service = object_mut(hook, "clientConfig").and_then(|config| object_mut(config, "service"));
    if let Some(service) = service {
        set_if_null(service, "port", 443);
    }
}

pub(crate) fn cells(row: &Row<'_>) -> Vec<Value> {
    vec![row.name(), row.count("/webhooks").into(), row.age()]
}
