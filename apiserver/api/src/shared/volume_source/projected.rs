//! Projected volumes: several sources in one directory, without duplicate files.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{
    fields::{get, has, integer, list, text},
    go_text,
    shared::{
        downward_api, label_selector, signer_name, volume_files,
        volume_source::volume_kind::VolumeKind,
    },
    status::{Errors, Path},
};

const MIN_TOKEN_SECONDS: i64 = 600;

const MAX_TOKEN_SECONDS: i64 = 1 << 32;

const SOURCES: [&str; 6] = [
    "secret",
    "configMap",
    "downwardAPI",
    "serviceAccountToken",
    "clusterTrustBundle",
    "podCertificate",
];

pub(crate) fn validate(source: &Value, _: VolumeKind, path: &Path<'_>, errors: &mut Errors) {
    volume_files::validate_mode(source, "defaultMode", path, errors);
    let sources = path.child("sources");
    let mut paths = Paths { seen: BTreeSet::new() };
    for (at, one) in list(source, "sources").iter().enumerate() {
        let path_of = sources.index(at);
        let count = SOURCES.iter().filter(|key| has(one, key)).count();
        if count > 1 {
            errors.forbidden(&path_of, "may not specify more than 1 volume type per source");
        }
        keyed(one, path, &path_of, &mut paths, errors);
        if let Some(api) = one.get("downwardAPI") {
            let under = path_of.child("downwardAPI");
            for item in list(api, "items") {
                downward_api::validate_file(item, &under, errors);
                paths.add(text(item, "path"), path, errors);
            }
        }
        token(one, path, &path_of, errors);
        bundle(one, path, &path_of, &mut paths, errors);
        certificate(one, path, &path_of, &mut paths, errors);
    }
}

/// Paths of the previous files.
struct Paths<'a> {
    seen: BTreeSet<&'a str>,
}

impl<'a> Paths<'a> {
    fn is_new(&mut self, file: &'a str) -> bool {
        file.is_empty() || self.seen.insert(file)
    }

    fn add(&mut self, file: &'a str, path: &Path<'_>, errors: &mut Errors) {
        if !self.is_new(file) {
            errors.invalid(path, file, "conflicting duplicate paths");
        }
    }
}

fn keyed<'a>(
    one: &'a Value,
    whole: &Path<'_>,
    path: &Path<'_>,
    paths: &mut Paths<'a>,
    errors: &mut Errors,
) {
    for key in ["secret", "configMap"] {
        let source = get(one, key);
        if source.is_null() {
            continue;
        }
        let under = path.child(key);
        if text(source, "name").is_empty() {
            errors.required(&under.child("name"), "");
        }
        volume_files::validate_items(source, &under, errors);
        for item in list(source, "items") {
            if !paths.is_new(text(item, "path")) {
                errors.invalid(whole, text(source, "name"), "conflicting duplicate paths");
            }
        }
    }
}

/// The file of a token can replace another one. This is only a warning.
fn token(one: &Value, whole: &Path<'_>, path: &Path<'_>, errors: &mut Errors) {
    let token = get(one, "serviceAccountToken");
    if token.is_null() {
        return;
    }
    let under = path.child("serviceAccountToken");
    let at = under.child("expirationSeconds");
    let seconds = integer(token, "expirationSeconds").unwrap_or(3600);
    if seconds < MIN_TOKEN_SECONDS {
        errors.invalid(&at, seconds, "may not specify a duration less than 10 minutes");
    }
    if seconds > MAX_TOKEN_SECONDS {
        errors.invalid(&at, seconds, "may not specify a duration larger than 2^32 seconds");
    }
    match text(token, "path") {
        "" => errors.required(&whole.child("path"), ""),
        file => volume_files::validate_file_path(file, &whole.child("path"), errors),
    }
}

fn bundle<'a>(
    one: &'a Value,
    whole: &Path<'_>,
    path: &Path<'_>,
    paths: &mut Paths<'a>,
    errors: &mut Errors,
) {
    let bundle = get(one, "clusterTrustBundle");
    if bundle.is_null() {
        return;
    }
    let under = path.child("clusterTrustBundle");
    match (has(bundle, "name"), has(bundle, "signerName")) {
        (true, true) => {
            let shown = go_text::shown("io.k8s.api.core.v1.ClusterTrustBundleProjection", bundle);
            errors.invalid_raw(&under, shown, "only one of name and signerName may be used");
        }
        (true, false) => {
            bundle_name(text(bundle, "name"), &under.child("name"), errors);
            if has(bundle, "labelSelector") {
                let why = "labelSelector must be unset if name is specified";
                let shown = label_selector::shown(get(bundle, "labelSelector"));
                errors.invalid_raw(&under.child("labelSelector"), shown, why);
            }
        }
        (false, true) => {
            let signer_name = text(bundle, "signerName");
            if signer_name.is_empty() {
                errors.required(&under.child("signerName"), "must be a valid signer name");
            }
            signer_name::validate(signer_name, &under.child("signerName"), errors);
            let at = under.child("labelSelector");
            label_selector::validate(get(bundle, "labelSelector"), &at, errors);
        }
        (false, false) => errors.required(&under, "either name or signerName must be specified"),
    }
    let file = text(bundle, "path");
    if file.is_empty() {
        errors.required(&under.child("path"), "");
    }
    volume_files::validate_file_path(file, &under.child("path"), errors);
    // Empty paths of bundles conflict too.
    if !paths.seen.insert(file) {
        errors.invalid(whole, file, "conflicting duplicate paths");
    }
}

fn bundle_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    if name.is_empty() {
        errors.required(path, "must be a valid object name");
    }
    let signer = name.rsplit_once(':').map_or("", |(signer, _)| signer).replace(':', "/");
    for why in signer_name::bundle_name_errors(&signer, name, false) {
        errors.invalid(path, name, &format!("not a valid clustertrustbundlename: {why}"));
    }
}

fn certificate<'a>(
    one: &'a Value,
    whole: &Path<'_>,
    path: &Path<'_>,
    paths: &mut Paths<'a>,
    errors: &mut Errors,
) {
    let certificate = get(one, "podCertificate");
    if certificate.is_null() {
        return;
    }
    let under = path.child("podCertificate");
    let signer = text(certificate, "signerName");
    signer_name::validate(signer, &under.child("signerName"), errors);
    signer_name::validate_user_annotations(certificate, "userAnnotations", &under, errors);
    let known = ["RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"];
    errors.one_of(&under.child("keyType"), text(certificate, "keyType"), &known);
    if let Some(seconds) = integer(certificate, "maxExpirationSeconds") {
        let at = under.child("maxExpirationSeconds");
        let max = signer_name::max_lifetime(signer);
        if seconds < 3600 {
            let why = "if provided, maxExpirationSeconds must be >= 3600";
            errors.invalid(&at, seconds, why);
        } else if seconds > max {
            let why = format!("if provided, maxExpirationSeconds must be <= {max}");
            errors.invalid(&at, seconds, &why);
        }
    }
    let mut count = 0;
    for key in ["credentialBundlePath", "keyPath", "certificateChainPath"] {
        let file = text(certificate, key);
        if !file.is_empty() {
            count += 1;
            volume_files::validate_file_path(file, &under.child(key), errors);
            paths.add(file, whole, errors);
        }
    }
    if count == 0 {
        let why = "specify at least one of credentialBundlePath, keyPath, and certificateChainPath";
        errors.required(&under, why);
    }
}
