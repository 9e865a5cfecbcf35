//! The cloud controller manager and its providers.
//!
//! Four reconcilers (node, node lifecycle, route, service) call a cloud through the traits of [`provider`]. A provider
//! is a folder with a row in [`PROVIDERS`].

mod aws;
mod config;
mod controller;
mod external;
mod manager;
pub mod metal;
mod node;
mod node_lifecycle;
pub mod provider;
mod providers;
mod route;
mod service;

#[cfg(test)]
mod tests;

pub use config::{Config, LEASE};
pub use manager::{controller_names, run};
pub use providers::PROVIDERS;
