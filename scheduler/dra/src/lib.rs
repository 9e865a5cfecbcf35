//! Allocation of devices to ResourceClaims: upstream's `dynamic-resource-allocation/structured`.
//!
//! Drivers publish *pools* of devices in ResourceSlices. A claim has *requests*, each with one or more *alternatives*:
//! a number of devices that match the selectors of a DeviceClass and its own.
//!
//! ```text
//! Inventory + Pod → Demand      Demand + node → Plan      Plan → writes → binding
//! ```
//!
//! The [`Inventory`] counts the devices of a [`Plan`] as taken from the choice of the node until the watch has delivered
//! the written claim. At that moment it has seen every earlier allocation too, so one that a former leader or another
//! scheduler has made of the same device is found before the Pod is bound.

mod allocation;
mod capacity;
mod demand;
mod error;
mod extended;
mod forecast;
mod inventory;
mod plan;
mod pool;
mod request;
mod search;
mod selector;
#[cfg(test)]
mod tests;
mod usage;
pub mod writes;

pub use demand::Demand;
pub use error::Error;
pub use forecast::Forecast;
pub use inventory::Inventory;
pub use plan::Plan;
