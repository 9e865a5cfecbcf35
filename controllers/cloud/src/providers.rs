//! The table of providers.

use crate::provider::Definition;

/// All providers.
pub const PROVIDERS: &[&Definition] = &[&crate::metal::DEF, &crate::aws::DEF];
