//! Network policies: their meaning, and their rules on a node.

mod endpoint;
mod policy;

pub use endpoint::{Endpoint, Party, Protocol};
pub use policy::{Connection, Decision, Direction, Policy, decide};
