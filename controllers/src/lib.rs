//! Controllers: drive the state of the cluster towards the API objects' specs.
//!
//! A controller is a file (or folder) with a row in [`CONTROLLERS`]. Most are reconcilers: changes
//! seen by informers put keys into a work queue, and `reconcile` reads the caches, calls a pure
//! function `plan`, and writes the result. Only own writes that the caches don't contain yet are
//! remembered between calls. Controllers driven by time or by the owner graph (node lifecycle,
//! garbage collection) run a loop of their own. All writes go through the fenced client of the
//! leader's term ([`client::election`]).

mod config;
mod controller;
mod ctx;
mod error;
pub mod framework;
mod manager;
mod served;
mod watch;

mod adoption;
mod hash;
mod intstr;
mod owners;
mod parallel;
mod pause;
mod pod_resources;
mod pods;

mod addons;
mod apps;
mod autoscaling;
mod batch;
mod bootstrap;
mod certificates;
mod core;
mod gc;
pub mod manifests;
mod network;
mod node;
mod policy;
mod rbac;
mod resource;
mod scheduling;
mod storage;

#[cfg(test)]
mod testing;

pub use addons::{CLOUD_USER, addon_names, dns_address, metrics::METRICS_NODE_LABEL};
pub use apps::daemonset::placement::daemon_may_stay;
pub use certificates::{node_recovery, serving_names};
pub use config::{Autoscaling, Config, EvictionLimits, Profile, Signing};
pub use error::Error;
pub use manager::{CONTROLLERS, run, start_informers};
