//! Validation of the encryption configuration, with upstream's rules and messages.

use api::status::FieldError;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::collections::BTreeSet;

use super::file::{File, KeyConfig, KmsConfig, ProviderConfig};
use super::providers::Cipher;

const AES_KEY_SIZES: &[usize] = &[16, 24, 32];
const SECRETBOX_KEY_SIZES: &[usize] = &[32];

pub(super) fn validate(file: &File) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if file.resources.is_empty() {
        errors.push(FieldError::required("resources", "at least one resources is required"));
    }
    let mut plugins = BTreeSet::new();
    for (at, entry) in file.resources.iter().enumerate() {
        let path = format!("resources[{at}]");
        let mut required = |field: &str, is_missing: bool| {
            if is_missing {
                let field = format!("{path}.{field}");
                errors.push(FieldError::required(
                    &field,
                    &format!("at least one {field} is required"),
                ));
            }
        };
        required("resources", entry.resources.is_empty());
        required("providers", entry.providers.is_empty());
        errors
            .extend(check_resources(&entry.resources).into_iter().map(|error| error.under(&path)));
        for (at, provider) in entry.providers.iter().enumerate() {
            let path = format!("{path}.providers[{at}]");
            errors.extend(check_provider(provider, &path, &mut plugins));
        }
    }
    errors
}

fn check_resources(resources: &[String]) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let parts: Vec<(&str, &str)> =
        resources.iter().map(|text| text.split_once('.').unwrap_or((text, ""))).collect();
    let pairs = parts.iter().enumerate();
    let pairs = pairs.flat_map(|(at, a)| parts[at + 1..].iter().map(move |b| (*a, *b)));
    let pairs: Vec<_> = pairs.collect();
    if pairs.iter().any(|(a, b)| a == b) {
        let why = "the same resource cannot be specified multiple times";
        errors.push(FieldError::invalid("resources", resources.to_vec(), why));
    }
    let masks = |a: (&str, &str), b: (&str, &str)| a.0 == "*" && (a.1 == "*" || a.1 == b.1);
    if pairs.iter().any(|(a, b)| a != b && (masks(*a, *b) || masks(*b, *a))) {
        let why = "using overlapping resources such as 'secrets' and '*.' in the same resource list is not \
                   allowed as they will be masked";
        errors.push(FieldError::invalid("resources", resources.to_vec(), why));
    }
    for (at, text) in resources.iter().enumerate() {
        let (resource, group) = parts[at];
        let why = if text.to_lowercase() != *text {
            "resource name should not contain capital letters"
        } else if text == "*" {
            "use '*.' to encrypt all the resources from core API group or *.* to encrypt all resources"
        } else if ["apiserveripinfo", "serviceipallocations", "servicenodeportallocations"]
            .contains(&text.as_str())
        {
            "resources which do not have REST API/s cannot be encrypted"
        } else if group == "events.k8s.io" {
            "'*.events.k8s.io' objects are stored using the 'events' API group in etcd. Use 'events' instead in \
             the config file"
        } else if group == "extensions" {
            "'extensions' group has been removed and cannot be used for encryption"
        } else if group == "*" && resource != "*" {
            "encrypting the same resource across groups is not supported"
        } else {
            continue;
        };
        errors.push(FieldError::invalid(&format!("resources[{at}]"), text.as_str(), why));
    }
    errors
}

fn check_provider<'a>(
    provider: &'a ProviderConfig,
    path: &str,
    plugins: &mut BTreeSet<&'a str>,
) -> Vec<FieldError> {
    match provider.count() {
        0 => {
            let why = "provider does not contain any of the expected providers: KMS, AESGCM, AESCBC, Secretbox, \
                       Identity";
            return vec![FieldError::invalid_raw(path, "{}", why)];
        }
        1 => {}
        _ => {
            let why = "more than one provider specified in a single element, should split into different list \
                       elements";
            return vec![FieldError::invalid_raw(path, format!("{provider:?}"), why)];
        }
    }
    if let Some(kms) = &provider.kms {
        let errors = check_kms(kms, plugins.contains(kms.name.as_str()));
        plugins.insert(&kms.name);
        let path = format!("{path}.kms");
        return errors.into_iter().map(|error| error.under(&path)).collect();
    }
    let Some((cipher, name, config)) = provider.keys() else { return Vec::new() };
    if config.keys.is_empty() {
        return vec![FieldError::required(
            &format!("{path}.{name}.keys"),
            "at least one keys is required",
        )];
    }
    let sizes = if cipher == Cipher::Secretbox { SECRETBOX_KEY_SIZES } else { AES_KEY_SIZES };
    let keys = config.keys.iter().enumerate();
    keys.flat_map(|(at, key)| {
        let path = format!("{path}.{name}.keys[{at}]");
        check_key(key, sizes).into_iter().map(move |error| error.under(&path))
    })
    .collect()
}

fn check_key(key: &KeyConfig, sizes: &[usize]) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if key.name.is_empty() {
        errors.push(FieldError::required("name", "name is a mandatory field for a key"));
    }
    if key.secret.is_empty() {
        errors.push(FieldError::required("secret", "secret is a mandatory field for a key"));
        return errors;
    }
    match STANDARD.decode(&key.secret) {
        Err(_) => {
            errors.push(FieldError::invalid(
                "secret",
                "REDACTED",
                "secrets must be base64 encoded",
            ));
        }
        Ok(secret) if !sizes.contains(&secret.len()) => {
            let expected: Vec<String> = sizes.iter().map(usize::to_string).collect();
            let why = format!(
                "secret is not of the expected length, got {}, expected one of [{}]",
                secret.len(),
                expected.join(" ")
            );
            errors.push(FieldError::invalid("secret", "REDACTED", &why));
        }
        Ok(_) => {}
    }
    errors
}

fn check_kms(kms: &KmsConfig, is_known: bool) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let mut invalid = |field: &str, value: &str, why: &str| {
        errors.push(FieldError::invalid(field, value, why));
    };
    let name = kms.name.as_str();
    if name.is_empty() {
        invalid("name", name, "name is a mandatory field for a provider");
    }
    if name.contains(':') {
        invalid("name", name, &format!("invalid KMS provider name {name}, must not contain ':'"));
    }
    if is_known {
        invalid("name", name, &format!("duplicate KMS provider name {name}, names must be unique"));
    }
    if !kms.timeout().is_ok_and(|timeout| !timeout.is_zero()) {
        invalid(
            "timeout",
            kms.timeout.as_deref().unwrap_or_default(),
            "timeout should be a positive value",
        );
    }
    if kms.endpoint.is_empty() {
        invalid("endpoint", "", "endpoint is a mandatory field for a kms");
    } else if kms.socket().is_none() {
        let scheme = kms.endpoint.split(':').next().unwrap_or_default();
        let why = format!("unsupported scheme {scheme:?} for KMS provider, only unix is supported");
        invalid("endpoint", &kms.endpoint, &why);
    }
    if let Some(size) = kms.cachesize.filter(|_| kms.api_version == "v2") {
        invalid("cachesize", &size.to_string(), "cachesize is not supported in v2");
    }
    if kms.api_version != "v2" {
        let why = "KMSv1 is deprecated and will only receive security updates going forward. Use KMSv2 instead.";
        invalid("apiVersion", &kms.api_version, why);
    }
    errors
}
