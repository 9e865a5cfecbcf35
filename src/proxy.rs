//! `trireme proxy`: the service proxy alone, against any API server.

pub(crate) mod flags;

use anyhow::{Context, Result, ensure};
use client::{Client, Informers};
use ipnet::IpNet;
use std::net::IpAddr;
use std::path::PathBuf;
use stdx::{PerFamily, Shutdown};

/// Run the service proxy alone: implements Services with nftables rules on this host.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Kubeconfig with the API servers and credentials.
    #[arg(long, env = "KUBECONFIG", value_name = "FILE")]
    kubeconfig: PathBuf,
    /// Name of the Node object [default: host name].
    #[arg(long)]
    hostname_override: Option<String>,
    /// IP address of the node, or one of each IP family.
    #[arg(long)]
    node_ip: PerFamily<IpAddr>,
    /// CIDR range of Pod IPs, or one of each IP family. Traffic to Services from other sources is masqueraded.
    #[arg(long, default_value = "10.244.0.0/16")]
    cluster_cidr: PerFamily<IpNet>,
    /// File that keeps the last rules, to create them again after a restart while no API server can be reached.
    #[arg(long, value_name = "FILE")]
    state_file: Option<PathBuf>,
    /// Masquerade connections that leave --cluster-cidr. Turn it off if the Pod network does that.
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set, value_name = "BOOL")]
    masquerade_egress: bool,
    #[command(flatten)]
    settings: flags::ProxyArgs,
    /// Remove all nftables rules of the proxy and exit.
    #[arg(long)]
    cleanup: bool,
}

/// Runs until SIGINT or SIGTERM.
pub(crate) async fn run(args: Args) -> Result<()> {
    if args.cleanup {
        return proxy::cleanup(proxy::TABLE).context("removing the nftables rules");
    }
    ensure!(
        args.node_ip.families().any(|family| args.cluster_cidr.get(family).is_some()),
        "--cluster-cidr {} has no range in the IP family of --node-ip {}",
        args.cluster_cidr,
        args.node_ip
    );
    let name = match args.hostname_override {
        Some(name) => name,
        None => {
            nix::unistd::gethostname().context("reading the host name")?.to_string_lossy().into()
        }
    };
    let client = Client::from_kubeconfig(&args.kubeconfig)?;
    let shutdown = Shutdown::new();
    let informers = Informers::new(client, shutdown.clone());
    let config = proxy::Config {
        state_file: args.state_file,
        pod_network: args.masquerade_egress,
        ..args.settings.apply(proxy::Config::new(&name, args.node_ip, args.cluster_cidr))
    };
    // Host ports come from the node's agent, which runs in another process.
    let host_ports = proxy::HostPorts::default();
    let running = proxy::run(config, informers, host_ports, shutdown.clone());
    until_interrupted(running, &shutdown).await.unwrap_or(Ok(())).context("service proxy stopped")
}

/// Runs a component until it ends or a signal arrives; after a signal it gets time for a graceful shutdown. `None` if
/// that timed out.
pub(crate) async fn until_interrupted<F: Future>(
    running: F,
    shutdown: &Shutdown,
) -> Option<F::Output> {
    let mut running = std::pin::pin!(running);
    tokio::select! {
        output = &mut running => return Some(output),
        () = crate::dev::interrupted() => shutdown.trigger(),
    }
    tokio::time::timeout(std::time::Duration::from_secs(5), running).await.ok()
}
