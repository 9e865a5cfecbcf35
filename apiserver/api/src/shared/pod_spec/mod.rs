//! Pod specs, in Pods and Pod templates: validation, defaults and warnings, one file per subject.

pub(crate) mod affinity;
pub(crate) mod annotations;
pub(crate) mod containers;
pub(crate) mod context;
pub(crate) mod defaults;
pub(crate) mod dns;
pub(crate) mod env;
pub(crate) mod gates;
pub(crate) mod handlers;
pub(crate) mod label_keys;
pub(crate) mod operating_system;
pub(crate) mod ports;
pub(crate) mod probes;
pub(crate) mod resources;
pub(crate) mod security_context;
pub(crate) mod topology_spread;
pub(crate) mod validation;
pub(crate) mod volume_mounts;
pub(crate) mod volume_overlaps;
pub(crate) mod volumes;
pub(crate) mod warnings;
pub(crate) mod windows_options;

pub(crate) use self::{defaults::set_defaults, validation::validate, warnings::warnings};
