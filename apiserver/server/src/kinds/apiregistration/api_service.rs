//! APIServices: those that this server serves itself are available from the start.

use api::patch::ResetFields;
use serde_json::{Value, json};

use crate::fields;
use crate::strategy::{Ctx, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &ApiService;

struct ApiService;

impl Strategy for ApiService {
    fn rules(&self) -> Rules {
        Rules {
            unconditional_update: false,
            status_reset_fields: ResetFields::AllButStatus,
            status_kept_metadata: &["labels", "annotations", "finalizers", "ownerReferences"],
            has_status_tables: false,
            ..Rules::DEFAULT
        }
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        if !fields::has(object, "/spec/service") {
            let available = json!({"type": "Available", "status": "True", "reason": "Local",
                "message": "Local APIServices are always available",
                "lastTransitionTime": api::meta::now_rfc3339()});
            fields::set(object, "/status/conditions", vec![available]);
        }
    }
}
