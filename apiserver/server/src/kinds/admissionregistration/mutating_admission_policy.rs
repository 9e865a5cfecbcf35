//! Write rules of MutatingAdmissionPolicies.

use crate::strategy::Strategy;

pub(crate) const STRATEGY: &dyn Strategy = &super::parameters::Policy;
