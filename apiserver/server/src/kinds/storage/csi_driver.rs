//! Write rules of CSIDrivers.

use crate::strategy::{Generation, Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules {
    generation: Generation::SpecLater,
    returns_deleted: true,
    unconditional_update: false,
    ..Rules::DEFAULT
});
