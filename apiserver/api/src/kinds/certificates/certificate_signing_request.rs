//! CertificateSigningRequests.

use std::{borrow::Cow, collections::HashSet};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;

use crate::{
    fields::{get, has, integer, list, text, texts},
    kinds::definition::KindDef,
    shared::{metadata, pem, signer_name},
    status::{Errors, Path},
    table::row::{NONE, Row, human_duration},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("certificates.k8s.io"),
    kind: Cow::Borrowed("CertificateSigningRequest"),
    update_checks_name: false,
    name_rule: metadata::any,
    validate_create,
    validate_update,
    cells,
    ..KindDef::DEFAULT
};

const USAGES: [&str; 23] = [
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
];

const MIN_SECONDS: i64 = 600;

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    let encoded = get(spec, "request");
    let pem = encoded.as_str().and_then(|text| STANDARD.decode(text).ok()).unwrap_or_default();
    if !String::from_utf8_lossy(&pem).contains("-----BEGIN CERTIFICATE REQUEST-----") {
        let why = "PEM block type must be CERTIFICATE REQUEST";
        errors.invalid(&path.child("request"), encoded.clone(), why);
    }
    usages(spec, &path, errors);
    let name = text(spec, "signerName");
    let at = path.child("signerName");
    match name {
        "" => errors.required(&at, ""),
        "kubernetes.io/legacy-unknown" => {
            let why = "the legacy signerName is not allowed via this API version";
            errors.invalid(&at, name, why);
        }
        name => signer_name::validate(name, &at, errors),
    }
    if let Some(seconds) =
        integer(spec, "expirationSeconds").filter(|seconds| *seconds < MIN_SECONDS)
    {
        let why = "may not specify a duration less than 600 seconds (10 minutes)";
        errors.invalid(&path.child("expirationSeconds"), seconds, why);
    }
    status(get(object, "status"), errors);
}

fn usages(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("usages");
    if list(spec, "usages").is_empty() {
        errors.required(&path, "");
    }
    for (at, usage) in texts(spec, "usages").into_iter().enumerate() {
        if !USAGES.contains(&usage) {
            errors.not_supported(&path.index(at), usage, &USAGES);
        }
    }
    let mut seen = HashSet::new();
    for (at, usage) in texts(spec, "usages").into_iter().enumerate() {
        if !seen.insert(usage) {
            errors.duplicate(&path.index(at), usage);
        }
    }
}

fn status(status: &Value, errors: &mut Errors) {
    let path = Path::new("status");
    let under = path.child("conditions");
    let conditions = list(status, "conditions");
    let is = |kind: &str| conditions.iter().any(|c| text(c, "type") == kind);
    let mut seen = HashSet::new();
    for (at, one) in conditions.iter().enumerate() {
        let path = under.index(at);
        let kind = text(one, "type");
        if kind.is_empty() {
            errors.required(&path.child("type"), "");
        }
        match text(one, "status") {
            "" => errors.required(&path.child("status"), ""),
            value => {
                let known: &[&str] = if matches!(kind, "Approved" | "Denied" | "Failed") {
                    &["True"]
                } else {
                    &["False", "True", "Unknown"]
                };
                errors.one_of(&path.child("status"), value, known);
            }
        }
        if !seen.insert(kind) {
            errors.duplicate(&path.child("type"), kind);
        }
    }
    if is("Approved") && is("Denied") {
        let shown = "{conditions[{\"type\": \"Approved\"}], conditions[{\"type\": \"Denied\"}]}";
        let why = "must specify at most one of: `conditions[{\"type\": \"Approved\"}]`, \
                   `conditions[{\"type\": \"Denied\"}]`";
        errors.invalid(&under, shown, why);
    }
}

fn certificate(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some(encoded) = get(status, "certificate").as_str() else { return };
    let bytes = STANDARD.decode(encoded).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let blocks = pem::blocks(&text);
    let wrong = blocks.iter().find_map(|block| match block.label {
        "CERTIFICATE" if block.has_headers => Some("no PEM block headers are permitted".to_owned()),
        "CERTIFICATE" if pem::is_certificate(&block.der) => None,
        "CERTIFICATE" => Some("x509: malformed certificate".to_owned()),
        label => Some(format!("only CERTIFICATE PEM blocks are allowed, found {label:?}")),
    });
    let missing = blocks.is_empty().then_some("must contain at least one CERTIFICATE PEM block");
    if let Some(why) = wrong.as_deref().or(missing) {
        errors.invalid(&path.child("certificate"), "<certificate data>", why);
    }
}

/// The decision and the certificate are immutable.
fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    let (now, before) = (get(new, "status"), get(old, "status"));
    if now == before {
        return;
    }
    let path = Path::new("status");
    status(now, errors);
    let is_new = get(now, "certificate") != get(before, "certificate");
    if is_new {
        certificate(now, &path, errors);
    }
    for kind in ["Approved", "Denied", "Failed"] {
        let count = |status: &Value| {
            list(status, "conditions").iter().filter(|c| text(c, "type") == kind).count()
        };
        if count(now) < count(before) {
            let why = format!("updates may not remove a condition of type {kind:?}");
            errors.forbidden(&path.child("conditions"), &why);
        }
    }
    if is_new && has(before, "certificate") {
        let why = "updates may not modify existing certificate content";
        errors.forbidden(&path.child("certificate"), why);
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let duration = integer(row.object, "/spec/expirationSeconds");
    let duration = duration.map_or_else(|| NONE.to_owned(), human_duration);
    let has = |kind: &str| row.condition(kind).is_some();
    let mut state = match (has("Denied"), has("Approved")) {
        (true, _) => "Denied",
        (false, true) => "Approved",
        (false, false) => "Pending",
    }
    .to_owned();
    if has("Failed") {
        state.push_str(",Failed");
    }
    if !row.text("/status/certificate").is_empty() {
        state.push_str(",Issued");
    }
    vec![
        row.name(),
        row.age(),
        row.text_or("/spec/signerName", NONE).into(),
        row.text("/spec/username").into(),
        duration.into(),
        state.into(),
    ]
}
