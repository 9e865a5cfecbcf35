//! Faults, probes, checks and the report of `trireme drill`.
//!
//! A [`Drill`] runs a [`scenario`] against a [`target`], which knows the hosts and injects the faults. Meanwhile probes
//! use the cluster through its public API alone, so that any Kubernetes or etcd can be drilled with a user's
//! [`commands`]. The result is a [`report`].

mod checks;
pub mod commands;
mod engine;
mod error;
pub mod faults;
pub mod history;
mod impact;
mod ledger;
pub mod linearizable;
mod live;
mod masters;
mod namespace;
mod observer;
mod options;
mod plan;
pub mod probe_pod;
mod probes;
pub mod registers;
pub mod report;
pub mod scenario;
pub mod target;
mod timeline;
mod traffic;

pub use engine::{Drill, OnProgress, Plan, Progress};
pub use error::Error;
pub use live::Live;
pub use options::{Api, Options};
pub use traffic::Traffic;
