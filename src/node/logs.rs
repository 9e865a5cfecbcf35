//! Flags of container logs.

use anyhow::{Context, Result, ensure};
use api::quantity::Quantity;
use std::path::{PathBuf, absolute};

#[derive(Debug, clap::Args)]
pub(crate) struct LogArgs {
    /// Directory that the agent serves as /logs. Links to container logs are in its `containers`.
    #[arg(long, default_value = "/var/log", value_name = "DIR")]
    node_log_dir: PathBuf,
    /// Directory of container logs [default: `pods` in --node-log-dir].
    #[arg(long, value_name = "DIR")]
    pod_logs_dir: Option<PathBuf>,
    /// Size at which a container's log file is rotated.
    #[arg(long, default_value = "10Mi", value_name = "QUANTITY", value_parser = size)]
    container_log_max_size: u64,
    /// Maximum number of log files of a container, at least 2.
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = clap::value_parser!(u16).range(2..))]
    container_log_max_files: u16,
}

impl LogArgs {
    /// Sets the runtime's limits, and returns the agent's settings.
    pub(crate) fn config(&self, runtime: &mut runtime::Config) -> Result<agent::LogConfig> {
        let (max_bytes, max_files) =
            (self.container_log_max_size, usize::from(self.container_log_max_files));
        (runtime.log_max_bytes, runtime.log_max_files) = (max_bytes, max_files);
        let node_dir = absolute(&self.node_log_dir).context("--node-log-dir")?;
        let pods_dir = self.pod_logs_dir.clone().unwrap_or_else(|| node_dir.join("pods"));
        let pods_dir = absolute(pods_dir).context("--pod-logs-dir")?;
        Ok(agent::LogConfig { node_dir, pods_dir, max_bytes, max_files })
    }
}

fn size(text: &str) -> Result<u64> {
    let bytes = text.parse::<Quantity>().ok().context("expected a quantity such as 10Mi")?.value();
    // Docker's `10m` is a hundredth of a byte here.
    ensure!(bytes >= 1024, "the size must be at least 1Ki");
    Ok(bytes.unsigned_abs())
}
