//! Settings of a running cluster, which all masters follow without a restart.
//!
//! The settings that can't change after `trireme init` are in `machine::settings`.

pub(crate) mod command;
pub(crate) mod flags;
pub(crate) mod names;
pub(crate) mod new_cluster;
pub(crate) mod stored;
pub(crate) mod table;
