//! PodCertificateRequests.

use std::borrow::Cow;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;

use crate::{
    fields::{get, integer, list, text},
    kinds::definition::KindDef,
    meta,
    shared::{pem, signer_name},
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("certificates.k8s.io"),
    kind: Cow::Borrowed("PodCertificateRequest"),
    update_checks_name: false,
    validate_create,
    validate_update,
    cells,
    ..KindDef::DEFAULT
};

/// Bytes of a uid.
const MAX_UID: usize = 128;

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    signer_name::validate(text(spec, "signerName"), &path.child("signerName"), errors);
    for (name, uid) in [
        ("podName", "podUID"),
        ("serviceAccountName", "serviceAccountUID"),
        ("nodeName", "nodeUID"),
    ] {
        let value = text(spec, name);
        errors.invalid_each(&path.child(name), value, meta::dns1123_subdomain(value));
        if text(spec, uid).is_empty() {
            errors.invalid(&path.child(uid), "", "must not be empty");
        }
        if text(spec, uid).len() > MAX_UID {
            errors.too_long(&path.child(uid), MAX_UID);
        }
    }
    signer_name::validate_user_annotations(spec, "unverifiedUserAnnotations", &path, errors);
    let Some(seconds) = integer(spec, "maxExpirationSeconds") else {
        errors.required(&path.child("maxExpirationSeconds"), "must be set");
        return;
    };
    let max = signer_name::max_lifetime(text(spec, "signerName"));
    if !(3600..=max).contains(&seconds) {
        let why = format!("must be in the range [3600, {max}]");
        errors.invalid(&path.child("maxExpirationSeconds"), seconds, &why);
    }
    let request = STANDARD.decode(text(spec, "stubPKCS10Request")).unwrap_or_default();
    if request.is_empty() {
        let why = "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must \
                   be set";
        errors.invalid_omitted(&path, why);
    } else if !pem::is_request(&request) {
        let why = "must be a valid PKCS#10 CSR";
        errors.invalid_omitted(&path.child("stubPKCS10Request"), why);
    }
}

/// The spec and the result are immutable.
fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    if get(new, "spec") != get(old, "spec") {
        let kind = "io.k8s.api.certificates.v1.PodCertificateRequestSpec";
        errors.immutable_struct(&Path::new("spec"), kind, get(new, "spec"), get(old, "spec"));
    }
    let (now, before) = (get(new, "status"), get(old, "status"));
    if now == before {
        return;
    }
    let path = Path::new("status");
    let results = ["Issued", "Denied", "Failed"];
    let is_final = |status: &Value| {
        let mut all = list(status, "conditions").iter();
        all.any(|c| results.contains(&text(c, "type")) && text(c, "status") == "True")
    };

    let under = path.child("conditions.");
    let (count, mut has_result) = (errors.len(), false);
    for (at, one) in list(now, "conditions").iter().enumerate() {
        let path = under.index(at);
        let kind = text(one, "type");
        if results.contains(&kind) {
            if std::mem::replace(&mut has_result, true) {
                let why = r#"There may be at most one condition with type "Issued", "Denied", or "Failed""#;
                errors.invalid(&path.child("type"), kind, why);
            }
            errors.one_of(&path.child("status"), text(one, "status"), &["True"]);
        } else {
            errors.not_supported(&path.child("type"), kind, &results);
        }
    }
    crate::shared::conditions::validate(list(now, "conditions"), &path.child("conditions"), errors);
    let is_issued = list(now, "conditions").iter().any(|one| one["type"] == "Issued");
    let has_other_fields = now
        .as_object()
        .into_iter()
        .flatten()
        .any(|(key, value)| key != "conditions" && !value.is_null());
    let why = if errors.len() > count {
        return;
    } else if is_final(before) {
        "immutable after PodCertificateRequest is issued, denied, or failed"
    } else if !is_final(now) {
        r#"status is immutable unless transitioning to "Issued", "Denied", or "Failed""#
    } else if !is_issued && has_other_fields {
        "non-condition status fields must be empty when denying or failing the PodCertificateRequest"
    } else {
        return;
    };
    errors.invalid_omitted(&path, why);
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let states = ["Issued", "Denied", "Failed"];
    let state = states.into_iter().find(|state| row.condition(state).is_some());
    let spec = |key: &str| Value::from(row.text(&format!("/spec/{key}")));
    vec![
        row.name(),
        spec("podName"),
        spec("serviceAccountName"),
        spec("nodeName"),
        spec("signerName"),
        state.unwrap_or("Pending").into(),
        row.labels("/spec/unverifiedUserAnnotations").into(),
    ]
}
