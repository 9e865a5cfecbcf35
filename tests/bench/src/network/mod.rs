//! Benchmarks of the network, measured with real packets. `BENCH_PART=name` runs one part.

mod address;
mod namespace;
mod policy;
mod services;

use anyhow::{Result, ensure};
use futures::future::LocalBoxFuture;

use self::namespace::Namespace;

type Part = fn() -> LocalBoxFuture<'static, Result<()>>;

/// Parts by name. Each runs in a new network namespace.
const PARTS: &[(&str, Part)] = &[
    ("address", || Box::pin(address::run())),
    ("policy", || Box::pin(policy::run())),
    ("services", || Box::pin(services::run())),
];

/// Runs the parts, which print their figures.
pub(crate) fn run() -> Result<()> {
    let wanted = std::env::var("BENCH_PART").unwrap_or_default();
    let names: Vec<&str> = PARTS.iter().map(|(name, _)| *name).collect();
    let is_known = wanted.is_empty() || names.contains(&wanted.as_str());
    ensure!(is_known, "no part {wanted:?}; there are {}", names.join(", "));
    ensure!(requirements::Requirement::Root.is_met(), "this benchmark needs root");
    for (name, part) in PARTS.iter().filter(|(name, _)| wanted.is_empty() || *name == wanted) {
        println!("-- {name}");
        Namespace::new()?.block_on(part)?;
    }
    Ok(())
}
