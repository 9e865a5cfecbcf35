//! `trireme dns`: the cluster DNS server.

use anyhow::{Context, Result};
use client::Client;
use std::path::{Path, PathBuf};
use stdx::Shutdown;

/// Directory of a Pod's ServiceAccount credentials.
pub(crate) const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Run the cluster DNS server: resolves names of Services and Pods, forwards others to upstream resolvers.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Configuration file in CoreDNS' format.
    #[arg(long, default_value = "/etc/coredns/Corefile", value_name = "FILE")]
    conf: PathBuf,
    /// Port of server blocks without one.
    #[arg(long, default_value_t = 53)]
    port: u16,
    /// Kubeconfig [default: the Pod's ServiceAccount].
    #[arg(long, env = "KUBECONFIG", value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
}

/// A shutdown that SIGINT and SIGTERM trigger.
pub(crate) fn until_signal() -> Shutdown {
    let shutdown = Shutdown::new();
    let signalled = shutdown.clone();
    stdx::task::spawn("signals", async move {
        crate::dev::interrupted().await;
        signalled.trigger();
    });
    shutdown
}

/// Runs until SIGINT or SIGTERM.
pub(crate) async fn run(args: Args) -> Result<()> {
    let kubeconfig = args.kubeconfig;
    let is_replica = kubeconfig.is_none() && Path::new(SERVICE_ACCOUNT).exists();
    let run = if is_replica { dns::run_replica } else { dns::run };
    let client = Box::new(move || match &kubeconfig {
        Some(file) => Client::from_kubeconfig(file),
        None => in_cluster(),
    });
    let config = dns::Config { corefile: args.conf, port: args.port, client };
    run(config, until_signal()).await.context("DNS server stopped")
}

/// Client with the Pod's ServiceAccount.
pub(crate) fn in_cluster() -> Result<Client, client::Error> {
    Client::remote(in_cluster_config()?)
}

pub(crate) fn in_cluster_config() -> Result<client::Config, client::Error> {
    let variable = |name: &str| {
        let missing = || format!("{name} is not set: outside a Pod, set --kubeconfig");
        std::env::var(name).map_err(|_| client::Error::Config(missing()))
    };
    let port = variable("KUBERNETES_SERVICE_PORT")?;
    let port = port.parse().map_err(|_| client::Error::Config(format!("port {port:?}")))?;
    let host = variable("KUBERNETES_SERVICE_HOST")?;
    client::Config::in_cluster(&host, port, Path::new(SERVICE_ACCOUNT))
}
