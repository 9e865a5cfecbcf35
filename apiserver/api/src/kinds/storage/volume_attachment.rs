//! VolumeAttachments.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{entries, get, object_mut, text},
    kinds::definition::{KindDef, StatusMetadata},
    meta,
    shared::{devices, persistent_volume_spec, volume_source},
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("storage.k8s.io"),
    kind: Cow::Borrowed("VolumeAttachment"),
    defaults,
    validate_create,
    validate_update,
    cells,
    status_metadata: StatusMetadata::FinalizersAndName,
    ..KindDef::DEFAULT
};

const MAX_ATTACHER: usize = 63;

const MAX_METADATA_BYTES: usize = 256 << 10;

/// Bytes of the message about a failed attachment.
const MAX_MESSAGE: usize = 1024;

fn validate_create(object: &Value, errors: &mut Errors) {
    let at = Path::new("spec.attacher");
    match text(object, "/spec/attacher") {
        "" => errors.required(&at, ""),
        name => {
            if name.len() > MAX_ATTACHER {
                errors.too_long(&at, MAX_ATTACHER);
            }
            errors.invalid_each(&at, name, devices::driver_name_errors(name));
        }
    }
    node_source_and_status(object, errors);
}

fn node_source_and_status(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    let node = text(spec, "nodeName");
    errors.invalid_each(&path.child("nodeName"), node, meta::dns1123_subdomain(node));
    let source = get(spec, "source");
    let under = path.child("source");
    let (inline, name) =
        (get(source, "inlineVolumeSpec"), get(source, "persistentVolumeName").as_str());
    match (inline.is_null(), name) {
        (true, None) => {
            errors.required(
                &under,
                "must specify exactly one of inlineVolumeSpec and \
                                     persistentVolumeName",
            );
        }
        (false, Some(_)) => {
            errors.forbidden(
                &under,
                "must specify exactly one of inlineVolumeSpec and \
                                      persistentVolumeName",
            );
        }
        (true, Some(name)) => {
            if name.is_empty() {
                let why = "must specify non empty persistentVolumeName";
                errors.required(&under.child("persistentVolumeName"), why);
            }
        }
        (false, None) => {
            let path = under.child("inlineVolumeSpec");
            persistent_volume_spec::validate_inline(inline, &path, errors);
        }
    }
    if let Some(name) = name {
        let at = under.child("persistentVolumeName");
        errors.invalid_each(&at, name, meta::dns1123_subdomain(name));
    }
    status(object, errors);
}

fn status(object: &Value, errors: &mut Errors) {
    let path = Path::new("status");
    let metadata = entries(get(object, "status"), "attachmentMetadata");
    let bytes: usize =
        metadata.map(|(key, value)| key.len() + value.as_str().map_or(0, str::len)).sum();
    if bytes > MAX_METADATA_BYTES {
        errors.too_long(&path.child("attachmentMetadata"), MAX_METADATA_BYTES);
    }
    for key in ["attachError", "detachError"] {
        let path = path.child(key);
        if text(get(object, "status"), &format!("/{key}/message")).len() > MAX_MESSAGE {
            errors.too_long(&path.child("message"), MAX_MESSAGE);
        }
        if let Some(code) = get(object, &format!("/status/{key}/errorCode")).as_i64() {
            errors.in_range(&path.child("errorCode"), code, 0, i64::from(i32::MAX));
        }
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    // Declarative validation ends at a changed spec, so hand-written validation reports the attacher.
    devices::validate_driver(text(new, "/spec/attacher"), &Path::new("spec.attacher"), errors);
    node_source_and_status(new, errors);
    if get(new, "spec") != get(old, "spec") {
        errors.declarative(|errors| {
            errors.invalid(&Path::new("spec"), Value::Null, "field is immutable");
        });
    }
}

fn defaults(object: &mut Value) {
    if let Some(spec) = object_mut(object, "/spec/source/inlineVolumeSpec") {
        volume_source::set_defaults(spec);
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    vec![
        row.name(),
        row.text("/spec/attacher").into(),
        row.text("/spec/source/persistentVolumeName").into(),
        row.text("/spec/nodeName").into(),
        row.flag("/status/attached").into(),
        row.age(),
    ]
}
