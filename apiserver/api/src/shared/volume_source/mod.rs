//! Volume sources, in Pods and PersistentVolumes: exactly one per volume, each with rules of its own.

pub(crate) mod projected;
pub(crate) mod storage;
pub(crate) mod volume_kind;

use serde_json::Value;

use crate::{
    fields::{get, has, list, object_mut, set_if_null, set_if_zero, text},
    shared::{
        downward_api, metadata, volume_claim, volume_files, volume_source::volume_kind::VolumeKind,
    },
    status::{Errors, Path},
};

/// Validates a source.
type Rule = fn(&Value, VolumeKind, &Path<'_>, &mut Errors);

/// Sources in the order in which upstream validates them.
const SOURCES: &[(&str, Rule)] = &[
    ("emptyDir", empty_dir),
    ("hostPath", storage::host_path),
    ("gitRepo", git_repo),
    ("gcePersistentDisk", storage::gce),
    ("awsElasticBlockStore", storage::aws),
    ("secret", secret),
    ("nfs", storage::nfs),
    ("iscsi", storage::iscsi),
    ("glusterfs", storage::glusterfs),
    ("flocker", storage::flocker),
    ("persistentVolumeClaim", claim),
    ("rbd", storage::rbd),
    ("cinder", storage::cinder),
    ("cephfs", storage::cephfs),
    ("quobyte", storage::quobyte),
    ("downwardAPI", downward_api),
    ("fc", storage::fc),
    ("flexVolume", storage::flex),
    ("configMap", config_map),
    ("azureFile", storage::azure_file),
    ("vsphereVolume", storage::vsphere),
    ("photonPersistentDisk", storage::photon),
    ("portworxVolume", storage::portworx),
    ("azureDisk", storage::azure_disk),
    ("storageos", storage::storageos),
    ("projected", projected::validate),
    ("scaleIO", storage::scale_io),
    ("local", storage::local),
    ("csi", storage::csi),
    ("ephemeral", ephemeral),
    ("image", image),
];

/// Sources of PersistentVolumes in the order in which upstream validates them.
const PERSISTENT: [&str; 22] = [
    "hostPath",
    "gcePersistentDisk",
    "awsElasticBlockStore",
    "glusterfs",
    "flocker",
    "nfs",
    "rbd",
    "quobyte",
    "cephfs",
    "iscsi",
    "cinder",
    "fc",
    "flexVolume",
    "azureFile",
    "vsphereVolume",
    "photonPersistentDisk",
    "portworxVolume",
    "azureDisk",
    "scaleIO",
    "local",
    "storageos",
    "csi",
];

/// The rules for the sources of a kind of object, in upstream's order.
fn rules(kind: VolumeKind) -> Vec<&'static (&'static str, Rule)> {
    let rule = |key: &&str| SOURCES.iter().find(|(name, _)| name == key);
    match kind {
        VolumeKind::Pod => SOURCES.iter().filter(|(key, _)| *key != "local").collect(),
        VolumeKind::PersistentVolume => PERSISTENT.iter().filter_map(rule).collect(),
    }
}

/// Validates the source of a volume, which must have exactly one.
pub(crate) fn validate(
    volume: &Value,
    kind: VolumeKind,
    path: &Path<'_>,
    errors: &mut Errors,
) -> usize {
    let mut count = 0;
    for (key, rule) in rules(kind) {
        let found = get(volume, key);
        if found.is_null() {
            continue;
        }
        count += 1;
        let under = path.child(key);
        // Upstream's paths don't always have the JSON name.
        if count > 1 && !(*key == "flexVolume" && kind == VolumeKind::PersistentVolume) {
            let shown = match *key {
                "cephfs" => path.child("cephFS"),
                "downwardAPI" => path.child("downwarAPI"),
                _ => under,
            };
            errors.forbidden(&shown, "may not specify more than 1 volume type");
            continue;
        }
        let shown = if *key == "gcePersistentDisk" { path.child("persistentDisk") } else { under };
        rule(found, kind, &shown, errors);
    }
    if count == 0 {
        errors.required(path, "must specify a volume type");
    }
    count
}

fn empty_dir(source: &Value, _: VolumeKind, path: &Path<'_>, errors: &mut Errors) {
    if text(source, "sizeLimit").starts_with('-') {
        let why = "SizeLimit field must be a valid resource quantity";
        errors.forbidden(&path.child("sizeLimit"), why);
    }
}

fn git_repo(source: &Value, _: VolumeKind, path: &Path<'_>, errors: &mut Errors) {
    if text(source, "repository").is_empty() {
        errors.required(&path.child("repository"), "");
    }
    volume_files::validate_relative_path(
        text(source, "directory"),
        &path.child("directory"),
        errors,
    );
}

fn secret(source: &Value, _: VolumeKind, path: &Path<'_>, errors: &mut Errors) {
    if text(source, "secretName").is_empty() {
        errors.required(&path.child("secretName"), "");
    }
    volume_files::validate_mode(source, "defaultMode", path, errors);
    volume_files::validate_items(source, path, errors);
}

fn config_map(source: &Value, _: VolumeKind, path: &Path<'_>, errors: &mut Errors) {
    if text(source, "name").is_empty() {
        errors.required(&path.child("name"), "");
    }
    volume_files::validate_mode(source, "defaultMode", path, errors);
    volume_files::validate_items(source, path, errors);
}

fn claim(source: &Value, _: VolumeKind, path: &Path<'_>, errors: &mut Errors) {
    if text(source, "claimName").is_empty() {
        errors.required(&path.child("claimName"), "");
    }
}

fn image(source: &Value, _: VolumeKind, path: &Path<'_>, errors: &mut Errors) {
    if text(source, "reference").is_empty() {
        errors.required(&path.child("reference"), "");
    }
    let known = ["Always", "IfNotPresent", "Never"];
    errors.one_of(&path.child("pullPolicy"), text(source, "pullPolicy"), &known);
}

fn downward_api(source: &Value, _: VolumeKind, path: &Path<'_>, errors: &mut Errors) {
    volume_files::validate_mode(source, "defaultMode", path, errors);
    for item in list(source, "items") {
        downward_api::validate_file(item, path, errors);
    }
}

fn ephemeral(source: &Value, _: VolumeKind, path: &Path<'_>, errors: &mut Errors) {
    let template = get(source, "volumeClaimTemplate");
    let path = path.child("volumeClaimTemplate");
    if template.is_null() {
        errors.required(&path, "");
        return;
    }
    metadata::validate_template(get(template, "metadata"), &path.child("metadata"), errors);
    volume_claim::validate_spec(get(template, "spec"), &path.child("spec"), errors);
}

/// Sets the defaults of sources that Pods and PersistentVolumes have.
pub(crate) fn set_defaults(holder: &mut Value) {
    if let Some(path) = object_mut(holder, "hostPath") {
        set_if_null(path, "type", "");
    }
    if let Some(iscsi) = object_mut(holder, "iscsi") {
        set_if_zero(iscsi, "iscsiInterface", "default");
    }
    if let Some(rbd) = object_mut(holder, "rbd") {
        set_if_zero(rbd, "pool", "rbd");
        set_if_zero(rbd, "user", "admin");
        set_if_zero(rbd, "keyring", "/etc/ceph/keyring");
    }
    if let Some(disk) = object_mut(holder, "azureDisk") {
        set_if_null(disk, "cachingMode", "ReadWrite");
        set_if_null(disk, "kind", "Shared");
        set_if_null(disk, "fsType", "ext4");
        set_if_null(disk, "readOnly", false);
    }
    if let Some(scale) = object_mut(holder, "scaleIO") {
        set_if_zero(scale, "storageMode", "ThinProvisioned");
        set_if_zero(scale, "fsType", "xfs");
    }
}

/// Deprecated sources: field, name in messages, reason.
const DEPRECATED: [(&str, &str, &str); 9] = [
    (
        "photonPersistentDisk",
        "photonPersistentDisk",
        "deprecated in v1.11, non-functional in v1.16+",
    ),
    ("gitRepo", "gitRepo", "deprecated in v1.11, and disabled by default in v1.33+"),
    ("scaleIO", "scaleIO", "deprecated in v1.16, non-functional in v1.22+"),
    ("flocker", "flocker", "deprecated in v1.22, non-functional in v1.25+"),
    ("storageos", "storageOS", "deprecated in v1.22, non-functional in v1.25+"),
    ("quobyte", "quobyte", "deprecated in v1.22, non-functional in v1.25+"),
    ("glusterfs", "glusterfs", "deprecated in v1.25, non-functional in v1.26+"),
    ("cephfs", "cephfs", "deprecated in v1.28, non-functional in v1.31+"),
    ("rbd", "rbd", "deprecated in v1.28, non-functional in v1.31+"),
];

/// Warns about deprecated sources other than `except`.
pub(crate) fn deprecation_warnings(
    holder: &Value,
    path: impl std::fmt::Display,
    except: &[&str],
    out: &mut Vec<String>,
) {
    for (key, name, what) in DEPRECATED {
        if !except.contains(&key) && has(holder, key) {
            out.push(format!("{path}.{name}: {what}"));
        }
    }
}
