//! Write rules of ValidatingAdmissionPolicyBindings.

use crate::strategy::Strategy;

pub(crate) const STRATEGY: &dyn Strategy =
    &super::parameters::Binding("validatingadmissionpolicies");
