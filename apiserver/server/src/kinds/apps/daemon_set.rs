//! DaemonSets: a legacy annotation counts the changes of the template.

use serde_json::Value;

use crate::fields;
use crate::request_info::Subresource;
use crate::strategy::{Ctx, Rules, Strategy};

const TEMPLATE_GENERATION: &str = "/metadata/annotations/deprecated.daemonset.template.generation";

pub(crate) const STRATEGY: &dyn Strategy = &DaemonSet;

struct DaemonSet;

impl Strategy for DaemonSet {
    fn rules(&self) -> Rules {
        Rules { pod_spec: "/spec/template/spec", ..Rules::SPEC }
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        let given = template_generation(object);
        set_template_generation(object, given.max(1));
    }

    fn prepare_update(&self, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        let before = template_generation(old);
        let is_status = *ctx.subresource == Subresource::Status;
        let changed =
            !is_status && object.pointer("/spec/template") != old.pointer("/spec/template");
        set_template_generation(object, before + i64::from(changed));
    }
}

fn template_generation(object: &Value) -> i64 {
    fields::text(object, TEMPLATE_GENERATION).parse().unwrap_or(0)
}

fn set_template_generation(object: &mut Value, generation: i64) {
    fields::set(object, TEMPLATE_GENERATION, generation.to_string());
}
