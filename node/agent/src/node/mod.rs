//! The Node object: registration, status reports, the heartbeat Lease, and routes to other nodes.

pub(crate) mod allocatable;
pub(crate) mod cgroups;
mod cloud_provider;
pub(crate) mod conditions;
pub(crate) mod fenced_pods;
pub(crate) mod lease;
pub(crate) mod machine;
pub(crate) mod object;
pub(crate) mod registration;
pub(crate) mod resources;
pub(crate) mod routes;
mod runtime_features;
pub(crate) mod runtime_health;
pub(crate) mod status_report;
