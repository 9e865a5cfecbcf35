//! TokenReviews: answered by the server and never stored.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(Rules::DEFAULT);
