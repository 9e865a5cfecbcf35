//! Scheduler: binds Pods to nodes.
//!
//! Informers update one `State` (cache and queue) under one lock. A loop takes the next Pod from
//! the queue and runs its scheduling cycle. The Pod is *assumed* on the selected node, so that the
//! next cycles count it, and a separate task writes the binding. If the API server rejects the
//! binding, the Pod is removed from the node and scheduled again: several schedulers can't
//! overcommit a node.

mod actions;
mod backfill;
mod cache;
mod cluster;
mod config;
mod configuration;
mod consultation;
mod cycle;
mod diagnosis;
mod event;
mod extender;
mod following;
mod framework;
mod gang;
mod lock;
mod metrics;
mod node_info;
mod offline;
mod plugins;
mod pod_info;
mod preemption;
mod profiles;
mod queue;
mod reporter;
mod resources;
mod scoring;
mod service;
#[cfg(test)]
mod simulation;
mod sources;
mod state;
#[cfg(test)]
mod testing;
mod timing;
mod topology_counts;
mod verdict;
mod volumes;
pub mod why;
mod workloads;

pub use config::Config;
pub use configuration::{Configuration, lease_name};
pub use following::{CONFIG_MAP, Source, check_config_map};
pub use framework::{Finding, Fix};
pub use service::{Error, run, run_configured, start_informers};
// For `examples/decisions.rs`.
pub use {
    framework::Listers,
    offline::{Outcome, State},
    pod_info::PodInfo,
    volumes::Volumes,
    workloads::Workloads,
};
