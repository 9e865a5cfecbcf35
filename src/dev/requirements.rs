//! Requirements of real containers: runc or an engine, network namespaces and nftables.

use anyhow::{Context, Result, bail};
use std::path::Path;

/// Checks that the program of a driver is installed.
pub(crate) fn check_program(driver: &str) -> Result<()> {
    if driver != "oci" {
        return Ok(runtime::private_engine::PrivateEngine::program(driver).map(drop)?);
    }
    let runc = std::process::Command::new("runc").arg("--version").output();
    if !runc.is_ok_and(|output| output.status.success()) {
        bail!("runc is not installed: apt-get install runc, or use --runtime simulated");
    }
    Ok(())
}

/// Checks the requirements of the Pod network; the error names the missing one.
pub(crate) async fn check() -> Result<()> {
    network::probe(Path::new("/run/trireme"))
        .await
        .context("network namespaces are not available: use --runtime simulated")?;
    proxy::probe().context("nftables is not available: use --runtime simulated")
}
