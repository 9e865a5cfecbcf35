//! PersistentVolumes.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, has, list, list_mut, object_mut, set_if_null, set_if_zero, text},
    go_text,
    kinds::definition::KindDef,
    shared::{node_selector, persistent_volume_spec, volume_cells, volume_claim, volume_source},
    status::{Errors, Path},
    table::row::{Row, UNSET},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed(""),
    kind: Cow::Borrowed("PersistentVolume"),
    defaults,
    validate_create: |volume, errors| validate(volume, &Value::Null, errors),
    validate_update,
    warnings,
    cells,
    ..KindDef::DEFAULT
};

/// Annotation that preceded `mountOptions`.
const MOUNT_OPTIONS: &str = "volume.beta.kubernetes.io/mount-options";
/// Sources that accept this annotation.
const MOUNTED_SOURCES: [&str; 13] = [
    "gcePersistentDisk",
    "awsElasticBlockStore",
    "glusterfs",
    "nfs",
    "rbd",
    "quobyte",
    "iscsi",
    "cinder",
    "cephfs",
    "azureFile",
    "vsphereVolume",
    "azureDisk",
    "photonPersistentDisk",
];

fn has_mount_options(volume: &Value) -> bool {
    volume["metadata"]["annotations"].get(MOUNT_OPTIONS).is_some()
}

fn validate(object: &Value, old: &Value, errors: &mut Errors) {
    let name = text(get(object, "metadata"), "name");
    persistent_volume_spec::validate(get(object, "spec"), name, &Path::new("spec"), errors);
    if has_mount_options(object)
        && !has_mount_options(old)
        && !MOUNTED_SOURCES.iter().any(|source| has(&object["spec"], source))
    {
        let why = "may not specify mount options for this volume type";
        errors.forbidden(&Path::new("metadata.annotations").child(MOUNT_OPTIONS), why);
    }
}

/// The source and the volume mode are immutable.
fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    validate(new, old, errors);
    let (now, before) = (get(new, "spec"), get(old, "spec"));
    let bare = |spec: &Value| {
        let mut copy = spec.clone();
        for key in [
            "accessModes",
            "capacity",
            "claimRef",
            "mountOptions",
            "nodeAffinity",
            "persistentVolumeReclaimPolicy",
            "storageClassName",
            "volumeAttributesClassName",
            "volumeMode",
        ] {
            if let Some(map) = copy.as_object_mut() {
                map.remove(key);
            }
        }
        copy
    };
    let mut changed = bare(now);
    // A secret for expansion can be added later.
    if has(before, "csi")
        && !has(before, "/csi/controllerExpandSecretRef")
        && let Some(csi) = changed.get_mut("csi").and_then(Value::as_object_mut)
    {
        csi.remove("controllerExpandSecretRef");
    }
    let path = Path::new("spec");
    if changed != bare(before) {
        let why = "spec.persistentvolumesource is immutable after creation";
        let kind = "io.k8s.api.core.v1.PersistentVolumeSource";
        let change = go_text::difference(kind, before, &changed);
        errors.forbidden(&path.child("persistentvolumesource"), &format!("{why}{change}"));
    }
    let mode = Path::new("volumeMode");
    errors.immutable(&mode, get(now, "volumeMode"), get(before, "volumeMode"));
    if has(before, "nodeAffinity")
        && !is_same_affinity(get(now, "nodeAffinity"), get(before, "nodeAffinity"))
    {
        let why = "field is immutable, except for updating from beta label to GA";
        let kind = "io.k8s.api.core.v1.VolumeNodeAffinity";
        let shown = match get(now, "nodeAffinity") {
            Value::Null => "null".to_owned(),
            affinity => go_text::shown(kind, affinity),
        };
        errors.invalid_raw(&Path::new("nodeAffinity"), shown, why);
    }
    let class = "volumeAttributesClassName";
    if has(before, class) && !has(now, class) {
        let why = "update from non-nil value to nil is forbidden";
        errors.forbidden(&path.child(class), why);
    }
}

fn defaults(object: &mut Value) {
    if let Some(spec) = object_mut(object, "spec") {
        set_if_zero(spec, "persistentVolumeReclaimPolicy", "Retain");
        set_if_null(spec, "volumeMode", "Filesystem");
        volume_source::set_defaults(spec);
    }
    volume_claim::set_pending(object);
}

fn warnings(new: &Value, _old: Option<&Value>) -> Vec<String> {
    let mut out = Vec::from_iter(volume_claim::class_annotation_warning(new));
    if has_mount_options(new) {
        let what = r#"deprecated since v1.31; use "mountOptions" attribute instead"#;
        out.push(format!("metadata.annotations[{MOUNT_OPTIONS}]: {what}"));
    }
    let spec = get(new, "spec");
    volume_source::deprecation_warnings(spec, "spec", &["flocker", "quobyte"], &mut out);
    if text(spec, "persistentVolumeReclaimPolicy") == "Recycle" {
        let what = "The Recycle reclaim policy is deprecated. Instead, the recommended approach is \
                    to use dynamic provisioning.";
        out.push(format!("spec.persistentVolumeReclaimPolicy: {what}"));
    }

    node_selector::warnings(
        get(spec, "/nodeAffinity/required"),
        "spec.nodeAffinity.required",
        &mut out,
    );
    out
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let claim = match row.text("/spec/claimRef/name") {
        "" => String::new(),
        name => format!("{}/{name}", row.text("/spec/claimRef/namespace")),
    };
    vec![
        row.name(),
        volume_cells::quantity(row, "/spec/capacity/storage").into(),
        volume_cells::access_modes(row, "/spec/accessModes").into(),
        row.text("/spec/persistentVolumeReclaimPolicy").into(),
        volume_cells::phase(row).into(),
        claim.into(),
        volume_cells::class_name(row).into(),
        row.text_or("/spec/volumeAttributesClassName", UNSET).into(),
        row.text("/status/reason").into(),
        row.age(),
        row.text_or("/spec/volumeMode", UNSET).into(),
    ]
}

/// Labels of nodes that a node affinity may replace by their successors.
const SUCCESSORS: [(&str, &str); 5] = [
    ("failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"),
    ("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"),
    ("beta.kubernetes.io/os", "kubernetes.io/os"),
    ("beta.kubernetes.io/arch", "kubernetes.io/arch"),
    ("beta.kubernetes.io/instance-type", "node.kubernetes.io/instance-type"),
];

fn is_same_affinity(new: &Value, old: &Value) -> bool {
    let (mut old, terms) = (old.clone(), "/required/nodeSelectorTerms");
    for (old, new) in list_mut(&mut old, terms).iter_mut().zip(list(new, terms)) {
        for rules in ["matchExpressions", "matchFields"] {
            for (old, new) in list_mut(old, rules).iter_mut().zip(list(new, rules)) {
                let successor = SUCCESSORS
                    .iter()
                    .find(|(beta, _)| old["key"] == *beta)
                    .map_or("", |pair| pair.1);
                if new["key"] == successor {
                    old["key"] = successor.into();
                }
            }
        }
    }
    old == *new
}
