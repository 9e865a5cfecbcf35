//! Write rules of IPAddresses.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules::DEFAULT);
