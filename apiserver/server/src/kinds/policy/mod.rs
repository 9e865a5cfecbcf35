//! Kinds of the group `policy`.

pub(super) mod pod_disruption_budget;
