//! Certificate signers: their names, which are a domain and a path, and what depends on these.

use serde_json::Value;

use crate::{
    fields::{entries, get},
    meta,
    shared::metadata,
    status::{Errors, Path},
};

/// Bytes of the domain.
const MAX_DOMAIN: usize = 253;

/// Bytes of the domain, a path of a subdomain and a label, and two separators.
const MAX_NAME: usize = 2 * 253 + 63 + 2;

pub(crate) fn validate(name: &str, path: &Path<'_>, errors: &mut Errors) {
    if name.is_empty() {
        errors.required(path, "");
        return;
    }
    let parts: Vec<&str> = name.split('/').collect();
    let [domain, rest] = parts.as_slice() else {
        let why = "must be a fully qualified domain and path of the form 'example.com/signer-name'";
        errors.invalid(path, name, why);
        return;
    };
    if domain.len() > MAX_DOMAIN {
        errors.too_long(path, MAX_DOMAIN);
    }
    labels(domain, meta::dns1123_label, path, errors);
    if !domain.contains('.') {
        let why = "should be a domain with at least two segments separated by dots";
        errors.invalid(path, *domain, why);
    }
    labels(rest, meta::dns1123_subdomain, path, errors);
    if name.len() > MAX_NAME {
        errors.too_long(path, MAX_NAME);
    }
}

/// Reports the first invalid part between dots.
fn labels(text: &str, check: fn(&str) -> Vec<String>, path: &Path<'_>, errors: &mut Errors) {
    let Some((label, messages)) =
        text.split('.').map(|label| (label, check(label))).find(|(_, found)| !found.is_empty())
    else {
        return;
    };
    for why in messages {
        errors.invalid(path, text, &format!("validating label {label:?}: {why}"));
    }
}

/// The longest lifetime in seconds that a Pod can ask of a signer.
pub(crate) fn max_lifetime(signer: &str) -> i64 {
    let domain = signer.split('/').next().unwrap_or_default();
    let is_built_in = domain == "kubernetes.io" || domain.ends_with(".kubernetes.io");
    if is_built_in { 86_400 } else { 91 * 86_400 }
}

/// Checks the name of a ClusterTrustBundle, which begins with that of its signer if it has one.
pub(crate) fn bundle_name_errors(signer: &str, name: &str, is_prefix: bool) -> Vec<String> {
    if signer.is_empty() {
        return match name.contains(':') {
            true => vec![
                "ClusterTrustBundle without signer name must not have \":\" in its name".to_owned(),
            ],
            false => metadata::subdomain(name, is_prefix),
        };
    }
    let prefix = format!("{}:", signer.replace('/', ":"));
    match name.strip_prefix(&prefix) {
        Some(rest) => metadata::subdomain(rest, is_prefix),
        None => vec![format!(
            "ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}"
        )],
    }
}

/// Validates the annotations that a Pod passes to its signer, whose keys need a domain.
pub(crate) fn validate_user_annotations(
    holder: &Value,
    key: &str,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let path = path.child(key);
    for name in entries(holder, key).map(|(name, _)| name.to_lowercase()) {
        let messages = meta::label_key(&name);
        if name.is_empty() {
            errors.required(&path, "");
        } else if messages.is_empty() && !name.contains('/') {
            errors.invalid(&path, name, "must be a domain-prefixed key (such as \"acme.io/foo\")");
        } else {
            errors.invalid_each(&path, &name, messages);
        }
    }
    metadata::validate_annotations_size(get(holder, key), &path, errors);
}
