//! Nodes: new ones keep their status.

use serde_json::Value;

use crate::fields;
use crate::strategy::{Ctx, FieldSelectorError, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Node;

struct Node;

impl Strategy for Node {
    fn rules(&self) -> Rules {
        Rules {
            keeps_status: true,
            field_value: |node, label| {
                (label == "spec.unschedulable")
                    .then(|| fields::flag(node, "/spec/unschedulable").to_string())
            },
            disabled_fields: &["/spec/podPreemptionPolicy", "/status/config"],
            selectable_fields: &["spec.unschedulable"],
            has_selectable_namespace: false,
            field_selector_error: FieldSelectorError::NotSupported,
            ..Rules::DEFAULT
        }
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        fields::remove(object, "/spec/configSource");
    }

    fn prepare_update(&self, _ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        if !fields::has(old, "/spec/configSource") {
            fields::remove(object, "/spec/configSource");
        }
    }
}
