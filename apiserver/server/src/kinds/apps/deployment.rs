//! Deployments: the generation also counts changes of annotations, status writes keep the labels, and the selector is
//! immutable.

use api::patch::ResetFields;
use api::status::FieldError;
use serde_json::Value;

use crate::fields;
use crate::request_info::Subresource;
use crate::strategy::{Ctx, Generation, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Deployment;

struct Deployment;

impl Strategy for Deployment {
    fn rules(&self) -> Rules {
        Rules {
            generation: Generation::SpecAndAnnotations,
            status_reset_fields: ResetFields::SpecAndLabels,
            has_replicas: true,
            pod_spec: "/spec/template/spec",
            ..Rules::DEFAULT
        }
    }

    fn prepare_update(&self, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        if *ctx.subresource == Subresource::Status {
            fields::copy(object, old, "/metadata/labels");
        }
    }

    fn validate(&self, _ctx: &Ctx<'_>, object: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let changed = old
            .is_some_and(|old| object.pointer("/spec/selector") != old.pointer("/spec/selector"));
        if !changed {
            return Vec::new();
        }
        let value = object.pointer("/spec/selector").cloned().unwrap_or_default();
        vec![FieldError::invalid("spec.selector", value, "field is immutable")]
    }
}
