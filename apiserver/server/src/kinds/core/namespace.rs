//! Namespaces: a DELETE sets the deletion timestamp; the object is removed when the `finalize` subresource has
//! removed its last finalizer.

use api::status::FieldError;
use serde_json::{Value, json};

use crate::fields;
use crate::request_info::Subresource;
use crate::strategy::{Ctx, FieldSelectorError, Propagation, Rules, Strategy};

/// Finalizer that is removed when the namespace's content is deleted.
const FINALIZER: &str = "kubernetes";
/// Label with the namespace's name.
const NAME_LABEL: &str = "/metadata/labels/kubernetes.io~1metadata.name";

pub(crate) const STRATEGY: &dyn Strategy = &Namespace;

struct Namespace;

impl Strategy for Namespace {
    fn rules(&self) -> Rules {
        Rules {
            returns_deleted: true,
            has_unsafe_deletion: false,
            propagation: Propagation::ForegroundUnlessOrphaned,
            storage_precondition_errors: Some("Precondition"),
            selectable_fields: &["status.phase", "name"],
            has_selectable_namespace: false,
            field_selector_error: FieldSelectorError::NotSupported,
            ..Rules::DEFAULT
        }
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        fields::set(object, "/status", json!({"phase": "Active"}));
        let mut finalizers = fields::list(object, "/spec/finalizers").to_vec();
        if !finalizers.iter().any(|finalizer| finalizer == FINALIZER) {
            finalizers.push(FINALIZER.into());
        }
        fields::set(object, "/spec/finalizers", finalizers);
        label(object);
    }

    fn prepare_update(&self, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        if *ctx.subresource != Subresource::Finalize {
            fields::copy(object, old, "/spec/finalizers");
        }
        label(object);
    }

    fn validate(&self, ctx: &Ctx<'_>, object: &Value, _old: Option<&Value>) -> Vec<FieldError> {
        if *ctx.subresource != Subresource::Finalize {
            return Vec::new();
        }
        let names = fields::texts(object, "/spec/finalizers").into_iter().enumerate();
        let bad = names.filter(|(_, name)| *name != FINALIZER && !name.contains('/'));
        bad.map(|(at, name)| {
            let text = "name is neither a standard finalizer name nor is it fully qualified";
            FieldError::invalid(&format!("spec.finalizers[{at}]"), name, text)
        })
        .collect()
    }

    fn can_be_removed(&self, object: &Value) -> bool {
        fields::list(object, "/spec/finalizers").is_empty()
    }

    fn is_marked_first(&self) -> bool {
        true
    }

    fn mark_deleted(&self, object: &mut Value) {
        fields::set(object, "/status/phase", "Terminating");
    }
}

fn label(object: &mut Value) {
    let name = fields::text(object, "/metadata/name").to_owned();
    if !name.is_empty() {
        fields::set(object, NAME_LABEL, name);
    }
}
