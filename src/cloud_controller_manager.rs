//! `trireme cloud-controller-manager`: the cloud controllers alone, against any API server. Flag names are upstream's.

use anyhow::{Context, Result, ensure};
use clap::ArgAction;
use client::{Client, Informers, election};
use ipnet::IpNet;
use std::{num::NonZeroU8, path::PathBuf, sync::Arc, time::Duration};
use stdx::{PerFamily, Shutdown};

use crate::cloud_provider::CloudProvider;

/// Run the cloud controllers alone, against any API server.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Kubeconfig with the API servers and credentials.
    #[arg(long, env = "KUBECONFIG", value_name = "FILE")]
    kubeconfig: PathBuf,
    /// CIDR ranges of Pod IPs, one for each IP family. Routes to other destinations are never deleted.
    #[arg(long, default_value = "10.244.0.0/16")]
    cluster_cidr: PerFamily<IpNet>,
    /// Controllers to run: * for all, NAME, or -NAME, of cloud-node, cloud-node-lifecycle, route and service.
    #[arg(long, value_name = "LIST", default_value = "*", value_delimiter = ',', value_parser = controller)]
    controllers: Vec<String>,
    /// Work only while holding the Lease; without it, writes are not fenced.
    #[arg(long, value_name = "BOOL", default_value_t = true, action = ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
    leader_elect: bool,
    /// Name of the Lease in kube-system.
    #[arg(long, value_name = "NAME", default_value = cloud::LEASE)]
    leader_elect_resource_name: String,
    /// Time without a renewal after which another candidate takes the Lease.
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = period)]
    leader_elect_lease_duration: Duration,
    /// Time without a renewal after which the leader stops working.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = period)]
    leader_elect_renew_deadline: Duration,
    /// Interval between renewals of the Lease.
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = period)]
    leader_elect_retry_period: Duration,
    #[command(flatten)]
    flags: CloudFlags,
}

/// Flags that `trireme server` has too.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Cloud controllers")]
pub(crate) struct CloudFlags {
    #[command(flatten)]
    pub provider: CloudProvider,
    /// Name of the cluster in the cloud.
    #[arg(long, value_name = "NAME", default_value = "kubernetes")]
    cluster_name: String,
    /// Create routes to the nodes' Pod CIDRs in the cloud's network.
    #[arg(long, value_name = "BOOL", default_value_t = true, action = ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
    configure_cloud_routes: bool,
    /// Interval at which the cloud's routes are checked.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = period)]
    route_reconciliation_period: Duration,
    /// Interval at which the cloud is asked about the machine of a node that is not ready.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = period)]
    node_monitor_period: Duration,
    /// Interval at which the addresses of nodes are read from the cloud.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = period)]
    node_status_update_frequency: Duration,
    /// Number of nodes that are initialized concurrently.
    #[arg(long, value_name = "COUNT", default_value = "1")]
    concurrent_node_syncs: NonZeroU8,
    /// Number of machines that are checked concurrently.
    #[arg(long, value_name = "COUNT", default_value = "1")]
    concurrent_node_lifecycle_syncs: NonZeroU8,
    /// Number of load balancers that are changed concurrently.
    #[arg(long, value_name = "COUNT", default_value = "1")]
    concurrent_service_syncs: NonZeroU8,
}

fn period(text: &str) -> Result<Duration> {
    let period = crate::store::duration::parse(text)?;
    ensure!(
        !period.is_zero() && period <= Duration::from_secs(24 * 3600),
        "must be above 0 and at most 24h"
    );
    Ok(period)
}

fn controller(text: &str) -> Result<String> {
    let known = cloud::controller_names();
    let is_known = text == "*" || known.contains(&text.strip_prefix('-').unwrap_or(text));
    ensure!(is_known, "not in the list of known controllers: {}", known.join(", "));
    Ok(text.to_owned())
}

impl CloudFlags {
    /// Settings of the controllers; `None` without a built-in provider.
    pub(crate) fn config(&self, cluster_cidr: PerFamily<IpNet>) -> Result<Option<cloud::Config>> {
        Ok(self.provider.load()?.map(|(provider, cloud_config)| cloud::Config {
            provider,
            cloud_config,
            cluster_name: self.cluster_name.clone(),
            cluster_cidrs: cluster_cidr.iter().collect(),
            configure_cloud_routes: self.configure_cloud_routes,
            controllers: vec!["*".into()],
            lease: cloud::LEASE.into(),
            concurrent_node_syncs: self.concurrent_node_syncs.get().into(),
            concurrent_node_lifecycle_syncs: self.concurrent_node_lifecycle_syncs.get().into(),
            concurrent_service_syncs: self.concurrent_service_syncs.get().into(),
            node_monitor_period: self.node_monitor_period,
            node_status_update_frequency: self.node_status_update_frequency,
            route_reconciliation_period: self.route_reconciliation_period,
        }))
    }
}

/// Runs the controllers whenever this process holds the Lease, until shutdown.
pub(crate) async fn elect(
    config: cloud::Config,
    election: election::Config,
    informers: Informers,
    shutdown: Shutdown,
) {
    let config = Arc::new(config);
    election::run(election, informers.client().clone(), shutdown, move |term| {
        // A master's own client may do everything.
        let client = match term.client.is_local() {
            true => term.client.acting_as(controllers::CLOUD_USER),
            false => term.client,
        };
        cloud::run(config.clone(), client, informers.clone(), term.shutdown)
    })
    .await;
}

/// Runs until SIGINT or SIGTERM.
pub(crate) async fn run(args: Args) -> Result<()> {
    let names: Vec<_> = cloud::PROVIDERS.iter().map(|provider| provider.name).collect();
    let config = args.flags.config(args.cluster_cidr)?;
    let config =
        config.with_context(|| format!("--cloud-provider must be one of {}", names.join(", ")))?;
    let config = cloud::Config {
        controllers: args.controllers,
        lease: args.leader_elect_resource_name,
        ..config
    };
    let host = nix::unistd::gethostname().context("reading the host name")?;
    let election = election::Config {
        lease_duration: args.leader_elect_lease_duration,
        renew_deadline: args.leader_elect_renew_deadline,
        retry_period: args.leader_elect_retry_period,
        ..election::Config::new(&config.lease, &host.to_string_lossy())
    };
    ensure!(
        election.retry_period < election.renew_deadline
            && election.renew_deadline < election.lease_duration,
        "--leader-elect-renew-deadline must be above --leader-elect-retry-period and below --leader-elect-lease-duration"
    );
    let client = Client::from_kubeconfig(&args.kubeconfig)?;
    let shutdown = Shutdown::new();
    let informers = Informers::new(client.clone(), shutdown.clone());
    let running = match args.leader_elect {
        false => cloud::run(Arc::new(config), client, informers, shutdown.clone()),
        true => Box::pin(elect(config, election, informers, shutdown.clone())),
    };
    crate::proxy::until_interrupted(running, &shutdown).await;
    Ok(())
}
