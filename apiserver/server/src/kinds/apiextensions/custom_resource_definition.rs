//! CustomResourceDefinitions: a finalizer keeps deleted ones until their custom resources are deleted
//! ([`crate::custom`]).

use api::schema::definition;
use api::schema::names::{self, Deletion};
use api::status::FieldError;
use serde_json::Value;

use crate::fields;
use crate::request_info::Subresource;
use crate::strategy::{Ctx, Propagation, Rules, Strategy};

/// Finalizer of a deleted definition whose objects may still be there.
pub(crate) const CLEANUP_FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

pub(crate) const STRATEGY: &dyn Strategy = &CustomResourceDefinition;

struct CustomResourceDefinition;

impl Strategy for CustomResourceDefinition {
    fn rules(&self) -> Rules {
        Rules {
            unconditional_update: false,
            propagation: Propagation::AfterMarking,
            has_status_tables: false,
            checked_empty_lists: &["/spec/versions/*/schema/openAPIV3Schema/*"],
            storage_precondition_errors: Some("precondition"),
            ..Rules::SPEC
        }
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        definition::prepare_create(object);
    }

    fn prepare_update(&self, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        if *ctx.subresource != Subresource::Status {
            definition::prepare_update(object, old);
        }
    }

    fn validate(&self, ctx: &Ctx<'_>, object: &Value, old: Option<&Value>) -> Vec<FieldError> {
        if *ctx.subresource == Subresource::Status {
            return definition::validate_status(object);
        }
        definition::validate(object, old, &api::schema::rules::Compiler).errors
    }

    fn warnings(&self, _ctx: &Ctx<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        definition::validate(object, old, &api::schema::rules::Compiler).warnings
    }

    fn is_marked_first(&self) -> bool {
        true
    }

    fn mark_deleted(&self, object: &mut Value) {
        let mut finalizers = fields::list(object, "/metadata/finalizers").to_vec();
        if !finalizers.iter().any(|finalizer| finalizer == CLEANUP_FINALIZER) {
            finalizers.push(CLEANUP_FINALIZER.into());
        }
        fields::set(object, "/metadata/finalizers", finalizers);
        names::set_deletion(object, &Deletion::Pending, &api::meta::now_rfc3339());
    }
}
