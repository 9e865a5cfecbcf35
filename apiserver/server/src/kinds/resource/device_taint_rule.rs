//! DeviceTaintRules: a taint with a new effect counts as added now.

use api::patch::ResetFields;
use serde_json::Value;

use crate::fields;
use crate::strategy::{Ctx, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &DeviceTaintRule;

struct DeviceTaintRule;

impl Strategy for DeviceTaintRule {
    fn rules(&self) -> Rules {
        Rules {
            unconditional_update: false,
            has_status_tables: false,
            status_reset_fields: ResetFields::AllButStatus,
            ..Rules::SPEC
        }
    }

    fn prepare_update(&self, _: &Ctx<'_>, object: &mut Value, old: &Value) {
        let is_same = |path| object.pointer(path) == old.pointer(path);
        if !is_same("/spec/taint/effect") && is_same("/spec/taint/timeAdded") {
            fields::set(object, "/spec/taint/timeAdded", api::meta::now_rfc3339());
        }
    }
}
