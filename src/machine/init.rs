//! `trireme init`: creates a cluster with this machine as its first master.

use anyhow::{Context, Result, bail};
use client::Client;
use serde_json::json;
use std::{net::IpAddr, time::Duration};
use stdx::{HasFamily, PerFamily};
use tokio::signal::unix::{SignalKind, signal};

use super::join_string::create::{Masters, create};
use super::node_flags::NodeFlags;
use super::ports::Ports;
use super::service::System;
use super::settings::Settings;
use super::setup::{InitialCluster, Machine};
use super::{address, files, installation, retry};
use crate::api_address::check;
use crate::cloud_provider::CloudProvider;
use crate::doctor::{self, Purpose};
use crate::node::container_runtime::RuntimeFlags;
use crate::settings::new_cluster::SettingFlags;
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
    #[command(flatten)]
    changeable: SettingFlags,
}

impl Args {
    fn first_master(&self) -> Result<Machine> {
        let family = self.settings.service_cluster_ip_range.primary().family();
        let machine = self.machine.machine(address::preferring(family, None))?;
        self.settings.check_families(machine.address)?;
        Ok(machine)
    }
}

/// Flags of `init` and `join` about this machine.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct MachineFlags {
    /// Name of this machine in the cluster [default: host name].
    #[arg(long)]
    name: Option<String>,
    /// IP address at which other machines reach this one; for dual stack, one of each IP family with a comma
    /// [default: source address of the route to them].
    #[arg(long, value_name = "IP")]
    advertise_address: Option<PerFamily<IpAddr>>,
    /// Additional names and IP addresses for the API server's certificate, such as those of a load balancer. Those of
    /// `init` apply to all masters.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    tls_san: Vec<String>,
    /// Do not run Pods on this machine.
    #[arg(long)]
    pub no_node: bool,
    #[command(flatten)]
    node: NodeFlags,
    #[command(flatten)]
    runtime: RuntimeFlags,
    /// Output format: text or json.
    #[arg(long, short, default_value = "text")]
    pub output: Output,
}

impl MachineFlags {
    /// Checks the requirements of this machine's roles.
    pub(super) async fn preflight(&self, master: bool) -> Result<()> {
        doctor::preflight(Purpose { master, node: !self.no_node }, &self.runtime, &self.node.0)
            .await
    }

    /// This machine. Its address defaults to the detected one.
    pub(super) fn machine(&self, detected: Option<IpAddr>) -> Result<Machine> {
        let addresses = self.advertise_address.or(detected.map(PerFamily::from));
        let addresses = addresses.context("no route to other machines: set --advertise-address")?;
        if let Some(address) = addresses.iter().find(|address| !address::is_own(*address)) {
            bail!(
                "this machine doesn't have the address {address} of --advertise-address; see: ip address"
            );
        }
        Ok(Machine {
            name: self.name.clone().map_or_else(files::own_name, Ok)?,
            address: addresses.primary(),
            secondary_address: addresses.secondary(),
            ports: Ports::default(),
            tls_san: self.tls_san.clone(),
            dir: files::state(),
            runs_pods: !self.no_node,
            node_flags: self.node.0.clone().into_iter().chain(self.runtime.config_file()).collect(),
            services: Box::new(System),
        })
    }
}

/// Creates the cluster and waits until it is ready.
pub(crate) async fn run(mut args: Args) -> Result<()> {
    if !nix::unistd::geteuid().is_root() {
        bail!(
            "`trireme init` must run as root; for a test cluster without root, use `trireme dev`"
        );
    }
    args.settings.cloud = args.settings.cloud.or(CloudProvider::of_new_cluster());
    args.settings.cloud.load()?;
    args.machine.preflight(true).await?;
    let own = args.first_master()?.address;
    args.settings.changeable = args.changeable.values(&args.machine.tls_san)?;
    // On a member, the address may be in use by its cluster, and the next step has the better message.
    if let Some(address) =
        args.settings.changeable.virtual_address().filter(|_| !files::is_member())
    {
        check::ensure_free(address, &[own], args.settings.load_balancer_pool.as_ref()).await?;
    }
    installation::prepare().await?;
    let created = tokio::select! {
        created = create_and_report(&args) => created,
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
    if let Err(error) = installation::revert().await {
        terminal::note(format!("cleanup failed: {error:#}; try again with: trireme uninstall"));
    }
}

/// Makes a machine the first master of a new cluster; returns a client of its administrator, and its URL and authority
/// for join strings.
pub(crate) async fn create_cluster(
    machine: &Machine,
    settings: &Settings,
    steps: &mut Steps,
) -> Result<(Client, Masters)> {
    let Machine { name, address, .. } = machine;
    let authorities = machine.issue_master_certificates(settings, &[])?;
    steps.done("certificates");
    let members = vec![(name.clone(), machine.peer_url())];
    machine.start_server(settings, &InitialCluster::New(members))?;
    machine.until_api_ready().await?;
    let client = Client::from_kubeconfig(machine.kubeconfig("admin"))?;
    let shared = settings.with_network_of(&machine.node_flags);
    retry::requests(|| shared.publish(&client)).await?;
    steps.done(format!("master {name} at {address}"));
    let (urls, ca_pem) = (vec![machine.api_url()], authorities.cluster_pem());
    if machine.runs_pods {
        machine.bootstrap_node(settings, ca_pem, &urls, None).await?;
        steps.done(format!("node {name} {}", machine.node_state(settings)));
    }
    Ok((client, Masters { urls, ca_pem: ca_pem.as_bytes().to_vec() }))
}

/// Creates the cluster and prints how to use it and how to join it.
async fn create_and_report(args: &Args) -> Result<()> {
    let mut steps = Steps::start();
    let machine = args.first_master()?;
    let (client, masters) = create_cluster(&machine, &args.settings, &mut steps).await?;
    if let Some(address) = args.settings.changeable.virtual_address() {
        check::until_served(&machine.kubeconfig("admin"), address).await?;
        steps.done(format!("virtual address {address}"));
    }
    let pki = machine.pki();
    let server = retry::requests(|| create(&client, &masters, Some(&pki), JOIN_STRING_TTL)).await?;
    let node = retry::requests(|| create(&client, &masters, None, JOIN_STRING_TTL)).await?;
    let (server, node) = (format!("trireme join {server}"), format!("trireme join {node}"));
    let kubeconfig = machine.kubeconfig("admin");
    let kubeconfig = kubeconfig.display();
    match args.machine.output {
        Output::Json => terminal::line(serde_json::to_string_pretty(&json!({
            "name": machine.name, "address": machine.address, "kubeconfig": kubeconfig.to_string(),
            "join": {"server": server, "node": node},
        }))?),
        Output::Text => {
            terminal::line(format!("ready in {}: {kubeconfig}", terminal::short(steps.elapsed())));
            terminal::line(format!("  export KUBECONFIG={kubeconfig}; kubectl get nodes\n"));
            if let Some(endpoint) = args.settings.changeable.endpoints().next() {
                terminal::line(format!(
                    "For kubectl on other machines, with {}:\n  trireme kubeconfig\n",
                    endpoint.url()
                ));
            }
            terminal::line(
                "To add a machine, run the matching command there as root within 24 hours (new ones: trireme token create --print-join-command):",
            );
            terminal::line(format!("\nas a master:\n{server}\n\nas a node:\n{node}"));
        }
    }
    Ok(())
}
