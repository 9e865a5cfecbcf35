//! Volumes of a Pod.

use serde_json::{Value, json};

use crate::{
    fields::{get, list, list_mut, object_mut, set_if_null, set_if_zero, text},
    meta,
    shared::{
        image,
        pod_spec::{context::Context, volume_overlaps},
        volume_claim,
        volume_source::{self, volume_kind::VolumeKind},
    },
    status::{Errors, Path},
};

const DEFAULT_MODE: i64 = 0o644;

/// Validates all volumes. Invalid ones are not added to the context, so that they can't be mounted either.
pub(crate) fn validate(ctx: &mut Context<'_>, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("volumes");

    for (at, volume) in list(ctx.spec, "volumes").iter().enumerate() {
        let path = path.index(at);
        let name = text(volume, "name");
        let before = errors.len();
        volume_source::validate(volume, VolumeKind::Pod, &path, errors);

        let at = path.child("name");
        match name {
            "" => errors.required(&at, ""),
            name => errors.invalid_each(&at, name, meta::dns1123_label(name)),
        }
        if ctx.volumes.contains_key(name) {
            errors.duplicate(&at, name);
        }
        // Containers can mount only valid volumes.
        if errors.len() == before {
            ctx.volumes.insert(name, volume);
        }
    }
}

/// A volume without a source becomes an `emptyDir`.
pub(crate) fn set_defaults(volume: &mut Value) {
    let sourceless = volume.as_object().is_some_and(|map| map.keys().all(|key| key == "name"));
    if sourceless {
        set_if_null(volume, "emptyDir", json!({}));
    }
    for key in ["secret", "configMap", "downwardAPI", "projected"] {
        if let Some(source) = object_mut(volume, key) {
            set_if_null(source, "defaultMode", DEFAULT_MODE);
            list_mut(source, "items").iter_mut().for_each(field_ref);
            list_mut(source, "sources").iter_mut().for_each(projection);
        }
    }
    if let Some(image) = object_mut(volume, "image") {
        let policy = image::pull_policy(text(image, "reference"));
        set_if_zero(image, "pullPolicy", policy);
    }
    let claim = object_mut(volume, "ephemeral").and_then(|e| object_mut(e, "volumeClaimTemplate"));
    if let Some(spec) = claim.and_then(|template| object_mut(template, "spec")) {
        set_if_null(spec, "volumeMode", "Filesystem");
    }
    volume_source::set_defaults(volume);
}

fn projection(source: &mut Value) {
    if let Some(token) = object_mut(source, "serviceAccountToken") {
        set_if_null(token, "expirationSeconds", 3600);
    }

    if let Some(api) = object_mut(source, "downwardAPI") {
        list_mut(api, "items").iter_mut().for_each(field_ref);
    }
}

fn field_ref(item: &mut Value) {
    if let Some(field) = object_mut(item, "fieldRef") {
        set_if_zero(field, "apiVersion", "v1");
    }
}

pub(crate) fn warnings(spec: &Value, path: &str, out: &mut Vec<String>) {
    for (index, volume) in list(spec, "volumes").iter().enumerate() {
        let path = format_args!("{path}.volumes[{index}]");
        volume_source::deprecation_warnings(volume, path, &[], out);
        let claim = get(volume, "/ephemeral/volumeClaimTemplate/spec");
        volume_claim::spec_warnings(
            claim,
            format_args!("{path}.ephemeral.volumeClaimTemplate.spec"),
            out,
        );
        volume_overlaps::warnings(volume, out);
    }
}
