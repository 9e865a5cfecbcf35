//! Write rules of PriorityLevelConfigurations.

use api::patch::ResetFields;

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    status_reset_fields: ResetFields::AllButStatus,
    status_kept_metadata: Rules::ALL_METADATA,
    ..Rules::SPEC
});
