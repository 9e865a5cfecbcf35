//! Pods.

mod app_armor;
mod cells;
mod container_statuses;
mod label_keys;

mod resources;
mod status;
mod update;

pub use self::{
    app_armor::{app_armor_fields, app_armor_warnings},
    label_keys::merge_label_keys,
    resources::pod_level_resources,
};

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{
        ensure_object, get, has, is_empty, is_zero, list, list_mut, object_mut, set_if_null,
        set_if_zero, text,
    },
    kinds::definition::KindDef,
    meta,
    shared::{
        pod_spec::{self, annotations},
        singular_field,
    },
    status::{Errors, Path},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed(""),
    kind: Cow::Borrowed("Pod"),
    defaults,
    validate_create,
    validate_update,
    validate_status: status::validate,
    warnings,
    cells: cells::cells,
    row_conditions: cells::row_conditions,
    status_addresses: &[("/podIPs", ".ip"), ("/hostIPs", ".ip")],
    ..KindDef::DEFAULT
};

fn validate_create(pod: &Value, errors: &mut Errors) {
    let path = Path::new("spec");
    let spec = get(pod, "spec");
    annotations::validate(pod, &Path::new("metadata"), errors);
    pod_spec::validate(spec, annotations::is_mirror(pod), &path, errors);
    annotations::validate_profiles_agree(pod, &path, errors);
    image_blanks(spec, &path, errors);
    claim_names(pod, &path, errors);
    service_account_tokens(spec, &path, errors);
    if !list(spec, "ephemeralContainers").is_empty() {
        errors.forbidden(&path.child("ephemeralContainers"), "cannot be set on create");
    }
    if !text(spec, "nodeName").is_empty() && !list(spec, "schedulingGates").is_empty() {
        let why = "cannot be set until all schedulingGates have been cleared";
        errors.forbidden(&path.child("nodeName"), why);
    }
}

/// The server's strategy checks which fields of the spec are immutable.
fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    if get(new, "spec") != get(old, "spec") {
        let path = Path::new("spec");
        pod_spec::validate(get(new, "spec"), annotations::is_mirror(new), &path, errors);
        annotations::validate(new, &Path::new("metadata"), errors);
        service_account_tokens(get(new, "spec"), &path, errors);
        image_blanks(get(new, "spec"), &path, errors);
        claim_names(new, &path, errors);
        update::validate_spec(get(new, "spec"), get(old, "spec"), errors);
    }
    annotations::validate_update(new, old, errors);
}

/// Volumes can have tokens only of the Pod's service account.
fn service_account_tokens(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    if !text(spec, "serviceAccountName").is_empty() {
        return;
    }
    let path = path.child("volumes");
    for (at, volume) in list(spec, "volumes").iter().enumerate() {
        let path = path.index(at);
        let path = path.child("projected");
        let path = path.child("sources");
        for (at, source) in list(get(volume, "projected"), "sources").iter().enumerate() {
            if has(source, "serviceAccountToken") {
                let why = "must not be specified when serviceAccountName is not set";
                errors.forbidden(&path.index(at).child("serviceAccountToken"), why);
            }
        }
    }
}

/// Validates the images of the containers that a new Pod can have.
fn image_blanks(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    for key in ["containers", "initContainers"] {
        for (at, container) in list(spec, key).iter().enumerate() {
            pod_spec::containers::validate_image_blanks(
                container,
                &path.child(key).index(at),
                errors,
            );
        }
    }
}

/// The claim of an ephemeral volume is named after Pod and volume, which may be too long together.
fn claim_names(pod: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("volumes");
    let name = text(get(pod, "metadata"), "name");
    let volumes = list(pod, "/spec/volumes");
    let created: std::collections::HashSet<String> = volumes
        .iter()
        .filter(|volume| has(volume, "ephemeral"))
        .map(|volume| format!("{name}-{}", text(volume, "name")))
        .collect();
    for (index, volume) in volumes.iter().enumerate() {
        let claim = text(volume, "/persistentVolumeClaim/claimName");
        if created.contains(claim) {
            let why = "must not reference a PVC that gets created for an ephemeral volume";
            errors.invalid(&path.index(index).child("persistentVolumeClaim.claimName"), claim, why);
        }
        if get(volume, "ephemeral").is_null() || name.is_empty() || text(volume, "name").is_empty()
        {
            continue;
        }
        let claim = format!("{name}-{}", text(volume, "name"));
        for why in meta::dns1123_subdomain(&claim) {
            let why = format!("PVC name {claim:?}: {why}");
            errors.invalid(&path.index(index).child("name"), text(volume, "name"), &why);
        }
    }
}

fn defaults(object: &mut Value) {
    if let Some(status) = object_mut(object, "status") {
        singular_field::sync(status, "podIP", "podIPs", Some("ip"));
    }
    let Some(inner) = object_mut(object, "spec") else { return };
    pod_spec::set_defaults(inner);
    if inner["terminationGracePeriodSeconds"].as_i64().is_some_and(|seconds| seconds < 0) {
        inner["terminationGracePeriodSeconds"] = 1.into();
    }
    for key in ["containers", "initContainers"] {
        for container in list_mut(inner, key) {
            requests_from_limits(container);
        }
    }
    set_if_null(inner, "enableServiceLinks", true);
    if inner.get("hostNetwork") == Some(&Value::Bool(true)) {
        for key in ["containers", "initContainers"] {
            list_mut(inner, key).iter_mut().for_each(host_ports);
        }
    }
}

fn requests_from_limits(container: &mut Value) {
    let Some(resources) = object_mut(container, "resources") else { return };
    if is_empty(resources, "limits") {
        return;
    }
    let limits = resources["limits"].clone();
    let Some(requests) = ensure_object(resources, "requests") else { return };
    for (name, limit) in limits.as_object().into_iter().flatten() {
        set_if_null(requests, name, limit.clone());
    }
}

fn host_ports(container: &mut Value) {
    for port in list_mut(container, "ports") {
        let number = port.get("containerPort").cloned().unwrap_or_default();
        if !is_zero(&number) {
            set_if_zero(port, "hostPort", number);
        }
    }
}

fn warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    let mut out = Vec::new();
    if old.is_some() {
        return out;
    }
    let name = text(new, "/metadata/name");
    let messages = meta::dns1123_label(name);
    if !name.is_empty() && !messages.is_empty() {
        out.push(format!(
            "metadata.name: this is used in the Pod's hostname, which can result in surprising \
             behavior; a DNS label is recommended: [{}]",
            messages.join(" ")
        ));
    }
    pod_spec::warnings(get(new, "metadata"), get(new, "spec"), "metadata", "spec", &mut out);
    out
}
