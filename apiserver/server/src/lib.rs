//! The Kubernetes API server: one request pipeline ([`chain`]), one generic implementation of the verbs ([`rest`]),
//! and a small strategy per kind for what the generic code can't know ([`kinds`]).
//!
//! There is no cache of objects: reads and watches are served from the store, which is embedded in the process unless
//! an external etcd is configured. Controllers and the scheduler are other crates; the only background tasks here
//! keep the API itself usable ([`bootstrap`], [`apiservers`], [`sessions`]).

pub mod config;
pub mod error;
mod server;
mod state;

mod chain;
mod flow_control;
mod inflight;
mod request;
mod request_info;

pub mod access;
mod attributes;
pub mod audit;
mod identity;

mod endpoints;
mod gzip;
mod negotiate;
mod protobuf_cache;
mod respond;
mod shared_events;

mod answer;
mod call;
mod policy_views;
mod rest;
mod selector_index;

mod admission;
mod conversion;
mod custom;
mod disabled_fields;
mod document;
mod fence;
mod kind;
mod kinds;
mod managers;
mod pod_fields;
mod strategy;

mod aggregation;
mod backend;
pub mod cluster_status;
pub mod faults;
mod flows;
mod forward;
mod streaming;

pub mod storage;

mod apiservers;
mod bootstrap;
mod configuration_file;
pub mod failovers;
mod local;
mod metrics;
mod node_loads;
mod revision_times;
mod sessions;

pub use admission::{
    is_admission_plugin, node_restriction::node::is_restricted as is_restricted_node_label,
};
use api::fields;
pub use config::Config;
pub use error::Error;
pub use kinds::core::config_map::check_config_map;
pub use metrics::set_upstream_metrics;
pub use server::Server;

#[cfg(test)]
mod tests;
