//! Shared foundation of all crates: the runtime, shutdown, named tasks, TLS, a certificate authority, an HTTP server
//! loop, atomic file replacement, error chains, telemetry.
//!
//! Free of Kubernetes and etcd. A helper belongs here only when two crates need it.

pub mod backoff;
pub mod csr;
pub mod failure_log;
pub mod file;
pub mod go_duration;
pub mod ip_family;
pub mod jwt;
pub mod metrics;
pub mod pki;
pub mod reload;
pub mod runtime;
pub mod serve;
pub mod shutdown;
pub mod simulated;
pub mod task;
pub mod telemetry;
pub mod tls;
pub mod wait;

pub use failure_log::FailureLog;
pub use ip_family::{HasFamily, IpFamily, PerFamily};
pub use shutdown::Shutdown;

use std::fmt::Write;

/// Joins an error and all its sources with `: `, for logging or printing.
pub fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(source) = next {
        write!(text, ": {source}").expect("writing to a String cannot fail");
        next = source.source();
    }
    text
}
