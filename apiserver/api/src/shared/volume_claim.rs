//! PersistentVolumeClaims, by themselves and within StatefulSets and ephemeral volumes.

use serde_json::{Value, json};

use crate::{
    fields::{get, has, list, object_mut, set_if_null, set_if_zero, text, texts},
    meta,
    quantity::Quantity,
    shared::{label_selector, resource_list},
    status::{Errors, Path},
};

const ACCESS_MODES: [&str; 4] =
    ["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod"];

pub(crate) fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let modes = path.child("accessModes");
    if list(spec, "accessModes").is_empty() {
        errors.required(&modes, "at least 1 access mode is required");
    }
    let selector = get(spec, "selector");
    label_selector::validate(selector, &path.child("selector"), errors);
    validate_access_modes(spec, &modes, errors);
    let requested = get(spec, "/resources/requests/storage");
    let resources = path.child("resources");
    let storage = resources.key("storage");
    match requested.as_str().and_then(|text| text.parse::<Quantity>().ok()) {
        None => errors.required(&storage, ""),
        Some(quantity) if quantity.sign() <= 0 => {
            errors.invalid(&storage, requested.clone(), "must be greater than zero");
        }
        Some(_) => {}
    }
    let class = text(spec, "storageClassName");
    if !class.is_empty() {
        let messages = meta::dns1123_subdomain(class);
        errors.invalid_each(&path.child("storageClassName"), class, messages);
    }
    if has(spec, "volumeMode") {
        errors.one_of(
            &path.child("volumeMode"),
            text(spec, "volumeMode"),
            &["Block", "Filesystem"],
        );
    }
    for key in ["dataSource", "dataSourceRef"] {
        data_source(get(spec, key), &path.child(key), errors);
    }
    let (source, reference) = (get(spec, "dataSource"), get(spec, "dataSourceRef"));
    let namespace = text(reference, "namespace");
    if !namespace.is_empty() {
        let at = path.child("dataSourceRef");
        errors.invalid_each(&at.child("namespace"), namespace, meta::dns1123_label(namespace));
        if !source.is_null() {
            let why = "may not be specified when dataSourceRef.namespace is specified";
            errors.invalid_raw(path, "{}".to_owned(), why);
        }
    } else if !source.is_null()
        && !reference.is_null()
        && ["apiGroup", "kind", "name"].iter().any(|key| get(source, key) != get(reference, key))
    {
        errors.invalid_raw(path, "{}".to_owned(), "must match dataSourceRef");
    }
    let class = text(spec, "volumeAttributesClassName");
    if !class.is_empty() {
        let messages = meta::dns1123_subdomain(class);
        errors.invalid_each(&path.child("volumeAttributesClassName"), class, messages);
    }
}

fn data_source(source: &Value, path: &Path<'_>, errors: &mut Errors) {
    if source.is_null() {
        return;
    }
    for key in ["name", "kind"] {
        if text(source, key).is_empty() {
            errors.required(&path.child(key), "");
        }
    }
    let (group, kind) = (text(source, "apiGroup"), text(source, "kind"));
    if group.is_empty() && kind != "PersistentVolumeClaim" {
        let why = "must be 'PersistentVolumeClaim' when referencing the default apiGroup";
        errors.invalid(path, kind, why);
    }
    if !group.is_empty() {
        errors.invalid_each(&path.child("apiGroup"), group, meta::dns1123_subdomain(group));
    }
}

/// Validates access modes. `ReadWriteOncePod` can't be combined with others.
pub(crate) fn validate_access_modes(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (mut has_single, mut has_other) = (false, false);
    for mode in texts(spec, "accessModes") {
        errors.one_of(path, mode, &ACCESS_MODES);
        has_single |= mode == "ReadWriteOncePod";
        has_other |= mode != "ReadWriteOncePod" && ACCESS_MODES.contains(&mode);
    }
    if has_single && has_other {
        errors.forbidden(path, "may not use ReadWriteOncePod with other access modes");
    }
}

pub(crate) fn set_defaults(object: &mut Value) {
    if let Some(spec) = object_mut(object, "spec") {
        set_if_null(spec, "volumeMode", "Filesystem");
    }
    set_pending(object);
}

pub(crate) fn set_pending(object: &mut Value) {
    set_if_null(object, "status", json!({}));
    if let Some(status) = object_mut(object, "status") {
        set_if_zero(status, "phase", "Pending");
    }
}

pub(crate) fn spec_warnings(spec: &Value, path: impl std::fmt::Display, out: &mut Vec<String>) {
    for key in ["requests", "limits"] {
        let value = get(get(get(spec, "resources"), key), "storage");
        out.extend(resource_list::fractional_bytes_warning(
            format_args!("{path}.resources.{key}[storage]"),
            value,
        ));
    }
}

/// The warning about the annotation that preceded `storageClassName` in volumes and claims.
pub(crate) fn class_annotation_warning(object: &Value) -> Option<String> {
    let key = "volume.beta.kubernetes.io/storage-class";
    let what = r#"deprecated since v1.8; use "storageClassName" attribute instead"#;
    object["metadata"]["annotations"]
        .get(key)
        .map(|_| format!("metadata.annotations[{key}]: {what}"))
}
