//! Fields of a Pod and resources of a container that environment variables and volumes refer to.

use serde_json::Value;

use crate::{
    fields::{get, text},
    meta,
    shared::volume_files,
    status::{Errors, Path},
};

const RESOURCES: [&str; 6] = [
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
];

/// Fields that upstream knows, although not each can be referred to everywhere.
const POD_FIELDS: [&str; 15] = [
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.host",
    "spec.nodeName",
    "spec.restartPolicy",
    "spec.schedulerName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.phase",
    "status.podIP",
    "status.podIPs",
];

/// Validates a reference to a field of the Pod, or to a label or annotation.
pub(crate) fn validate_field_ref(
    field: &Value,
    known: &[&str],
    path: &Path<'_>,
    errors: &mut Errors,
) {
    if text(field, "apiVersion").is_empty() {
        errors.required(&path.child("apiVersion"), "");
        return;
    }
    let at = path.child("fieldPath");
    let name = text(field, "fieldPath");
    if name.is_empty() {
        errors.required(&at, "");
        return;
    }
    let version = text(field, "apiVersion");
    if version != "v1" {
        return errors.invalid(
            &at,
            name,
            &format!("error converting fieldPath: unsupported pod version: {version}"),
        );
    }
    if let Some((base, key)) = name.strip_suffix("']").and_then(|n| n.split_once("['")) {
        match base {
            "metadata.annotations" => {
                errors.invalid_each(path, key, meta::qualified_name(&key.to_lowercase()));
            }
            "metadata.labels" => errors.invalid_each(path, key, meta::qualified_name(key)),
            _ => {
                let why = format!(
                    "error converting fieldPath: field label does not support subscript: {name}"
                );
                errors.invalid(&at, name, &why);
            }
        }
        return;
    }
    if POD_FIELDS.contains(&name) {
        errors.one_of(&at, if name == "spec.host" { "spec.nodeName" } else { name }, known);
    } else {
        let why = format!("error converting fieldPath: field label not supported: {name}");
        errors.invalid(&at, name, &why);
    }
}

/// Validates a reference to a resource of a container.
pub(crate) fn validate_resource_ref(source: &Value, path: &Path<'_>, errors: &mut Errors) {
    let name = text(source, "resource");
    let at_resource = path.child("resource");
    if name.is_empty() {
        errors.required(&at_resource, "");
        return;
    }
    if !is_resource(name) {
        errors.not_supported(&at_resource, name, &RESOURCES);
    }
    divisor(name, text(source, "divisor"), &path.child("divisor"), errors);
}

fn is_resource(name: &str) -> bool {
    RESOURCES.contains(&name)
        || name.starts_with("limits.hugepages-")
        || name.starts_with("requests.hugepages-")
}

fn divisor(resource: &str, divisor: &str, path: &Path<'_>, errors: &mut Errors) {
    if matches!(divisor, "" | "0") {
        return;
    }
    if !is_resource(resource) {
        return;
    }
    let known: &[&str] = if resource.ends_with("cpu") {
        &["1m", "1"]
    } else {
        &["1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei"]
    };
    if !known.contains(&divisor) {
        let what = if resource.ends_with("cpu") {
            "only divisor's values 1m and 1 are supported with the cpu resource"
        } else if resource.ends_with("ephemeral-storage") {
            "only divisor's values 1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei are \
             supported with the local ephemeral storage resource"
        } else if resource.contains("hugepages-") {
            "only divisor's values 1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei are \
             supported with the hugepages resource"
        } else {
            "only divisor's values 1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei are \
             supported with the memory resource"
        };
        errors.invalid(path, resource, what);
    }
}

/// Validates a file. Upstream's errors have the path of the source, without an index.
pub(crate) fn validate_file(item: &Value, path: &Path<'_>, errors: &mut Errors) {
    match text(item, "path") {
        "" => errors.required(&path.child("path"), ""),
        file => volume_files::validate_file_path(file, &path.child("path"), errors),
    }
    let (field, resource) = (get(item, "fieldRef"), get(item, "resourceFieldRef"));
    if !field.is_null() {
        let known = [
            "metadata.annotations",
            "metadata.labels",
            "metadata.name",
            "metadata.namespace",
            "metadata.uid",
        ];
        validate_field_ref(field, &known, &path.child("fieldRef"), errors);
        if !resource.is_null() {
            let why = "fieldRef and resourceFieldRef can not be specified simultaneously";
            errors.invalid(path, "resource", why);
        }
    } else if !resource.is_null() {
        let path = path.child("resourceFieldRef");
        if text(resource, "containerName").is_empty() {
            errors.required(&path.child("containerName"), "");
            divisor(
                text(resource, "resource"),
                text(resource, "divisor"),
                &path.child("divisor"),
                errors,
            );
        } else {
            validate_resource_ref(resource, &path, errors);
        }
    } else {
        errors.required(path, "one of fieldRef and resourceFieldRef is required");
    }
    volume_files::validate_mode(item, "mode", path, errors);
}
