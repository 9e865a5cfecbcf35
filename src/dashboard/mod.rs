//! `trireme dashboard`: the gateway of the dashboard, on the user's machine or in the addon's Pod.

mod browser;
pub(crate) mod command;
pub(crate) mod config;
mod credentials;
pub(crate) mod serving;
