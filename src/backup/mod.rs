//! Backups of masters: their schedule, and `trireme backup`.

pub(crate) mod command;
pub(crate) mod places;
pub(crate) mod service;
pub(crate) mod settings;
pub(crate) mod source;

pub(crate) use places::list;
