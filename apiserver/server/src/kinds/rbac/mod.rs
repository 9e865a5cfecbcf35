//! Kinds of the group `rbac.authorization.k8s.io`.

pub(super) mod cluster_role;
pub(super) mod cluster_role_binding;
mod grant;
pub(super) mod role;
pub(super) mod role_binding;
