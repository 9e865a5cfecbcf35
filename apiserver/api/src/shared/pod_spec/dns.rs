//! DNS policy and configuration.

use serde_json::Value;

use crate::{
    fields::{get, list, text, texts},
    shared::addresses,
    status::{Errors, Path},
};

const MAX_SERVERS: usize = 3;

const MAX_SEARCHES: usize = 32;

/// Bytes of all search paths.
const MAX_SEARCH_BYTES: usize = 2048;

pub(crate) fn policy(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let at = path.child("dnsPolicy");
    let known = ["ClusterFirstWithHostNet", "ClusterFirst", "Default", "None"];
    match text(spec, "dnsPolicy") {
        "" => errors.required(&at, ""),
        policy => errors.one_of(&at, policy, &known),
    }
}

pub(crate) fn config(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let config = get(spec, "dnsConfig");
    let path = path.child("dnsConfig");
    let servers = list(config, "nameservers");
    let under = path.child("nameservers");
    if text(spec, "dnsPolicy") == "None" {
        if config.is_null() {
            errors.required(&path, "must provide `dnsConfig` when `dnsPolicy` is None");
            return;
        }
        if servers.is_empty() {
            let why = "must provide at least one DNS nameserver when `dnsPolicy` is None";
            return errors.required(&under, why);
        }
    }
    if servers.len() > MAX_SERVERS {
        let why = format!("must not have more than {MAX_SERVERS} nameservers");
        errors.invalid(&under, get(config, "nameservers").clone(), &why);
    }
    for (at, server) in texts(config, "nameservers").into_iter().enumerate() {
        addresses::validate_ip(server, &under.index(at), errors);
    }
    searches(config, &path.child("searches"), errors);
    let under = path.child("options");
    for (at, option) in list(config, "options").iter().enumerate() {
        if text(option, "name").is_empty() {
            errors.required(&under.index(at), "must not be empty");
        }
    }
}

fn searches(config: &Value, path: &Path<'_>, errors: &mut Errors) {
    let all = list(config, "searches");
    if all.len() > MAX_SEARCHES {
        let why = format!("must not have more than {MAX_SEARCHES} search paths");
        errors.invalid(path, get(config, "searches").clone(), &why);
    }
    let bytes: usize = texts(config, "searches").into_iter().map(|search| search.len() + 1).sum();
    if bytes > MAX_SEARCH_BYTES + 1 {
        let why = format!(
            "must not have more than {MAX_SEARCH_BYTES} characters (including spaces) in the \
             search list"
        );
        errors.invalid(path, get(config, "searches").clone(), &why);
    }
    for (at, search) in texts(config, "searches").into_iter().enumerate() {
        // A trailing dot makes a path absolute. A single dot is the root.
        let name =
            if search.len() > 1 { search.strip_suffix('.').unwrap_or(search) } else { search };
        if name.len() > 253 {
            errors.invalid(&path.index(at), name, "must be no more than 253 characters");
        }
        if search != "." && !is_search(name) || name.is_empty() {
            let why = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric \
                       characters, '_', '-' or '.', and must start and end with an alphanumeric \
                       character (e.g. 'example.com', regex used for validation is \
                       '_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?(\\._?[a-z0-9]([-_a-z0-9]*[a-z0-9])?)*')";
            errors.invalid(&path.index(at), name, why);
        }
    }
}

/// Whether a text is a DNS subdomain whose labels may also have underscores.
fn is_search(name: &str) -> bool {
    let alnum = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    name.split('.').all(|label| {
        let label = label.strip_prefix('_').unwrap_or(label).as_bytes();
        label.first().is_some_and(|b| alnum(*b))
            && label.last().is_some_and(|b| alnum(*b))
            && label.iter().all(|b| alnum(*b) || matches!(b, b'-' | b'_'))
    })
}
