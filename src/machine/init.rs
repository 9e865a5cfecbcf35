//! `trireme init`: creates a cluster with this machine as its first master.

use anyhow::{Context, Result, bail};
use client::Client;
use serde_json::json;
use std::{net::IpAddr, time::Duration};
use tokio::signal::unix::{SignalKind, signal};

use super::pki::{Authorities, MasterNames};
use super::service::Service;
use super::settings::{Member, Settings, api_url, peer_url};
use super::{
    address, files, installation,
    join_string::create::{Masters, create},
    readiness, uninstall,
};
use crate::doctor::{self, Purpose};
use crate::node::certificates::BOOTSTRAP_USER;
use crate::terminal::{self, Output, Steps};

/// Time to live of the printed join strings.
const JOIN_STRING_TTL: Duration = Duration::from_secs(24 * 3600);

/// Create a cluster with this machine as its first master.
///
/// The machine also runs Pods unless --no-node is given. Prints the commands that join other machines.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    trireme init                 then run the printed commands on other machines\n  \
    trireme init --no-node       a master without Pods")]
pub(crate) struct Args {
    #[command(flatten)]
    machine: MachineFlags,
    #[command(flatten)]
    settings: Settings,
}

/// Flags of `init` and `join` about this machine.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct MachineFlags {
    /// Name of this machine in the cluster [default: host name].
    #[arg(long)]
    name: Option<String>,
    /// IP address at which other machines reach this one [default: source address of the route to them].
    #[arg(long, value_name = "IP")]
    pub advertise_address: Option<IpAddr>,
    /// Additional names and IP addresses for the API server's certificate, such as those of a load balancer.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    tls_san: Vec<String>,
    /// Do not run Pods on this machine.
    #[arg(long)]
    pub no_node: bool,
    /// Output format: text or json.
    #[arg(long, short, default_value = "text")]
    pub output: Output,
}

impl MachineFlags {
    /// Name of this machine in the cluster.
    pub(super) fn name(&self) -> Result<String> {
        match &self.name {
            Some(name) => Ok(name.clone()),
            None => files::own_name(),
        }
    }

    /// Advertised address of this machine.
    pub(super) fn address(&self, other: Option<IpAddr>) -> Result<IpAddr> {
        let address = self.advertise_address.or_else(|| address::source_address(other));
        address.context("no route to other machines: set --advertise-address")
    }

    /// Names and addresses for the certificates of this master.
    pub(super) fn master_names(&self, settings: &Settings, address: IpAddr) -> Result<MasterNames> {
        let (ips, names): (Vec<&String>, Vec<&String>) =
            self.tls_san.iter().partition(|name| name.parse::<IpAddr>().is_ok());
        let ips = ips.into_iter().filter_map(|ip| ip.parse().ok());
        Ok(MasterNames {
            host: self.name()?,
            addresses: [address].into_iter().chain(ips).collect(),
            dns_names: names.into_iter().cloned().collect(),
            services: settings.service_cluster_ip_range.into(),
            domain: settings.cluster_domain.clone(),
        })
    }
}

/// Creates the cluster and waits until it is ready.
pub(crate) async fn run(args: Args) -> Result<()> {
    if !nix::unistd::geteuid().is_root() {
        bail!(
            "`trireme init` must run as root; for a test cluster without root, use `trireme dev`"
        );
    }
    doctor::preflight(Purpose { master: true, node: !args.machine.no_node }).await?;
    installation::prepare().await?;
    let created = tokio::select! {
        created = create_cluster(&args) => created,
        () = interrupted() => Err(anyhow::anyhow!("interrupted")),
    };
    if let Err(error) = created {
        revert().await;
        return Err(error);
    }
    installation::finish()
}

/// Waits for SIGINT, SIGTERM or SIGHUP.
pub(super) async fn interrupted() {
    let Ok(mut hangup) = signal(SignalKind::hangup()) else {
        return crate::dev::interrupted().await;
    };
    tokio::select! {
        _ = hangup.recv() => {}
        () = crate::dev::interrupted() => {}
    }
}

/// Reverts an unfinished `init` or `join`: stops services and removes files, except logs and data that existed
/// before.
pub(super) async fn revert() {
    if let Err(error) = uninstall::clear(&installation::kept()).await {
        terminal::note(format!("cleanup failed: {error:#}; try again with: trireme uninstall"));
    }
}

async fn create_cluster(args: &Args) -> Result<()> {
    let mut steps = Steps::start();
    let (name, address) = (args.machine.name()?, args.machine.address(None)?);
    let pki = files::pki();
    let authorities = Authorities::open(&pki)?;
    authorities.issue_master(&pki, &args.machine.master_names(&args.settings, address)?)?;
    authorities.issue_store_client(&pki.join("etcd"))?;
    let servers = [("trireme".to_owned(), api_url(address))];
    let kubeconfig = files::kubeconfig("admin");
    authorities.write_kubeconfig(&kubeconfig, "admin", &["system:masters"], &servers)?;
    steps.done("certificates");
    let first = Member { name: name.clone(), peer_url: peer_url(address) };
    args.settings.write_server(&name, address, &[first], "new")?;
    Service::Server.start()?;
    let client = Client::from_kubeconfig(&kubeconfig)?;
    readiness::api(&client).await?;
    args.settings.publish(&client).await?;
    steps.done(format!("master {name} at {address}"));
    if !args.machine.no_node {
        let ca = authorities.cluster_pem();
        start_node(&args.settings, &name, address, ca, &[api_url(address)], None)?;
        readiness::node(&client, &name).await?;
        steps.done(format!("node {name} Ready"));
    }
    let ca_pem = authorities.cluster_pem().as_bytes().to_vec();
    let masters = Masters { urls: vec![api_url(address)], ca_pem };
    let server = create(&client, &masters, Some(&pki), JOIN_STRING_TTL).await?;
    let node = create(&client, &masters, None, JOIN_STRING_TTL).await?;
    let (server, node) = (format!("trireme join {server}"), format!("trireme join {node}"));
    let kubeconfig = kubeconfig.display();
    match args.machine.output {
        Output::Json => terminal::line(serde_json::to_string_pretty(&json!({
            "name": name, "address": address, "kubeconfig": kubeconfig.to_string(),
            "join": {"server": server, "node": node},
        }))?),
        Output::Text => {
            terminal::line(format!("ready in {}: {kubeconfig}", terminal::short(steps.elapsed())));
            terminal::line(format!("  export KUBECONFIG={kubeconfig}; kubectl get nodes\n"));
            terminal::line(
                "To add a machine, run the matching command there as root within 24 hours (new ones: trireme token create --print-join-command):",
            );
            terminal::line(format!("\nas a master:\n{server}\n\nas a node:\n{node}"));
        }
    }
    Ok(())
}

/// Starts the node service. Its certificates are requested with the token, or signed locally on a master.
pub(super) fn start_node(
    settings: &Settings,
    name: &str,
    address: IpAddr,
    ca_pem: &str,
    servers: &[String],
    token: Option<String>,
) -> Result<()> {
    let bootstrap = files::kubeconfig("bootstrap-kubelet");
    let contents = client::kubeconfig::Contents {
        cluster: "trireme".to_owned(),
        servers: servers.iter().map(|url| url.parse()).collect::<Result<_, _>>()?,
        user: BOOTSTRAP_USER.to_owned(),
        ca_pem: ca_pem.to_owned(),
        identity: None,
        token,
    };
    contents.write(&bootstrap)?;
    settings.write_node(name, address, &bootstrap)?;
    Service::Node.start()
}
