//! Write rules of APIServices.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy =
    &Plain(Rules { unconditional_update: false, ..Rules::DEFAULT });
