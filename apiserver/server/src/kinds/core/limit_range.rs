//! LimitRanges: one without a name gets a random one.

use serde_json::Value;

use crate::fields;
use crate::strategy::{Ctx, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &LimitRange;

struct LimitRange;

impl Strategy for LimitRange {
    fn rules(&self) -> Rules {
        Rules { create_on_update: true, ..Rules::DEFAULT }
    }

    fn prepare_create(&self, _: &Ctx<'_>, object: &mut Value) {
        fields::set_if_zero(&mut object["metadata"], "name", uuid::Uuid::new_v4().to_string());
    }
}
