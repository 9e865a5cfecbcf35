//! The cluster that a command acts on: a dev cluster, or the cluster of this master.

use anyhow::{Result, bail};
use proto::etcdserverpb::Member;
use std::path::{Path, PathBuf};
use url::{Host, Url};

use crate::dev;
use crate::dev::processes::{self, FLEET, Running};
use crate::machine::ports::{API_PORT, CLIENT_PORT};
use crate::machine::{files, store_members::StoreMembers};
use crate::store::listen_url::url_text;

/// Access to a cluster: kubeconfig, store certificates and the list of masters.
pub(crate) struct TargetCluster {
    /// Kubeconfig of the administrator.
    pub kubeconfig: PathBuf,
    /// Directory with `ca.crt`, `client.crt` and `client.key` for the store.
    pub store_pki: PathBuf,
    pub masters: Vec<Master>,
    /// Nodes of a dev cluster; `None` otherwise, where only the API knows them.
    pub nodes: Option<Vec<(String, Process)>>,
}

pub(crate) struct Master {
    pub name: String,
    pub api_url: String,
    pub client_url: String,
    /// Whether its member has no vote yet.
    pub is_learner: bool,
    /// Its process, if it runs in a dev cluster.
    pub process: Option<Process>,
}

/// Process of a host in a dev cluster.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Process {
    pub pid: Option<i32>,
    /// Whether the host is disconnected from the network.
    pub cut: bool,
}

impl Process {
    fn of(running: &[Running], name: &str) -> Self {
        let one = running.iter().find(|one| one.name == name);
        let pid = one.and_then(|one| one.pid);
        let is_alive = |pid: &i32| std::fs::exists(format!("/proc/{pid}")).unwrap_or(false);
        Self { pid: pid.filter(is_alive), cut: one.is_some_and(|one| one.cut) }
    }
}

/// Opens the dev cluster of this directory, or the cluster of this master.
pub(crate) async fn open(data_dir: Option<&Path>) -> Result<TargetCluster> {
    match data_dir {
        Some(dir) => of_dev(dir),
        None if files::kubeconfig("admin").exists() => of_this_machine().await,
        None if files::is_member() && !nix::unistd::geteuid().is_root() => {
            bail!("this command must run as root")
        }
        None => bail!(
            "this machine is not a master: run this on a master, or select a dev cluster with --data-dir"
        ),
    }
}

fn of_dev(dir: &Path) -> Result<TargetCluster> {
    let (dir, cluster) = dev::open(dir)?;
    let running = processes::read(&dir)?;
    let master = |host: &dev::layout::Host| Master {
        name: host.name.clone(),
        api_url: host.url(),
        client_url: host.client_url(),
        is_learner: false,
        process: Some(Process::of(&running, &host.name)),
    };
    let node = |host: &dev::layout::Host| {
        let process = if cluster.simulated() { FLEET } else { &host.name };
        (host.name.clone(), Process::of(&running, process))
    };
    Ok(TargetCluster {
        kubeconfig: dir.file("kubeconfig"),
        store_pki: dir.file("pki/etcd"),
        masters: cluster.masters().map(master).collect(),
        nodes: Some(cluster.nodes().map(node).collect()),
    })
}

async fn of_this_machine() -> Result<TargetCluster> {
    let kubeconfig = files::kubeconfig("admin");
    let store_pki = files::pki().join("etcd");
    let api_urls = client::kubeconfig::load(&kubeconfig)?.servers;
    let on_port = |url: &Url, port: u16| {
        let mut url = url.clone();
        let _ = url.set_port(Some(port));
        url_text(&url)
    };
    let known = api_urls.iter().map(|url| on_port(url, CLIENT_PORT)).collect::<Vec<_>>();
    let members = StoreMembers::connect(&store_pki, &known).await?.known().await?;
    let all = members.into_iter().filter_map(|member| {
        let name = name_of(&member);
        let at = Url::parse(member.peer_urls.first()?).ok()?;
        let client_url = member.client_urls.into_iter().find(|url| !is_loopback(url));
        let client_url = client_url.unwrap_or_else(|| on_port(&at, CLIENT_PORT));
        let api = api_urls.iter().find(|url| url.host() == at.host());
        let api_url = api.map_or_else(|| on_port(&at, API_PORT), url_text);
        Some(Master { name, api_url, client_url, is_learner: member.is_learner, process: None })
    });
    Ok(TargetCluster { masters: all.collect(), kubeconfig, store_pki, nodes: None })
}

/// Name of a member; the host of its peer URL if it has never started.
pub(crate) fn name_of(member: &Member) -> String {
    let host = || {
        let url = Url::parse(member.peer_urls.first()?).ok()?;
        url.host_str().map(str::to_owned)
    };
    match member.name.as_str() {
        "" => host().unwrap_or_default(),
        name => name.to_owned(),
    }
}

fn is_loopback(url: &str) -> bool {
    match Url::parse(url).ok().as_ref().and_then(Url::host) {
        Some(Host::Ipv4(ip)) => ip.is_loopback(),
        Some(Host::Ipv6(ip)) => ip.is_loopback(),
        Some(Host::Domain(name)) => name == "localhost",
        None => true,
    }
}
