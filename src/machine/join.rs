//! `trireme join`: joins this machine to a cluster.

use anyhow::{Context, Result, anyhow, bail};
use api::bootstrap_token::Token;
use client::{Client, Tls};
use http::Method;
use serde_json::json;
use std::time::Duration;
use std::{net::IpAddr, path::Path};
use stdx::pki::public_key_hash;
use tokio::time::Instant;

use super::init::{MachineFlags, interrupted, revert, start_node};
use super::join_string::{JoinString, Role, create::CLUSTER_INFO};
use super::pki::Authorities;
use super::service::Service;
use super::settings::{Member, Settings, api_url, client_url, peer_url};
use super::shared_certificates::SharedCertificates;
use super::store_members::StoreMembers;
use super::{files, installation, readiness};
use crate::doctor::{self, Purpose};
use crate::terminal::{self, Output, Steps};

/// Time for the controllers to sign `cluster-info` with a new token.
const SIGNATURE_TIMEOUT: Duration = Duration::from_secs(15);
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
    if !nix::unistd::geteuid().is_root() {
        bail!("`trireme join` must run as root");
    }
    let master = string.role == Role::Server;
    doctor::preflight(Purpose { master, node: !args.machine.no_node }).await?;
    installation::prepare().await?;
    let mut joined = Joined::default();
    let outcome = tokio::select! {
        outcome = join(&args, &string, &mut joined) => outcome,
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
struct Joined {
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

async fn join(args: &Args, string: &JoinString, joined: &mut Joined) -> Result<()> {
    let mut steps = Steps::start();
    let ca = discover(string).await?;
    let servers = string.servers.iter().map(|url| url.parse()).collect::<Result<Vec<_>, _>>()?;
    let client = Client::remote(client::Config {
        servers,
        tls: Tls::Pem { ca: ca.clone().into_bytes(), identity: None },
        token: Some(string.token.clone()),
        ..client::Config::default()
    })?;
    let settings = Settings::read(&client).await?;
    steps.done("cluster found, certificate authority verified");
    match string.role {
        Role::Server => join_server(args, string, &client, &settings, joined, &mut steps).await?,
        Role::Node => join_node(args, string, &ca, &settings, &mut steps).await?,
    }
    let name = args.machine.name()?;
    match args.machine.output {
        Output::Json => {
            let role = serde_json::to_value(string.role)?;
            terminal::line(serde_json::to_string_pretty(&json!({"name": name, "role": role}))?);
        }
        Output::Text => {
            terminal::line(format!("{name} joined in {}", terminal::short(steps.elapsed())));
        }
    }
    Ok(())
}

/// Fetches the cluster's certificate authority over an unverified connection and checks it against the join string.
async fn discover(string: &JoinString) -> Result<String> {
    let servers = string.servers.iter().map(|url| url.parse()).collect::<Result<Vec<_>, _>>()?;
    let config = client::Config { servers, tls: Tls::Unverified, ..client::Config::default() };
    let client = Client::remote(config)?;
    let token: Token = string
        .token
        .parse()
        .map_err(|_| anyhow!("the join string is incomplete: copy all of it"))?;
    let end = Instant::now() + SIGNATURE_TIMEOUT;
    let info = loop {
        let info = client.request(Method::GET, CLUSTER_INFO, None).await;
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
    let ca = config.and_then(|config| config.tls.ca_pem());
    let ca = String::from_utf8(ca.context("ConfigMap kube-public/cluster-info")?)?;
    // There are two while the authority is being rotated.
    let mut hashes = stdx::pki::split(&ca).into_iter().map(|one| public_key_hash(one.as_bytes()));
    if !hashes.any(|hash| hash.is_ok_and(|hash| hash == string.ca_hash)) {
        bail!(
            "the certificate authority of {} does not match the join string: the connection may be intercepted, or \
             the string is for another cluster",
            string.servers.join(", ")
        );
    }
    Ok(ca)
}

async fn join_server(
    args: &Args,
    string: &JoinString,
    client: &Client,
    settings: &Settings,
    joined: &mut Joined,
    steps: &mut Steps,
) -> Result<()> {
    let key =
        string.key.as_deref().context("this join string has no encryption key for masters")?;
    let token: Token = string
        .token
        .parse()
        .map_err(|_| anyhow!("the join string is incomplete: copy all of it"))?;
    let pki = files::pki();
    SharedCertificates::fetch(client, &token, key).await?.write(&pki)?;
    let (name, address) = (args.machine.name()?, args.machine.address(first_address(string))?);
    let authorities = Authorities::open(&pki)?;
    authorities.issue_master(&pki, &args.machine.master_names(settings, address)?)?;
    authorities.issue_store_client(&pki.join("etcd"))?;
    steps.done("certificates");
    let others: Vec<String> = addresses(string).map(client_url).collect();
    let mut store = StoreMembers::connect(&pki.join("etcd"), &others).await?;
    let own_url = peer_url(address);
    let (member, all) = store.add_learner(&own_url).await?;
    joined.member = Some((store, member));
    let mut members = vec![Member { name: name.clone(), peer_url: own_url }];
    let known = all.into_iter().filter(|one| !one.name.is_empty());
    members.extend(known.flat_map(|one| {
        let name = one.name;
        one.peer_urls.into_iter().map(move |peer_url| Member { name: name.clone(), peer_url })
    }));
    settings.write_server(&name, address, &members, "existing")?;
    let own = ("trireme".to_owned(), api_url(address));
    let others = string.servers.iter().enumerate();
    let others = others.map(|(at, url)| (format!("trireme-{}", at + 2), url.clone()));
    let servers: Vec<_> = std::iter::once(own).chain(others).collect();
    let kubeconfig = files::kubeconfig("admin");
    authorities.write_kubeconfig(&kubeconfig, "admin", &["system:masters"], &servers)?;
    Service::Server.start()?;
    if let Some((store, id)) = &mut joined.member {
        store.promote(*id).await?;
    }
    steps.done("voting member of the store");
    let own = Client::from_kubeconfig(&kubeconfig)?;
    readiness::api(&own).await?;
    steps.done(format!("master {name} at {address}"));
    if !args.machine.no_node {
        let urls: Vec<String> = servers.into_iter().map(|(_, url)| url).collect();
        start_node(settings, &name, address, authorities.cluster_pem(), &urls, None)?;
        readiness::node(&own, &name).await?;
        steps.done(format!("node {name} Ready"));
    }
    Ok(())
}

async fn join_node(
    args: &Args,
    string: &JoinString,
    ca: &str,
    settings: &Settings,
    steps: &mut Steps,
) -> Result<()> {
    if args.machine.no_node {
        bail!("--no-node applies only to masters");
    }
    let (name, address) = (args.machine.name()?, args.machine.address(first_address(string))?);
    start_node(settings, &name, address, ca, &string.servers, Some(string.token.clone()))?;
    readiness::joined_node(&files::kubeconfig("kubelet"), &name).await?;
    steps.done(format!("node {name} Ready"));
    Ok(())
}

/// Addresses of the masters in the join string.
fn addresses(string: &JoinString) -> impl Iterator<Item = IpAddr> {
    string.servers.iter().filter_map(|url| {
        let url: url::Url = url.parse().ok()?;
        url.host_str()?.trim_matches(['[', ']']).parse().ok()
    })
}

fn first_address(string: &JoinString) -> Option<IpAddr> {
    addresses(string).next()
}
