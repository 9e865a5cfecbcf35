//! Write rules of ValidatingAdmissionPolicies.

use crate::strategy::Strategy;

pub(crate) const STRATEGY: &dyn Strategy = &super::parameters::Policy;
