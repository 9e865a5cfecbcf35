//! `trireme join`: joins this machine to a cluster.

use anyhow::{Context, Result, anyhow, bail};
use client::{Client, Tls};
use http::Method;
use serde_json::json;
use std::time::Duration;
use std::{net::IpAddr, path::Path};
use stdx::pki::public_key_hash;
use tokio::time::Instant;

use super::init::{MachineFlags, interrupted, revert};
use super::join_string::{JoinString, Role, create::CLUSTER_INFO};
use super::ports::{CLIENT_PORT, url};
use super::service::Service;
use super::settings::Settings;
use super::setup::{InitialCluster, Machine};
use super::shared_certificates::SharedCertificates;
use super::store_members::StoreMembers;
use super::{address, installation, ip_families, retry};
use crate::terminal::{self, Output, Steps};

/// Time for the controllers to sign `cluster-info` with a new token.
const SIGNATURE_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for the controllers of a new cluster to create `cluster-info` and its Role.
const PUBLICATION_TIMEOUT: Duration = Duration::from_secs(120);
/// Interval between two checks of the signature.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Join this machine to a cluster, as a master or a node.
///
/// If joining fails or is interrupted, all changes are reverted and the command can be repeated.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Join string printed by `trireme init` or `trireme token create --print-join-command`.
    #[arg(value_name = "JOIN-STRING", required = true)]
    join_string: Vec<String>,
    /// Join as a master. Needs a join string for masters.
    #[arg(long)]
    server: bool,
    #[command(flatten)]
    machine: MachineFlags,
}

/// Joins the cluster and waits until this machine is ready.
pub(crate) async fn run(args: Args) -> Result<()> {
    let string: JoinString = args.join_string.concat().parse()?;
    string.check()?;
    if args.server && string.role == Role::Node {
        bail!("--server needs a join string for masters; this one is for nodes");
    }
    if args.machine.no_node && string.role == Role::Node {
        bail!("--no-node applies only to masters");
    }
    if !nix::unistd::geteuid().is_root() {
        bail!("`trireme join` must run as root");
    }
    let master = string.role == Role::Server;
    args.machine.preflight(master).await?;
    installation::prepare().await?;
    let mut joined = Joined::default();
    let outcome = tokio::select! {
        outcome = join_and_report(&args, string, &mut joined) => outcome,
        () = interrupted() => Err(anyhow!("interrupted")),
    };
    if let Err(error) = outcome {
        // Deleting the data of a voting member would leave a dead member in the store.
        if let Err(left) = joined.leave().await {
            terminal::note(format!("{error:#}"));
            return Err(left.context(
                "this machine is still a member of the store: run `trireme uninstall` once other masters are reachable",
            ));
        }
        revert().await;
        return Err(error);
    }
    installation::finish()
}

/// Store membership to revert if joining fails.
#[derive(Default)]
pub(crate) struct Joined {
    member: Option<(StoreMembers, u64)>,
}

impl Joined {
    async fn leave(self) -> Result<()> {
        match self.member {
            Some((mut store, id)) => store.remove(id).await,
            None => Ok(()),
        }
    }
}

/// A cluster whose certificate authority is trusted, and the credentials to join it.
pub(crate) struct Discovered {
    pub string: JoinString,
    pub ca_pem: String,
    /// URLs of its store for etcd clients.
    pub store_urls: Vec<String>,
}

/// Joins the cluster and prints the result.
async fn join_and_report(args: &Args, mut string: JoinString, joined: &mut Joined) -> Result<()> {
    let mut steps = Steps::start();
    let ca_pem = discover(&mut string).await?;
    steps.done("cluster found, certificate authority verified");
    let machine = args.machine.machine(address::source_address(addresses(&string).next()))?;
    let store_urls = addresses(&string).map(|address| url(address, CLIENT_PORT)).collect();
    let cluster = Discovered { string, ca_pem, store_urls };
    join(&machine, &cluster, joined, &mut steps).await?;
    let name = machine.name;
    match args.machine.output {
        Output::Json => {
            let role = serde_json::to_value(cluster.string.role)?;
            terminal::line(serde_json::to_string_pretty(&json!({"name": name, "role": role}))?);
        }
        Output::Text => {
            terminal::line(format!("{name} joined in {}", terminal::short(steps.elapsed())));
        }
    }
    Ok(())
}

/// Fetches the cluster's certificate authority over an unverified connection and checks it against the join string.
/// If the string has endpoints, its masters may be gone, and are replaced by the current ones.
async fn discover(string: &mut JoinString) -> Result<String> {
    let servers = string
        .servers
        .iter()
        .chain(&string.endpoints)
        .map(|url| url.parse())
        .collect::<Result<Vec<_>, _>>()?;
    let config = client::Config { servers, tls: Tls::Unverified, ..client::Config::default() };
    let client = Client::remote(config)?;
    let token = string.bootstrap_token()?;
    let start = Instant::now();
    let mut end = start + SIGNATURE_TIMEOUT;
    let info = loop {
        let info = retry::requests(|| async {
            match client.request(Method::GET, CLUSTER_INFO, None).await {
                // More likely a wrong address or a firewall than a slow master.
                Err(error @ client::Error::Unreachable(_)) if Instant::now() > end => {
                    Err(anyhow!(stdx::chain(&error)))
                }
                info => Ok(info?),
            }
        });
        let info = info.await;
        let code =
            info.as_ref().err().and_then(|error| error.downcast_ref()).map(client::Error::code);
        if matches!(code, Some(403 | 404)) && start.elapsed() < PUBLICATION_TIMEOUT {
            end = Instant::now() + SIGNATURE_TIMEOUT;
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        let info = info.with_context(|| {
            format!("requesting cluster-info from {}", string.servers.join(", "))
        })?;
        // A man in the middle could add an authority, but can't sign with the token's secret.
        let signature = info["data"][format!("jws-kubeconfig-{}", token.id)].as_str();
        let text = info["data"]["kubeconfig"].as_str().unwrap_or_default();
        if signature.is_some_and(|signature| token.has_signed(text, signature)) {
            break info;
        }
        if Instant::now() > end {
            bail!(
                "cluster-info is not signed with the token of this join string: the token was deleted, or {} belongs to another cluster",
                string.servers.join(", ")
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let kubeconfig = info["data"]["kubeconfig"].as_str().unwrap_or_default();
    let config = client::kubeconfig::read(kubeconfig, Path::new("/"));
    let config = config.context("ConfigMap kube-public/cluster-info")?;
    let ca = String::from_utf8(config.tls.ca_pem()?)?;
    // There are two while the authority is being rotated.
    let mut hashes = stdx::pki::split(&ca).into_iter().map(|one| public_key_hash(one.as_bytes()));
    if !hashes.any(|hash| hash.is_ok_and(|hash| hash == string.ca_hash)) {
        bail!(
            "the certificate authority of {} does not match the join string: the connection may be intercepted, or \
             the string is for another cluster",
            string.servers.join(", ")
        );
    }
    if !string.endpoints.is_empty() {
        string.servers = config.servers.iter().map(crate::store::listen_url::url_text).collect();
    }
    Ok(ca)
}

/// Joins a machine in the role of the join string and waits until it is ready.
pub(crate) async fn join(
    machine: &Machine,
    cluster: &Discovered,
    joined: &mut Joined,
    steps: &mut Steps,
) -> Result<()> {
    let Discovered { string, ca_pem, .. } = cluster;
    let client = Client::remote(client::Config {
        servers: string.servers.iter().map(|url| url.parse()).collect::<Result<_, _>>()?,
        tls: Tls::Pem { ca: ca_pem.clone().into_bytes(), identity: None },
        token: Some(string.token.clone()),
        ..client::Config::default()
    })?;
    let settings = retry::requests(|| Settings::read(&client)).await?;
    ip_families::check_address(machine.address, settings.service_cluster_ip_range)?;
    let (servers, token) = match string.role {
        Role::Node => (string.servers.clone(), Some(string.token.clone())),
        Role::Server => {
            settings.cloud.load().context("cloud provider of the cluster")?;
            let key = string.key.as_deref();
            let key = key.context("this join string has no encryption key for masters")?;
            let token = string.bootstrap_token()?;
            let shared =
                retry::requests(|| SharedCertificates::fetch(&client, &token, key)).await?;
            shared.write(&machine.pki())?;
            machine.issue_master_certificates(&settings, &string.servers)?;
            steps.done("certificates");
            join_store(machine, &settings, &cluster.store_urls, joined).await?;
            steps.done("voting member of the store");
            machine.until_api_ready().await?;
            steps.done(format!("master {} at {}", machine.name, machine.address));
            ([&[machine.api_url()], &string.servers[..]].concat(), None)
        }
    };
    if machine.runs_pods {
        machine.bootstrap_node(&settings, ca_pem, &servers, token).await?;
        steps.done(format!("node {} {}", machine.name, machine.node_state(&settings)));
    }
    Ok(())
}

/// Adds a master to the store as a learner, starts it, and promotes it once it has caught up.
async fn join_store(
    machine: &Machine,
    settings: &Settings,
    store_urls: &[String],
    joined: &mut Joined,
) -> Result<()> {
    let mut store = StoreMembers::connect(&machine.pki().join("etcd"), store_urls).await?;
    let (id, all) = store.add_learner(&machine.peer_url()).await?;
    let (store, _) = joined.member.insert((store, id));
    machine
        .start_server(settings, &InitialCluster::joined(&machine.name, &machine.peer_url(), all))?;
    tokio::select! {
        promoted = store.promote(id) => promoted,
        error = machine.exited(Service::Server) => Err(error),
    }
}

/// Addresses of the masters in the join string.
fn addresses(string: &JoinString) -> impl Iterator<Item = IpAddr> {
    string.servers.iter().filter_map(|url| {
        let url: url::Url = url.parse().ok()?;
        url.host_str()?.trim_matches(['[', ']']).parse().ok()
    })
}
