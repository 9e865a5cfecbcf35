//! Kinds of the group `resource.k8s.io`.

mod claim;
mod claim_status;
pub(super) mod device_class;
pub(super) mod device_taint_rule;
pub(super) mod resource_claim;
pub(super) mod resource_claim_template;
pub(super) mod resource_slice;
