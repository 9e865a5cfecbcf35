//! Faults of Trireme's own clusters.
//!
//! The drill never acts on a host itself, so its death leaves nothing behind. An *executor* starts and ends a fault:
//!
//! | target | executor | path of a request |
//! |---|---|---|
//! | [`dev`] | `trireme dev`, the parent of all hosts | a socket in the data directory |
//! | [`installed`] | `trireme fault`, a process on each affected machine | the API server and its [`record`] |
//!
//! Both paths check the quorum again, whatever the drill has checked.

mod cut;
pub mod dev;
pub mod installed;
mod process;
pub mod record;

pub use cut::{Cut, Exemption};
pub use process::Process;
