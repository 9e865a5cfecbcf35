//! The cluster's DNS server. It serves Services and pods according to the Kubernetes DNS
//! specification 1.1, forwards other names to upstream resolvers, and is configured by a Corefile
//! like CoreDNS.
//!
//! A query is received by [`listen`], passes the plugins of its zone ([`zone`]) and is answered
//! from memory if possible: [`kubernetes`] watches the API server, and keeps the last known records
//! while no API server is available.

mod corefile;
mod error;
mod fallback;
mod kubernetes;
mod listen;
mod message;
mod metrics;
mod names;
mod plugins;
mod server;
mod server_config;
mod sockets;
mod upstreams;
mod web;
mod zone;
mod zone_file;

pub use corefile::CorefileError;
pub use error::Error;

use client::Client;
use futures::future::BoxFuture;
use std::path::PathBuf;
use stdx::Shutdown;

pub struct Config {
    /// Path of the Corefile.
    pub corefile: PathBuf,
    /// Port of zones without one.
    pub port: u16,
    /// Creates a client for the API server, if the Corefile uses the `kubernetes` plugin.
    pub client: Box<dyn Fn() -> Result<Client, client::Error> + Send + Sync>,
}

/// Runs the server until the shutdown, plus the `lameduck` duration of the `health` plugin.
pub fn run(config: Config, shutdown: Shutdown) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(server::run(config, false, shutdown))
}

/// As [`run`], for a replica of the cluster's DNS: it starts even with an invalid Corefile, and
/// becomes ready with a fallback configuration if no other replica is ready.
pub fn run_replica(config: Config, shutdown: Shutdown) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(server::run(config, true, shutdown))
}
