//! HorizontalPodAutoscalers: in v1, fields that only v2 has are kept in annotations.

mod conversion;

use api::facts::Gvk;
use serde_json::Value;

use crate::fields;
use crate::request_info::Subresource;
use crate::strategy::{Ctx, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &HorizontalPodAutoscaler;

struct HorizontalPodAutoscaler;

fn convert(object: Value, wanted: Gvk<'_>) -> Value {
    match (fields::text(&object, "/apiVersion"), wanted.version) {
        ("autoscaling/v1", "v2") => conversion::to_v2(object, wanted),
        ("autoscaling/v2", "v1") => conversion::to_v1(object, wanted),
        _ => object,
    }
}

impl Strategy for HorizontalPodAutoscaler {
    fn rules(&self) -> Rules {
        Rules {
            convert: Some(convert),
            checked_empty_lists: &["/spec/behavior/*/policies"],
            ..Rules::SPEC
        }
    }

    fn normalize(&self, object: &mut Value) {
        if is_v1(object) {
            conversion::normalize(object);
        }
    }

    fn validated_form(&self, object: &Value) -> Option<(Gvk<'static>, Value)> {
        is_v1(object).then(|| (conversion::V2, conversion::to_v2(object.clone(), conversion::V2)))
    }

    fn complete(&self, object: &mut Value) {
        if is_v1(object) {
            conversion::set_defaults(object);
        }
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        if is_v1(object) {
            conversion::restore_annotations(object, &Value::Null, false);
        }
    }

    fn prepare_update(&self, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        if is_v1(object) {
            conversion::restore_annotations(object, old, *ctx.subresource == Subresource::Status);
        }
    }
}

fn is_v1(object: &Value) -> bool {
    fields::text(object, "/apiVersion") == "autoscaling/v1"
}
