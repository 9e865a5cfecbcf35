//! Write rules of StorageVersionMigrations.

use api::patch::ResetFields;

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    unconditional_update: false,
    status_reset_fields: ResetFields::AllButStatus,
    ..Rules::DEFAULT
});
