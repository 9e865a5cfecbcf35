//! Eviction of Pods: when the node is short of a resource ([`node_pressure`]), and when a Pod
//! exceeds its own limits of local storage ([`local_storage`]).
//!
//! A *signal* is the available amount of memory, disk space, inodes or process ids. Below a
//! *threshold* the node has a condition such as `DiskPressure`, and [`admission`] rejects Pods. A
//! hard threshold is a *shortage* at once, a soft one after its grace period:
//!
//! ```text
//! ┌▶ signals ─▶ tracker ─▶ reclaim containers and images ─▶ ranking ─▶ evict one Pod, wait ─┐
//! └─────────────────────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! Signals are polled. A Pod that takes all memory between two polls meets the limit of all Pods
//! and the kernel's OOM killer instead.

pub(crate) mod admission;
pub(crate) mod local_storage;
pub(crate) mod node_pressure;
mod ranking;
mod reclaim;
mod signals;
mod tracker;
