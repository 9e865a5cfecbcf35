//! Write rules of DeviceTaintRules.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy =
    &Plain(Rules { unconditional_update: false, has_status_tables: false, ..Rules::SPEC });
