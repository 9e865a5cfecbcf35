//! Specs of PersistentVolumes, by themselves and within VolumeAttachments.

use serde_json::Value;

use crate::{
    fields::{entries, get, has, list, text},
    meta,
    quantity::Quantity,
    shared::{
        node_selector, volume_claim,
        volume_source::{self, volume_kind::VolumeKind},
    },
    status::{Errors, Path},
};

/// Bytes of the name of a volume with an iSCSI initiator name, a colon and the target portal.
const MAX_PORTAL: usize = 64;

const INLINE: &str = "may not be specified in the context of inline volumes";

/// Validates the spec of the PersistentVolume `name`.
pub(crate) fn validate(spec: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    access_modes(spec, path, errors);
    capacity(spec, path, errors);
    let policy = text(spec, "persistentVolumeReclaimPolicy");
    let policy_path = path.child("persistentVolumeReclaimPolicy");
    if !policy.is_empty() {
        errors.one_of(&policy_path, policy, &["Delete", "Recycle", "Retain"]);
    }
    affinity(spec, path, errors);
    source(spec, name, path, errors);
    if has(spec, "local")
        && !errors.is_forbidden(&path.child("local"))
        && !has(spec, "nodeAffinity")
    {
        let why = "Local volume requires node affinity";
        errors.required(&path.child("nodeAffinity"), why);
    }
    let host = text(get(spec, "hostPath"), "path");
    let is_root = host.starts_with('/') && host.split('/').all(|part| matches!(part, "" | "."));
    if is_root && policy == "Recycle" {
        errors.forbidden(&policy_path, "may not be 'recycle' for a hostPath mount of '/'");
    }
    let class = text(spec, "storageClassName");
    if !class.is_empty() {
        let messages = meta::dns1123_subdomain(class);
        errors.invalid_each(&path.child("storageClassName"), class, messages);
    }
    if let Some(mode) = get(spec, "volumeMode").as_str() {
        errors.one_of(&path.child("volumeMode"), mode, &["Block", "Filesystem"]);
    }
    attributes_class(spec, path, errors);
}

/// Validates a spec within a VolumeAttachment, which describes a volume of a CSI driver.
pub(crate) fn validate_inline(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    if has(spec, "claimRef") {
        errors.forbidden(&path.child("claimRef"), INLINE);
    }
    if entries(spec, "capacity").next().is_some() {
        errors.forbidden(&path.child("capacity"), INLINE);
    }
    if !has(spec, "csi") {
        let why = "has to be specified in the context of inline volumes";
        errors.required(&path.child("csi"), why);
    }
    access_modes(spec, path, errors);
    let policy = text(spec, "persistentVolumeReclaimPolicy");
    if !matches!(policy, "" | "Retain") {
        let why = "may only be Retain in the context of inline volumes";
        errors.forbidden(&path.child("persistentVolumeReclaimPolicy"), why);
    }
    if has(spec, "nodeAffinity") {
        errors.forbidden(&path.child("nodeAffinity"), INLINE);
    }
    source(spec, "", path, errors);
    if has(spec, "local") && !errors.is_forbidden(&path.child("local")) {
        let why = "Local volume requires node affinity";
        errors.required(&path.child("nodeAffinity"), why);
    }
    if !text(spec, "storageClassName").is_empty() {
        errors.forbidden(&path.child("storageClassName"), INLINE);
    }
    if get(spec, "volumeMode").as_str().is_some_and(|mode| mode != "Filesystem") {
        let why =
            "may not specify volumeMode other than Filesystem in the context of inline volumes";
        errors.forbidden(&path.child("volumeMode"), why);
    }
}

fn access_modes(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("accessModes");
    if list(spec, "accessModes").is_empty() {
        errors.required(&path, "");
    }
    volume_claim::validate_access_modes(spec, &path, errors);
}

fn source(spec: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    volume_source::validate(spec, VolumeKind::PersistentVolume, path, errors);
    let iscsi = get(spec, "iscsi");
    let portal = text(iscsi, "targetPortal");
    if has(iscsi, "initiatorName") && name.len() + 1 + portal.len() > MAX_PORTAL {
        let why = "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters \
                   if iscsi.initiatorName is specified.";
        errors.invalid(&path.child("iscsi").child("targetportal"), portal, why);
    }
}

fn attributes_class(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some(class) = get(spec, "volumeAttributesClassName").as_str() else { return };
    let at = path.child("volumeAttributesClassName");
    if class.is_empty() {
        errors.required(&at, "an empty string is disallowed");
    } else {
        errors.invalid_each(&at, class, meta::dns1123_subdomain(class));
    }
    if !has(spec, "csi") {
        let why = "has to be specified when using volumeAttributesClassName";
        errors.required(&path.child("csi"), why);
    }
}

fn capacity(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let capacity = get(spec, "capacity");
    let path = path.child("capacity");
    let count = entries(spec, "capacity").count();
    if count == 0 {
        errors.required(&path, "");
    }
    if count != 1 || !has(capacity, "storage") {
        errors.not_supported(&path, capacity.clone(), &["storage"]);
    }
    for (name, value) in entries(spec, "capacity") {
        let Some(size) = value.as_str().and_then(|text| text.parse::<Quantity>().ok()) else {
            continue;
        };
        if size.value() < 0 {
            errors.invalid(&path.key(name), size.value(), "must be a valid resource quantity");
        }
        if size.sign() <= 0 {
            errors.invalid(&path.key(name), value.clone(), "must be greater than zero");
        }
    }
}

fn affinity(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let affinity = get(spec, "nodeAffinity");
    if affinity.is_null() {
        return;
    }
    let path = path.child("nodeAffinity");
    match get(affinity, "required") {
        Value::Null => {
            errors.required(&path.child("required"), "must specify required node constraints");
        }
        required => node_selector::validate(required, &path.child("required"), errors),
    }
}
