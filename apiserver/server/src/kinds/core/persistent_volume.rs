//! PersistentVolumes: initial phase, and the time of its last change.

use serde_json::{Value, json};

use crate::fields;
use crate::request_info::Subresource;
use crate::strategy::{Ctx, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &PersistentVolume;

struct PersistentVolume;

impl Strategy for PersistentVolume {
    fn rules(&self) -> Rules {
        Rules { returns_deleted: true, ..Rules::DEFAULT }
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        let status =
            json!({"phase": "Pending", "lastPhaseTransitionTime": api::meta::now_rfc3339()});
        fields::set(object, "/status", status);
    }

    fn prepare_update(&self, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        if *ctx.subresource != Subresource::Status {
            return;
        }
        let time = "/status/lastPhaseTransitionTime";
        let changed = fields::text(object, "/status/phase") != fields::text(old, "/status/phase");
        let is_given = fields::has(object, time) && object.pointer(time) != old.pointer(time);
        if changed && !is_given {
            fields::set(object, time, api::meta::now_rfc3339());
        } else if !fields::has(object, time) {
            fields::copy(object, old, time);
        }
    }
}
