//! Real clusters, store members, registries and machines for tests, with fault injection and clean-up.
//!
//! A [`Cluster`] is a running `trireme dev` with its own data directory. Tests drive it through the command line and the
//! APIs, as users do.

mod cluster;
mod exit_guard;
pub mod faults;
mod kubectl;
mod load;
mod logs;
mod memory;
pub mod nemeses;
pub mod registry;
pub mod site;
mod slot;
pub mod store;
pub mod workload;

pub use cluster::{Cluster, Options, binary};
pub use drill::{history, linearizable, registers};
pub use kubectl::{Kubectl, Output};
pub use load::{Writer, Writes};
pub use memory::{MemoryLimit, anonymous, resident};
pub use slot::{Load, Slot};
pub use stdx::wait::{POLL_INTERVAL, WAIT_TIMEOUT, until, until_some};

/// Path of a file of the repository, such as `examples/web.yaml`.
pub fn repository_file(name: &str) -> std::path::PathBuf {
    // Cargo sets the variable at run time, too; the compiled-in path may be of another checkout.
    let here = std::env::var("CARGO_MANIFEST_DIR");
    let here = here.unwrap_or_else(|_| env!("CARGO_MANIFEST_DIR").to_owned());
    std::path::Path::new(&here)
        .ancestors()
        .nth(2)
        .expect("tests/harness is two levels below the root")
        .join(name)
}
