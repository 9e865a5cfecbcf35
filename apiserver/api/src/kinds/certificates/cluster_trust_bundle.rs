//! ClusterTrustBundles.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, text},
    kinds::definition::KindDef,
    shared::{metadata, pem, signer_name},
    status::{Errors, Path},
    table::row::{NONE, Row},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("certificates.k8s.io"),
    kind: Cow::Borrowed("ClusterTrustBundle"),
    // The rule depends on the signer.
    name_rule: metadata::any,
    validate_create,
    validate_update,
    cells,
    ..KindDef::DEFAULT
};

/// Bytes of a trust bundle.
const MAX_BUNDLE: usize = 1 << 20;

const OMITTED: &str = "<value omitted>";

fn validate_create(object: &Value, errors: &mut Errors) {
    names(object, errors);
    trust_bundle(text(get(object, "spec"), "trustBundle"), errors);
}

/// Validates the signer's name, with which the object's name begins.
fn names(object: &Value, errors: &mut Errors) {
    let metadata = Path::new("metadata");
    let signer = text(get(object, "spec"), "signerName");
    for (key, is_prefix) in [("generateName", true), ("name", false)] {
        let name = text(get(object, "metadata"), key);
        if !name.is_empty() {
            errors.invalid_each(
                &metadata.child(key),
                name,
                signer_name::bundle_name_errors(signer, name, is_prefix),
            );
        }
    }
    if !signer.is_empty() {
        let path = Path::new("spec");
        signer_name::validate(signer, &path.child("signerName"), errors);
    }
}

fn trust_bundle(bundle: &str, errors: &mut Errors) {
    let path = Path::new("spec");
    let path = path.child("trustBundle");
    if bundle.len() > MAX_BUNDLE {
        errors.too_long(&path, MAX_BUNDLE);
        return;
    }
    let before = errors.len();
    let blocks = pem::blocks(bundle);
    for (at, block) in blocks.iter().enumerate() {
        let why = if block.label != "CERTIFICATE" {
            format!("has bad block type: {}", block.label)
        } else if block.has_headers {
            "has PEM block headers".to_owned()
        } else if !pem::is_certificate(&block.der) {
            "does not parse as X.509".to_owned()
        } else if !pem::is_authority(&block.der) {
            "does not have the CA bit set".to_owned()
        } else {
            continue;
        };
        errors.invalid(&path, OMITTED, &format!("entry {at} {why}"));
    }
    if errors.len() > before {
        return;
    }
    if blocks.is_empty() {
        errors.invalid(&path, OMITTED, "at least one trust anchor must be provided");
    }
    for (at, block) in blocks.iter().enumerate() {
        let same = blocks.iter().enumerate().filter(|(_, other)| other.der == block.der);
        let same: Vec<String> = same.map(|(at, _)| at.to_string()).collect();
        if same.len() > 1 && same[0] == at.to_string() {
            let why = format!("duplicate trust anchor (indices [{}])", same.join(" "));
            errors.invalid(&path, OMITTED, &why);
        }
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    names(new, errors);
    let (now, before) = (get(new, "spec"), get(old, "spec"));
    if text(now, "trustBundle") != text(before, "trustBundle") {
        trust_bundle(text(now, "trustBundle"), errors);
    }
    let path = Path::new("spec");
    if text(now, "signerName") != text(before, "signerName") {
        errors.invalid(&path.child("signerName"), text(now, "signerName"), "field is immutable");
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    vec![row.name(), row.text_or("/spec/signerName", NONE).into()]
}
