//! `trireme metrics`: the server of the resource metrics API.

use crate::dns::{SERVICE_ACCOUNT, in_cluster, until_signal};
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Serve metrics.k8s.io for kubectl top and autoscalers. Runs in the Pod of the addon metrics.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// HTTPS port.
    #[arg(long, default_value_t = 10250)]
    secure_port: u16,
    /// Directory with tls.crt and tls.key.
    #[arg(long, default_value = "/etc/metrics/tls", value_name = "DIR")]
    cert_dir: PathBuf,
    /// Directory with the entries of the ConfigMap extension-apiserver-authentication.
    #[arg(long, default_value = "/etc/metrics/authentication", value_name = "DIR")]
    authentication_dir: PathBuf,
    /// Interval at which nodes are scraped; at least 10s.
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = crate::store::duration::parse)]
    metric_resolution: Duration,
}

/// Runs until SIGINT or SIGTERM.
pub(crate) async fn run(args: Args) -> Result<()> {
    ensure!(args.metric_resolution.as_secs() >= 10, "--metric-resolution must be at least 10s");
    let is_in_pod = Path::new(SERVICE_ACCOUNT).exists();
    ensure!(is_in_pod, "{SERVICE_ACCOUNT} is missing: this command runs in a Pod; see kubectl top");
    let config = metrics::Config {
        port: args.secure_port,
        cert_dir: args.cert_dir,
        authentication_dir: args.authentication_dir,
        account_dir: SERVICE_ACCOUNT.into(),
        resolution: args.metric_resolution,
    };
    metrics::run(config, in_cluster()?, until_signal()).await.context("metrics server stopped")
}
