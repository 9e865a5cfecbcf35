//! Object metadata: names, labels, annotations, owner references, finalizers, and immutable fields.

use std::collections::HashSet;

use serde_json::Value;

use crate::{
    fields::{entries, flag, get, has, integer, list, text, texts},
    meta,
    status::{Errors, Path},
};

/// Validates names of a kind: returns messages about a name, or about a `generateName` if the flag is set.
pub(crate) type NameRule = fn(&str, bool) -> Vec<String>;

/// Finalizers without a domain.
const STANDARD_FINALIZERS: [&str; 3] = ["kubernetes", "orphan", "foregroundDeletion"];

/// Bytes of all annotations, keys and values.
const MAX_ANNOTATION_BYTES: usize = 256 << 10;

/// Bytes of the name of a field manager.
const MAX_MANAGER: usize = 128;

/// Bytes of the subresource of a field manager.
const MAX_SUBRESOURCE: usize = 256;

/// DNS subdomains, as most kinds have.
pub(crate) fn subdomain(name: &str, prefix: bool) -> Vec<String> {
    by(meta::dns1123_subdomain, name, prefix)
}

/// DNS labels of RFC 1123.
pub(crate) fn label(name: &str, prefix: bool) -> Vec<String> {
    by(meta::dns1123_label, name, prefix)
}

/// Names that can be a segment of a URL path.
pub(crate) fn path_segment(name: &str, prefix: bool) -> Vec<String> {
    // A prefix can be `.`, because the generated name is longer.
    let name = if prefix && matches!(name, "." | "..") { "x" } else { name };
    meta::path_segment(name)
}

/// Names and prefixes that can be a segment of a URL path.
pub(crate) fn whole_segment(name: &str, _prefix: bool) -> Vec<String> {
    meta::path_segment(name)
}

/// Names that are not validated.
pub(crate) fn any(_name: &str, _prefix: bool) -> Vec<String> {
    Vec::new()
}

fn by(check: fn(&str) -> Vec<String>, name: &str, prefix: bool) -> Vec<String> {
    if prefix { meta::prefixed(check, name) } else { check(name) }
}

pub(crate) fn validate_create(
    object: &Value,
    namespaced: bool,
    rule: NameRule,
    errors: &mut Errors,
) {
    object_meta(get(object, "metadata"), namespaced, rule, &Path::new("metadata"), errors);
}

/// Validates the metadata of an object, which may be embedded in another one.
fn object_meta(
    metadata: &Value,
    namespaced: bool,
    rule: NameRule,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    names(metadata, rule, path, errors);
    let namespace = text(metadata, "namespace");
    let at = path.child("namespace");
    match (namespaced, namespace) {
        (true, "") => errors.required(&at, ""),
        (true, namespace) => errors.invalid_each(&at, namespace, meta::dns1123_label(namespace)),
        (false, "") => {}
        (false, _) => errors.forbidden(&at, "not allowed on this type"),
    }
    errors.not_negative(&path.child("generation"), integer(metadata, "generation"));
    validate_labels(metadata, "labels", path, errors);
    validate_annotations(metadata, path, errors);
    owners(metadata, path, errors);
    finalizers(metadata, path, errors);
    managers(metadata, path, errors);
}

/// Checks `metadata.name` and `metadata.generateName`.
pub(crate) fn validate_names(object: &Value, rule: NameRule, errors: &mut Errors) {
    names(get(object, "metadata"), rule, &Path::new("metadata"), errors);
}

fn names(metadata: &Value, rule: NameRule, path: &Path<'_>, errors: &mut Errors) {
    let base = text(metadata, "generateName");
    if !base.is_empty() {
        errors.invalid_each(&path.child("generateName"), base, rule(base, true));
    }
    let name = text(metadata, "name");
    if name.is_empty() {
        errors.required(&path.child("name"), "name or generateName is required");
    } else {
        errors.invalid_each(&path.child("name"), name, rule(name, false));
    }
}

/// Checks `metadata.generateName` by a rule for names.
pub(crate) fn validate_prefix(object: &Value, rule: NameRule, errors: &mut Errors) {
    let base = text(get(object, "metadata"), "generateName");
    if !base.is_empty() {
        let path = Path::new("metadata");
        errors.invalid_each(&path.child("generateName"), base, rule(base, true));
    }
}

pub(crate) fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    let (new, old) = (get(new, "metadata"), get(old, "metadata"));
    let path = Path::new("metadata");
    if has(old, "deletionTimestamp") {
        no_new_finalizers(new, old, &path, errors);
    }
    let before = integer(old, "generation").unwrap_or(0);
    if integer(new, "generation").unwrap_or(before) < before {
        let value = get(new, "generation").clone();
        errors.invalid(&path.child("generation"), value, "must not be decremented");
    }
    // An update can omit fields that the server sets.
    for key in [
        "name",
        "namespace",
        "uid",
        "creationTimestamp",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
    ] {
        if has(new, key) {
            errors.immutable(&path.child(key), get(new, key), get(old, key));
        }
    }
    validate_labels(new, "labels", &path, errors);
    validate_annotations(new, &path, errors);
    owners(new, &path, errors);
    finalizers(new, &path, errors);
    managers(new, &path, errors);
}

/// Validates the metadata of a template, which can only have labels and annotations.
pub(crate) fn validate_template(metadata: &Value, path: &Path<'_>, errors: &mut Errors) {
    validate_annotations(metadata, path, errors);
    validate_labels(metadata, "labels", path, errors);
    let fields = metadata.as_object().into_iter().flatten();
    let others = fields.filter(|(key, value)| {
        !matches!(key.as_str(), "labels" | "annotations") && !value.is_null()
    });
    for (key, _) in others {
        // Upstream derives the path from the name in Go.
        errors.forbidden(&path.child(if key == "uid" { "uID" } else { key }), "cannot be set");
    }
}

/// Validates labels, or a selector that is a map.
pub(crate) fn validate_labels(holder: &Value, key: &str, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child(key);
    for (name, value) in entries(holder, key) {
        errors.invalid_each(&path, name, meta::label_key(name));
        let value = value.as_str().unwrap_or_default();
        errors.invalid_each(&path, value, meta::label_value(value));
    }
}

pub(crate) fn validate_annotations(metadata: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("annotations");
    for (name, _) in entries(metadata, "annotations") {
        errors.invalid_each(&path, name, meta::qualified_name(&name.to_lowercase()));
    }
    validate_annotations_size(get(metadata, "annotations"), &path, errors);
}

pub(crate) fn validate_annotations_size(annotations: &Value, path: &Path<'_>, errors: &mut Errors) {
    let sizes = entries(annotations, "")
        .map(|(name, value)| name.len() + value.as_str().map_or(0, str::len));
    if sizes.sum::<usize>() > MAX_ANNOTATION_BYTES {
        errors.too_long(path, MAX_ANNOTATION_BYTES);
    }
}

fn owners(metadata: &Value, path: &Path<'_>, errors: &mut Errors) {
    let all = list(metadata, "ownerReferences");
    let path = path.child("ownerReferences");
    let mut controller: Option<String> = None;
    for (at, owner) in all.iter().enumerate() {
        let path = path.index(at);
        let version = text(owner, "apiVersion");
        if version.is_empty() {
            errors.required(&path.child("apiVersion"), "must not be empty");
        } else if version.matches('/').count() > 1 || version.ends_with('/') {
            let why = "must be <group>/<version> or <version>";
            errors.invalid(&path.child("apiVersion"), version, why);
        }
        for key in ["kind", "name", "uid"] {
            if text(owner, key).is_empty() {
                errors.required(&path.child(key), "must not be empty");
            }
        }
        if version == "v1" && text(owner, "kind") == "Event" {
            let why = "/v1, Kind=Event is disallowed from being an owner";
            errors.invalid_raw(&path, shown_owner(owner), why);
        }
    }
    for owner in all.iter().filter(|owner| flag(owner, "controller")) {
        let this = format!("{}/{}", text(owner, "kind"), text(owner, "name"));
        match &controller {
            None => controller = Some(this),
            Some(first) => {
                let items: Vec<String> = all.iter().map(shown_owner).collect();
                let why = format!(
                    "Only one reference can have Controller set to true. Found \"true\" in \
                     references for {first} and {this}"
                );
                errors.invalid_raw(&path, format!("[{}]", items.join(",")), &why);
            }
        }
    }
}

/// Formats an owner reference, with the fields in the order of the Go struct.
fn shown_owner(owner: &Value) -> String {
    crate::status::ordered_as("io.k8s.apimachinery.pkg.apis.meta.v1.OwnerReference", owner)
}

fn finalizers(metadata: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("finalizers");
    let (mut orphan, mut foreground) = (false, false);
    for name in texts(metadata, "finalizers") {
        errors.invalid_each(&path, name, meta::qualified_name(name));
        orphan |= name == "orphan";
        foreground |= name == "foregroundDeletion";
    }
    if orphan && foreground {
        let why = "finalizer orphan and foregroundDeletion cannot be both set";
        errors.invalid(&path, get(metadata, "finalizers").clone(), why);
    }
}

/// Checks that finalizers have a domain, except for [`STANDARD_FINALIZERS`].
pub(crate) fn validate_finalizer_domains(object: &Value, errors: &mut Errors) {
    let path = Path::new("metadata");
    let path = path.child("finalizers");
    for (at, name) in texts(get(object, "metadata"), "finalizers").into_iter().enumerate() {
        validate_finalizer_name(name, &path.index(at), errors);
    }
}

pub(crate) fn validate_finalizer_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    if !name.contains('/') && !STANDARD_FINALIZERS.contains(&name) {
        let why = "name is neither a standard finalizer name nor is it fully qualified";
        errors.invalid(path, name, why);
    }
}

fn no_new_finalizers(new: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    let before: HashSet<&str> = texts(old, "finalizers").into_iter().collect();
    let added = texts(new, "finalizers").into_iter().filter(|name| !before.contains(*name));
    let mut added: Vec<String> = added.map(|name| format!("{name:?}")).collect();
    added.sort();
    added.dedup();
    if !added.is_empty() {
        let why = format!(
            "no new finalizers can be added if the object is being deleted, found new finalizers \
             []string{{{}}}",
            added.join(", ")
        );
        errors.forbidden(&path.child("finalizers"), &why);
    }
}

fn managers(metadata: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("managedFields");
    for (at, entry) in list(metadata, "managedFields").iter().enumerate() {
        let path = path.index(at);
        if text(entry, "manager").len() > MAX_MANAGER {
            errors.too_long(&path.child("manager"), MAX_MANAGER);
        }
        if text(entry, "subresource").len() > MAX_SUBRESOURCE {
            errors.too_long(&path.child("subresource"), MAX_SUBRESOURCE);
        }
    }
}
