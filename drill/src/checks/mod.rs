//! The six checks, as functions of what the probes and watches have recorded.

pub(crate) mod data;
pub(crate) mod leaders;
pub(crate) mod pods;
