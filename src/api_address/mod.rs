//! One address for all masters.

mod holder;

pub(crate) use holder::holder;
