//! EndpointSlices: the generation also counts changes of labels, and the deprecated topology is removed.

use serde_json::Value;

use crate::fields;
use crate::strategy::{Ctx, Generation, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &EndpointSlice;

struct EndpointSlice;

impl Strategy for EndpointSlice {
    fn rules(&self) -> Rules {
        Rules {
            generation: Generation::SpecAndLabels,
            counts_disabled_fields: true,
            ..Rules::DEFAULT
        }
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        drop_topology(object);
    }

    fn prepare_update(&self, _ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        if object.get("endpoints") != old.get("endpoints") {
            drop_topology(object);
        }
    }
}

/// Removes the deprecated topology of all endpoints.
fn drop_topology(object: &mut Value) {
    for endpoint in fields::list_mut(object, "/endpoints") {
        fields::remove(endpoint, "/deprecatedTopology");
    }
}
