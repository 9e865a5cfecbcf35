//! Write rules of MutatingAdmissionPolicyBindings.

use crate::strategy::Strategy;

pub(crate) const STRATEGY: &dyn Strategy = &super::parameters::Binding("mutatingadmissionpolicies");
