//! Controllers of the group `scheduling.k8s.io`.

pub(crate) mod podgroup_protection;
