//! Validation: complete objects in, field errors out, in upstream's order and wording.
//!
//! Metadata is validated for every kind; the rest is in the kind's definition (`crate::kinds`). Two checks are made
//! elsewhere: which fields of some kinds are immutable (`apiserver/server/src/kinds`), and CEL expressions.
//!
//! Upstream shows some values with the field names of its Go types. These are spelled out by hand.

#[cfg(test)]
mod tests;

use serde_json::Value;

use crate::{
    facts::Gvk,
    kinds::{
        self,
        definition::{KindDef, StatusMetadata},
    },
    shared::{domain_path, metadata},
    status::{Errors, FieldError, Path},
};

/// Validates a new object.
pub fn object_create(gvk: Gvk<'_>, namespaced: bool, object: &Value) -> Vec<FieldError> {
    let definition = kinds::definition(gvk);
    if !definition.is_stored {
        return Vec::new();
    }
    let mut errors = Errors::default();
    (definition.validate_first)(object, &mut errors);
    if errors.len() > 0 {
        return errors.finish();
    }
    if (definition.validates_metadata)(object) {
        metadata::validate_create(object, namespaced, definition.name_rule, &mut errors);
        if requires_finalizer_domain(gvk, definition) {
            metadata::validate_finalizer_domains(object, &mut errors);
        }
    }
    (definition.validate_create)(object, &mut errors);
    let errors = errors.finish();
    if !errors.is_empty() {
        return errors;
    }
    let mut errors = Errors::default();
    if (definition.validates_metadata)(object) {
        // Names can be valid for their kind, but not as a segment of a URL path.
        metadata::validate_names(object, metadata::path_segment, &mut errors);
    } else {
        metadata::validate_create(object, namespaced, metadata::path_segment, &mut errors);
    }
    errors.finish()
}

/// Kinds that upstream validates with its generic library accept finalizers without a domain.
fn requires_finalizer_domain(gvk: Gvk<'_>, definition: &KindDef) -> bool {
    !gvk.kind.is_empty()
        && definition.kind == gvk.kind
        && !matches!(
            gvk.group,
            "apiextensions.k8s.io"
                | "apiregistration.k8s.io"
                | "admissionregistration.k8s.io"
                | "coordination.k8s.io"
                | "node.k8s.io"
        )
}

/// Validates an update of `old` to `new`, of the object or of its subresource `status`.
pub fn object_update(gvk: Gvk<'_>, new: &Value, old: &Value, is_status: bool) -> Vec<FieldError> {
    let definition = kinds::definition(gvk);
    if !definition.is_stored {
        return Vec::new();
    }
    let mut errors = Errors::default();
    if !is_status {
        (definition.validate_first)(new, &mut errors);
        if errors.len() > 0 {
            return errors.finish();
        }
    }
    metadata::validate_update(new, old, &mut errors);
    metadata::validate_prefix(new, metadata::path_segment, &mut errors);
    if definition.update_checks_name
        && (!is_status || definition.status_metadata == StatusMetadata::FinalizersAndName)
    {
        metadata::validate_prefix(new, definition.name_rule, &mut errors);
    }
    if requires_finalizer_domain(gvk, definition)
        && (definition.validates_metadata)(new)
        && !(is_status && definition.status_metadata == StatusMetadata::None)
    {
        metadata::validate_finalizer_domains(new, &mut errors);
    }
    if !is_status || definition.status_is_update {
        (definition.validate_update)(new, old, &mut errors);
    }
    if is_status {
        (definition.validate_status)(new, old, &mut errors);
    }
    errors.finish()
}

/// Validates a name such as `example.com/path`.
pub fn domain_prefixed_path(field: &str, text: &str) -> Vec<FieldError> {
    let mut errors = Errors::default();
    domain_path::validate(text, &Path::new(field), &mut errors);
    errors.finish()
}

/// Validates only what the server needs before anything else, such as the addresses to allocate.
pub fn object_first(gvk: Gvk<'_>, object: &Value) -> Vec<FieldError> {
    let mut errors = Errors::default();
    (kinds::definition(gvk).validate_first)(object, &mut errors);
    errors.finish()
}
