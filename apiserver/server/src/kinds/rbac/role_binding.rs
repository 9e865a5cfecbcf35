//! RoleBindings: writes are checked for privilege escalation.

use crate::strategy::Strategy;

pub(crate) const STRATEGY: &dyn Strategy = &super::grant::Binding;
