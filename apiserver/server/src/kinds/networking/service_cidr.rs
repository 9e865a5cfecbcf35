//! Write rules of ServiceCIDRs.

use api::patch::ResetFields;

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy =
    &Plain(Rules { status_reset_fields: ResetFields::AllButStatus, ..Rules::DEFAULT });
