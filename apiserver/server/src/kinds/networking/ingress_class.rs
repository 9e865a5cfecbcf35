//! Write rules of IngressClasses.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules::SPEC);
