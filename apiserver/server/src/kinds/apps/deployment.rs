//! Deployments: the generation also counts changes of annotations, and status writes keep the labels.

use api::patch::ResetFields;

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
}
