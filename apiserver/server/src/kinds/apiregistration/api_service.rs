//! Write rules of APIServices.

use api::patch::ResetFields;

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    unconditional_update: false,
    status_reset_fields: ResetFields::AllButStatus,
    status_kept_metadata: &["labels", "annotations", "finalizers", "ownerReferences"],
    has_status_tables: false,
    ..Rules::DEFAULT
});
