//! A change of this machine's address.
//!
//! The config files name the address. If it is gone and the machine has another one in its subnet, as after a new
//! DHCP lease, the services `rewrite` the files and start anew (`service`). Any other move needs the `command`: at
//! boot, the interface of the cluster may merely come up later than another one.
//!
//! After the restart, a master updates its member's URL in the store, and a node requests a serving certificate.

pub(crate) mod command;
pub(super) mod rewrite;
pub(crate) mod service;
