//! Writes of custom resources.

use api::patch::ResetFields;
use api::schema::Version;
use serde_json::Value;

use crate::fields;
use crate::request_info::Subresource;
use crate::strategy::{Ctx, FieldSelectorError, Generation, Rules, Strategy};

/// Strategy of custom resources.
struct CustomResource {
    /// The status is a subresource; otherwise it counts as part of the spec.
    status: bool,
}

/// The strategy of a version.
pub(super) fn of(version: &Version) -> &'static dyn Strategy {
    if version.status {
        &CustomResource { status: true }
    } else {
        &CustomResource { status: false }
    }
}

impl Strategy for CustomResource {
    fn rules(&self) -> Rules {
        Rules {
            generation: if self.status { Generation::Spec } else { Generation::AllButMetadata },
            unconditional_update: false,
            status_reset_fields: ResetFields::AllButStatus,
            field_selector_error: FieldSelectorError::NotSupported,
            ..Rules::DEFAULT
        }
    }

    /// A write to the status changes nothing else.
    fn prepare_update(&self, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        if *ctx.subresource != Subresource::Status {
            return;
        }
        let kept = ["/metadata/managedFields", "/metadata/resourceVersion"];
        let kept = kept.map(|path| (path, object.pointer(path).cloned()));
        fields::copy(object, old, "/metadata");
        for (path, value) in kept {
            match value {
                Some(value) => fields::set(object, path, value),
                None => drop(fields::remove(object, path)),
            }
        }
    }
}
