//! One address for all masters: their common names, and the virtual address that follows a healthy one.
//!
//! Each API server follows the cluster's settings (`tasks`). It puts the names into its certificates, and only then
//! joins the `announcer`'s election for the virtual address, in which a ready master outranks the others.
//!
//! The address is on no interface, so it can't outlive the process or become the source of a connection. Packet
//! `rules` lead its two ports to the master's own address. Standbys have them too, so a new holder loses no packet.

mod certificates;
pub(crate) mod check;
mod cluster_info;
mod holder;
mod readiness;
pub(crate) mod rules;
pub(crate) mod tasks;
mod virtual_address;

pub(crate) use holder::{Status, holder, status};
pub(crate) use readiness::Master;
