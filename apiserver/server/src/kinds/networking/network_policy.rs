//! Write rules of NetworkPolicies.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules::SPEC);
