//! Write rules of StorageClasses.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy =
    &Plain(Rules { returns_deleted: true, ..Rules::DEFAULT });
