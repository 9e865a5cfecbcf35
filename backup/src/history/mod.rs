//! Earlier versions of objects, and their restoration.
//!
//! The store keeps all versions until it is compacted. They are read through the API server, under the user's own
//! permissions ([`recent`]). Older ones come from backups, which the caller opens. A restore is a [`plan`] of ordinary
//! creates and updates, so admission and validation apply to it. It deletes nothing.

pub mod apply;
mod catalog;
mod content;
pub mod plan;
pub mod recent;
#[cfg(test)]
mod tests;
mod timeline;
mod versions;
mod window;

pub use catalog::{Catalog, ServedKind};
pub use timeline::Timeline;
pub use versions::{Difference, Entry, Operation, Version, describe, differences};
pub use window::Window;
