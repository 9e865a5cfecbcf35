//! Write rules of LimitRanges.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy =
    &Plain(Rules { create_on_update: true, ..Rules::DEFAULT });
