//! CSINodes: status writes keep labels and annotations.

use api::patch::ResetFields;
use serde_json::Value;

use crate::fields;
use crate::request_info::Subresource;
use crate::strategy::{Ctx, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &CsiNode;

struct CsiNode;

impl Strategy for CsiNode {
    fn rules(&self) -> Rules {
        Rules {
            unconditional_update: false,
            returns_deleted: true,
            status_reset_fields: ResetFields::AllButStatus,
            disabled_fields: &["/status/storageHealth"],
            ..Rules::DEFAULT
        }
    }

    fn prepare_update(&self, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        if *ctx.subresource == Subresource::Status {
            fields::copy(object, old, "/metadata/labels");
            fields::copy(object, old, "/metadata/annotations");
        }
    }
}
