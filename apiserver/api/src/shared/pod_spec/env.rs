//! Environment variables and their sources.

use serde_json::Value;

use crate::{
    fields::{get, has, list, text},
    meta,
    shared::{downward_api, pod_spec::context::Context, volume_files},
    status::{Errors, Path},
};

/// Sources of a variable.
const SOURCES: [&str; 5] =
    ["fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef"];

/// Fields of a Pod that a variable can refer to.
const FIELDS: [&str; 9] = [
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];

pub(crate) fn env(ctx: &Context<'_>, container: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("env");
    for (index, variable) in list(container, "env").iter().enumerate() {
        let path = path.index(index);
        let name = text(variable, "name");
        if name.is_empty() {
            errors.required(&path.child("name"), "");
        } else {
            errors.invalid_each(&path.child("name"), name, meta::env_var_name(name));
        }
        value_from(ctx, variable, &path.child("valueFrom"), errors);
    }
}

fn value_from(ctx: &Context<'_>, variable: &Value, path: &Path<'_>, errors: &mut Errors) {
    let from = get(variable, "valueFrom");
    if from.is_null() {
        return;
    }
    let count = SOURCES.iter().filter(|key| has(from, key)).count();
    if has(from, "fieldRef") {
        downward_api::validate_field_ref(
            get(from, "fieldRef"),
            &FIELDS,
            &path.child("fieldRef"),
            errors,
        );
    }
    if has(from, "resourceFieldRef") {
        downward_api::validate_resource_ref(
            get(from, "resourceFieldRef"),
            &path.child("resourceFieldRef"),
            errors,
        );
    }
    for key in ["configMapKeyRef", "secretKeyRef"] {
        if has(from, key) {
            key_ref(get(from, key), &path.child(key), errors);
        }
    }
    if has(from, "fileKeyRef") {
        file_ref(ctx, get(from, "fileKeyRef"), &path.child("fileKeyRef"), errors);
    }
    if count == 0 {
        let why = "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, \
                   `secretKeyRef` or `fileKeyRef`";
        errors.invalid(path, "", why);
    } else if !text(variable, "value").is_empty() {
        errors.invalid(path, "", "may not be specified when `value` is not empty");
    } else if count > 1 {
        errors.invalid(path, "", "may not have more than one field specified at a time");
    }
}

fn key_ref(source: &Value, path: &Path<'_>, errors: &mut Errors) {
    let name = text(source, "name");
    errors.invalid_each(&path.child("name"), name, meta::dns1123_subdomain(name));
    match text(source, "key") {
        "" => errors.required(&path.child("key"), ""),
        key => errors.invalid_each(&path.child("key"), key, meta::config_map_key(key)),
    }
}

fn file_ref(ctx: &Context<'_>, source: &Value, path: &Path<'_>, errors: &mut Errors) {
    match text(source, "key") {
        "" => errors.required(&path.child("key"), ""),
        key => errors.invalid_each(&path.child("key"), key, meta::env_var_name(key)),
    }
    let volume = text(source, "volumeName");
    let at_volume = path.child("volumeName");
    if volume.is_empty() {
        errors.required(&at_volume, "");
    } else {
        errors.invalid_each(&at_volume, volume, meta::dns1123_label(volume));
    }
    match text(source, "path") {
        "" => errors.required(&path.child("path"), ""),
        text => volume_files::validate_no_backsteps(text, &path.child("path"), errors),
    }
    errors.declarative(|errors| {
        match ctx
            .volumes
            .get(volume)
            .copied()
            .or_else(|| list(ctx.spec, "volumes").iter().rfind(|one| text(one, "name") == volume))
        {
            None => errors.not_found(&at_volume, volume, ""),
            Some(found) if !has(found, "emptyDir") => {
                errors.invalid(&at_volume, volume, "referenced volume must be of type emptyDir");
            }
            Some(_) => {}
        }
    });
}

pub(crate) fn env_from(container: &Value, path: &Path<'_>, errors: &mut Errors) {
    let all = path.child("envFrom");
    for (index, source) in list(container, "envFrom").iter().enumerate() {
        let path = all.index(index);
        let prefix = text(source, "prefix");
        if !prefix.is_empty() {
            errors.invalid_each(&path.child("prefix"), prefix, meta::env_var_name(prefix));
        }
        let mut count = 0;
        for key in ["configMapRef", "secretRef"] {
            if has(source, key) {
                count += 1;
                let path = path.child(key);
                match text(get(source, key), "name") {
                    "" => errors.required(&path.child("name"), ""),
                    name => {
                        // Upstream checks these names as prefixes.
                        let messages = meta::prefixed(meta::dns1123_subdomain, name);
                        errors.invalid_each(&path.child("name"), name, messages);
                    }
                }
            }
        }
        if count == 0 {
            let why = "must specify one of: `configMapRef` or `secretRef`";
            errors.invalid(&all, "", why);
        } else if count > 1 {
            errors.invalid(&all, "", "may not have more than one field specified at a time");
        }
    }
}
