//! Starts the hosts of a dev cluster.
//!
//! At the first start, master-1 goes through `trireme init`, then the other masters and then the nodes through
//! `trireme join`, with bootstrap tokens and certificate requests.
//! Only the discovery of the authority is left out, as its file is at hand.
//! Simulated nodes are not machines: they share a process and get their certificates directly from the authority.
//!
//! Later starts issue all certificates directly, so that a cluster resumes after any pause, and start all services at
//! once. So does a first start with flags that keep machines from joining, such as one without the controllers.

use anyhow::{Context, Result};
use clap::{Args, FromArgMatches};
use client::Client;
use futures::future::try_join_all;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::layout::{Cluster, Dir, Host, MARKER, Role};
use super::processes::Processes;
use super::services::{HostProcess, UserFlags};
use crate::machine::join::{Discovered, Joined, join};
use crate::machine::join_string::create::{Masters, create};
use crate::machine::pki::{Authorities, share};
use crate::machine::ports::{Ports, url};
use crate::machine::settings::Settings;
use crate::machine::setup::{InitialCluster, Machine};
use crate::settings::{flags::Assignment, stored, table::API_ADDRESS};
use crate::terminal::Steps;
use crate::{machine, token};

/// Time to live of the bootstrap tokens, which are deleted once the hosts have joined.
const TOKEN_TTL: Duration = Duration::from_secs(3600);
/// Number of the virtual address in the hosts' subnet, just below the masters.
const API_ADDRESS_NUMBER: u8 = 10;

/// The hosts of a cluster as machines.
pub(super) struct Startup<'a> {
    dir: &'a Dir,
    cluster: &'a Cluster,
    settings: Settings,
    masters: Vec<Machine>,
    nodes: Vec<Machine>,
    flags: &'a UserFlags,
}

/// Records that the cluster of a directory has yet to be created.
pub(super) fn mark_new(dir: &Dir) -> Result<()> {
    stdx::pki::write_public(&dir.file(MARKER), b"")
        .with_context(|| format!("writing to {}", dir.path().display()))
}

/// Empties the hosts' directories of an unfinished first start, which is then repeated.
pub(super) fn discard_unfinished(dir: &Dir, cluster: &Cluster) -> Result<()> {
    if !dir.file(MARKER).exists() {
        return Ok(());
    }
    for home in cluster.hosts.iter().map(|host| dir.host(&host.name)).filter(|home| home.exists()) {
        runtime::mounts::remove_contents(&home)
            .with_context(|| format!("removing {}", home.display()))?;
    }
    Ok(())
}

/// The addresses of the hosts' subnets above those of the nodes.
fn load_balancer_pool(cluster: &Cluster) -> cloud::metal::Pool {
    let ranges = cluster.addresses(201).iter().zip(cluster.addresses(254).iter());
    let ranges: Vec<String> = ranges.map(|(first, last)| format!("{first}-{last}")).collect();
    ranges.join(",").parse().expect("ranges of private addresses")
}

impl<'a> Startup<'a> {
    pub(super) fn new(
        dir: &'a Dir,
        cluster: &'a Cluster,
        flags: &'a UserFlags,
        processes: &Arc<Processes>,
    ) -> Result<Self> {
        let machine = |host: &Host| Machine {
            name: host.name.clone(),
            address: host.addr(),
            secondary_address: cluster.addresses_of(host).secondary(),
            ports: Ports { api: host.port, client: host.client_port, peer: host.peer_port },
            tls_san: vec![cluster.gateway().to_string()],
            dir: dir.host(&host.name),
            runs_pods: host.role == Role::Node,
            node_flags: flags.cni(cluster, &dir.host(&host.name)),
            services: Box::new(HostProcess::new(dir, cluster, host, flags, processes)),
        };
        let command = Settings::augment_args(clap::Command::new("--server-flag"));
        let command = command.no_binary_name(true).args_override_self(true);
        let family = format!("--ip-family={}", cluster.ip_family);
        let matches = command.try_get_matches_from(flags.settings().chain([&family]))?;
        let mut settings = Settings::from_arg_matches(&matches)?;
        settings.cloud = cluster.cloud.clone();
        settings.cloud.load()?;
        settings.load_balancer_pool = cluster.namespaces.then(|| load_balancer_pool(cluster));
        settings.check_families(cluster.gateway())?;
        Ok(Self {
            dir,
            cluster,
            settings,
            masters: cluster.masters().map(machine).collect(),
            nodes: cluster.nodes().map(machine).collect(),
            flags,
        })
    }

    /// Adds the user's settings. Several masters on a bridge get a virtual address, unless they have had settings.
    pub(super) fn with_settings(mut self, given: &[Assignment]) -> Self {
        self.settings.changeable = given.iter().collect();
        let is_new = self.dir.file(MARKER).exists()
            || self.masters.iter().all(|one| !one.dir.join(stored::FILE).exists());
        if is_new && self.cluster.namespaces && self.masters.len() > 1 && self.flags.allow_joining()
        {
            let address = self.cluster.addresses(API_ADDRESS_NUMBER).primary();
            self.settings.changeable.0.entry(API_ADDRESS.into()).or_insert(address.to_string());
        }
        self
    }

    /// Starts all hosts and waits until they are ready; returns the time until every API server was.
    pub(super) async fn run(&self, steps: &mut Steps) -> Result<Duration> {
        let marker = self.dir.file(MARKER);
        if !marker.exists() {
            return self.start_all(steps).await;
        }
        let api = if self.flags.allow_joining() {
            self.init_and_join(steps).await?
        } else {
            self.start_all(steps).await?
        };
        // Synced, because a marker that came back after a power loss would discard the user's data.
        std::fs::remove_file(&marker)
            .and_then(|()| File::open(self.dir.path())?.sync_all())
            .with_context(|| format!("removing {}", marker.display()))?;
        Ok(api)
    }

    async fn init_and_join(&self, steps: &mut Steps) -> Result<Duration> {
        let (first, others) = self.masters.split_first().context("the cluster has no masters")?;
        let (client, masters) =
            machine::init::create_cluster(first, &self.settings, &mut Steps::quiet()).await?;
        share(&first.pki(), &self.dir.file("pki"))?;
        let authorities = self.issue_user_certificates()?;
        steps.done(format!("init: {}", first.name));
        let all = Masters {
            urls: self.masters.iter().map(Machine::api_url).collect(),
            ca_pem: masters.ca_pem.clone(),
        };
        self.join_all(others, &client, &masters, Some(&first.pki())).await?;
        steps.done(format!("{} masters, API ready on each", self.masters.len()));
        let api = steps.elapsed();
        // After the masters: a new node starts the addons' Pods, which would take the processors from them.
        if self.cluster.simulated() {
            self.start_nodes(&authorities).await?;
        } else {
            self.join_all(&self.nodes, &client, &all, None).await?;
        }
        self.nodes_done(steps);
        Ok(api)
    }

    /// Joins machines with one join string: as masters if `pki` names the authorities' directory, else as nodes.
    async fn join_all(
        &self,
        machines: &[Machine],
        client: &Client,
        masters: &Masters,
        pki: Option<&Path>,
    ) -> Result<()> {
        if machines.is_empty() {
            return Ok(());
        }
        let cluster = Discovered {
            string: create(client, masters, pki, TOKEN_TTL).await?,
            ca_pem: String::from_utf8(masters.ca_pem.clone())?,
            store_urls: self.cluster.masters().map(Host::client_url).collect(),
        };
        let joins = machines.iter().map(async |machine| {
            let (mut joined, mut steps) = (Joined::default(), Steps::quiet());
            Box::pin(join(machine, &cluster, &mut joined, &mut steps)).await
        });
        try_join_all(joins).await?;
        token::revoke(client, &cluster.string.bootstrap_token()?.id).await
    }

    async fn start_all(&self, steps: &mut Steps) -> Result<Duration> {
        let authorities = self.issue_user_certificates()?;
        let members = self.masters.iter().map(|one| (one.name.clone(), one.peer_url()));
        // Only a member without data reads this.
        let members = InitialCluster::New(members.collect());
        for master in &self.masters {
            share(&self.dir.file("pki"), &master.pki())?;
            master.issue_master_certificates(&self.settings, &[])?;
            master.start_server(&self.settings, &members)?;
        }
        let masters = async {
            try_join_all(self.masters.iter().map(Machine::until_api_ready)).await?;
            self.settings
                .changeable
                .write(&Client::from_kubeconfig(self.masters[0].kubeconfig("admin"))?)
                .await?;
            steps.done(format!("{} masters, API ready on each", self.masters.len()));
            Ok(steps.elapsed())
        };
        let (api, ()) = tokio::try_join!(masters, self.start_nodes(&authorities))?;
        self.nodes_done(steps);
        Ok(api)
    }

    /// Issues the certificates of all nodes directly, starts the nodes and waits until they are Ready.
    async fn start_nodes(&self, authorities: &Authorities) -> Result<()> {
        let servers = self.servers();
        for node in &self.nodes {
            authorities.issue_node(&node.pki(), &node.name, node.addresses())?;
            let (agent, proxy) = (node.kubeconfig("kubelet"), node.kubeconfig("proxy"));
            let user = format!("system:node:{}", node.name);
            authorities.write_kubeconfig(&agent, &user, &["system:nodes"], &servers)?;
            authorities.write_kubeconfig(&proxy, "system:kube-proxy", &[], &servers)?;
        }
        let processes = if self.cluster.simulated() { 1 } else { self.nodes.len() };
        self.nodes.iter().take(processes).try_for_each(|node| node.start_node(&self.settings))?;
        if self.flags.has_controllers() {
            let client = Client::from_kubeconfig(self.masters[0].kubeconfig("admin"))?;
            for node in &self.nodes {
                node.until_node_ready(&self.settings, &client).await?;
            }
        }
        Ok(())
    }

    fn nodes_done(&self, steps: &mut Steps) {
        if self.flags.has_controllers() {
            let state = self.nodes.first().map_or("Ready", |node| node.node_state(&self.settings));
            steps.done(format!("{} nodes {state}", self.nodes.len()));
        }
    }

    /// Writes the user's kubeconfig and client certificate for the store.
    fn issue_user_certificates(&self) -> Result<Authorities> {
        let authorities = Authorities::open(&self.dir.file("pki"))?;
        let front = ("trireme".to_owned(), url([127, 0, 0, 1], self.cluster.front));
        let servers = [vec![front], self.servers()].concat();
        authorities.write_admin_kubeconfig(&self.dir.file("kubeconfig"), &servers)?;
        authorities.issue_store_client(&self.dir.file("pki/etcd"))?;
        Ok(authorities)
    }

    /// Name and URL of every master.
    fn servers(&self) -> Vec<(String, String)> {
        self.masters.iter().map(|master| (master.name.clone(), master.api_url())).collect()
    }
}
