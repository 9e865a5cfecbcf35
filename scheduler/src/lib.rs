//! Scheduler: binds Pods to nodes.
//!
//! Informers update one [`State`] (cache and queue) under one lock. A loop takes the next Pod from
//! the queue and runs its scheduling cycle. The Pod is *assumed* on the selected node, so that the
//! next cycles count it, and a separate task writes the binding. If the API server rejects the
//! binding, the Pod is removed from the node and scheduled again: several schedulers can't
//! overcommit a node.

mod actions;
mod cache;
mod config;
mod cycle;
mod diagnosis;
mod event;
mod framework;
mod node_info;
mod plugins;
mod pod_info;
mod preemption;
mod queue;
mod resources;
mod service;
mod state;
#[cfg(test)]
mod testing;
mod topology_counts;
mod volumes;
mod workloads;

pub use config::Config;
pub use service::{Error, run, start_informers};
// For `examples/decisions.rs`.
pub use {
    framework::Listers,
    pod_info::PodInfo,
    state::{Outcome, State},
    volumes::Volumes,
    workloads::Workloads,
};
