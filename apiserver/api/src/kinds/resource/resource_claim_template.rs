//! ResourceClaimTemplates.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, object_mut},
    kinds::definition::KindDef,
    shared::{device_claim_spec, metadata},
    status::{Errors, Path},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("resource.k8s.io"),
    kind: Cow::Borrowed("ResourceClaimTemplate"),
    has_resource_lists: false,
    defaults,
    validate_create,
    validate_update,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let path = Path::new("spec");
    let template = get(object, "spec");
    metadata::validate_template(get(template, "metadata"), &path.child("metadata"), errors);
    device_claim_spec::validate(get(template, "spec"), &path.child("spec"), errors);
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    validate_create(new, errors);
    let kind = "io.k8s.api.resource.v1.ResourceClaimTemplateSpec";
    errors.immutable_struct(&Path::new("spec"), kind, get(new, "spec"), get(old, "spec"));
}

fn defaults(object: &mut Value) {
    let claim = object_mut(object, "spec").and_then(|spec| object_mut(spec, "spec"));
    if let Some(claim) = claim {
        device_claim_spec::set_defaults(claim);
    }
}
