//! Write rules of CSINodes.

use api::patch::ResetFields;

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    unconditional_update: false,
    returns_deleted: true,
    status_reset_fields: ResetFields::AllButStatus,
    disabled_fields: &["/status/storageHealth"],
    ..Rules::DEFAULT
});
