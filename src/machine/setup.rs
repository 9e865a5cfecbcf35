//! A machine that is being set up: its certificates, the flags of its services, and their start.
//!
//! `init`, `join` and `dev` share these steps. They differ only in the [`ServiceManager`]: systemd on a real machine,
//! child processes in a dev cluster.

use anyhow::{Result, anyhow};
use client::Client;
use k8s_openapi::api::core::v1::Node;
use proto::etcdserverpb::Member;
use serde_json::{Value, json};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use stdx::PerFamily;

use super::files::{self, Flags};
use super::pki::{Authorities, MasterNames};
use super::ports::{Ports, url};
use super::retry::STEP_TIMEOUT;
use super::service::{Service, ServiceManager};
use super::settings::Settings;
use crate::node::certificates::{BOOTSTRAP_USER, has_serving_certificate};

/// Interval between two notes that a service is not ready yet.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between two checks of readiness.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Interval between two checks whether a service has exited.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Identity, directory and service manager of a machine.
pub(crate) struct Machine {
    /// Name in the cluster.
    pub name: String,
    /// Address at which other machines reach this one.
    pub address: IpAddr,
    /// Address of the other IP family; without it, the node of a dual-stack cluster detects one.
    pub secondary_address: Option<IpAddr>,
    pub ports: Ports,
    /// Additional names and IP addresses for the certificates of a master.
    pub tls_san: Vec<String>,
    /// Directory of the kubeconfigs, with the certificates in `pki`.
    pub dir: PathBuf,
    /// Whether a master is also a node.
    pub runs_pods: bool,
    /// Flags of `trireme node` that the user has given; they override all others.
    pub node_flags: Flags,
    pub services: Box<dyn ServiceManager>,
}

/// Store members that a master starts with, as names and peer URLs.
pub(crate) enum InitialCluster {
    /// Members of a new cluster.
    New(Vec<(String, String)>),
    /// Members of a running cluster, to which this master was added.
    Existing(Vec<(String, String)>),
}

impl InitialCluster {
    /// Cluster of a member that was just added, and so has no name in the member list.
    pub(super) fn joined(name: &str, peer_url: &str, all: Vec<Member>) -> Self {
        let mut members = vec![(name.to_owned(), peer_url.to_owned())];
        for member in all.into_iter().filter(|member| !member.name.is_empty()) {
            members.extend(member.peer_urls.into_iter().map(|url| (member.name.clone(), url)));
        }
        Self::Existing(members)
    }

    /// Values of `--initial-cluster-state` and `--initial-cluster`.
    pub(super) fn flags(&self) -> (&'static str, String) {
        let (state, members) = match self {
            Self::New(members) => ("new", members),
            Self::Existing(members) => ("existing", members),
        };
        let members: Vec<String> =
            members.iter().map(|(name, peer_url)| format!("{name}={peer_url}")).collect();
        (state, members.join(","))
    }
}

impl Machine {
    pub(crate) fn addresses(&self) -> PerFamily<IpAddr> {
        let all = [self.address].into_iter().chain(self.secondary_address);
        PerFamily::first_of(all).expect("there is a primary address")
    }

    /// Directory of certificates.
    pub(crate) fn pki(&self) -> PathBuf {
        files::pki_in(&self.dir)
    }

    /// Path of a kubeconfig: `admin`, `kubelet`, `proxy` or `bootstrap-kubelet`.
    pub(crate) fn kubeconfig(&self, name: &str) -> PathBuf {
        files::kubeconfig_in(&self.dir, name)
    }

    pub(crate) fn api_url(&self) -> String {
        url(self.address, self.ports.api)
    }

    pub(crate) fn peer_url(&self) -> String {
        url(self.address, self.ports.peer)
    }

    /// Issues the certificates of a master and its administrator's kubeconfig, in which the other masters follow this
    /// one. Authorities that are not in [`pki`](Self::pki) yet are created.
    pub(crate) fn issue_master_certificates(
        &self,
        settings: &Settings,
        other_masters: &[String],
    ) -> Result<Authorities> {
        anyhow::ensure!(
            self.runs_pods || !settings.static_pods,
            "a master of static Pods needs its node: instead of --no-node, use \
             --register-with-taints=node-role.kubernetes.io/control-plane:NoSchedule"
        );
        let (ips, dns_names): (Vec<String>, Vec<String>) =
            self.tls_san.iter().cloned().partition(|name| name.parse::<IpAddr>().is_ok());
        let ips = ips.iter().filter_map(|ip| ip.parse().ok());
        let names = MasterNames {
            host: self.name.clone(),
            addresses: self.addresses().iter().chain(ips).collect(),
            dns_names,
            services: settings.service_cluster_ip_range.primary(),
            domain: settings.cluster_domain.clone(),
        };
        let authorities = Authorities::open(&self.pki())?;
        authorities.issue_master(&self.pki(), &names)?;
        authorities.issue_store_client(&self.pki().join("etcd"))?;
        let others = other_masters.iter().zip(2..);
        let others = others.map(|(url, number)| (format!("trireme-{number}"), url.clone()));
        let own = ("trireme".to_owned(), self.api_url());
        let servers: Vec<_> = std::iter::once(own).chain(others).collect();
        authorities.write_admin_kubeconfig(&self.kubeconfig("admin"), &servers)?;
        Ok(authorities)
    }

    /// Starts `trireme server`.
    pub(crate) fn start_server(&self, settings: &Settings, store: &InitialCluster) -> Result<()> {
        let (state, members) = store.flags();
        let client_url = url(self.address, self.ports.client);
        let mut listen = vec![client_url.clone(), url(Ipv4Addr::LOCALHOST, self.ports.client)];
        listen.dedup();
        let own = json!({
            "name": self.name,
            "advertise-address": self.address,
            "secure-port": self.ports.api,
            "listen-client-urls": listen,
            "advertise-client-urls": client_url,
            "listen-peer-urls": self.peer_url(),
            "initial-cluster": members,
            "initial-cluster-state": state,
        });
        if settings.static_pods {
            let admin = client::kubeconfig::load(&self.kubeconfig("admin"))?;
            self.write_bootstrap_kubeconfig(
                &String::from_utf8(admin.tls.ca_pem()?)?,
                admin.servers,
                None,
            )?;
            self.start_node(settings)?;
        }
        self.services.start(Service::Server, merge(own, settings.server_flags()))
    }

    /// Starts `trireme node`, which requests missing certificates with the bootstrap kubeconfig, if there is one.
    pub(crate) fn start_node(&self, settings: &Settings) -> Result<()> {
        let mut own = json!({"name": self.name, "node-ip": self.addresses()});
        let bootstrap = self.kubeconfig("bootstrap-kubelet");
        if bootstrap.exists() {
            own["bootstrap-kubeconfig"] = json!(bootstrap);
        }
        if settings.cloud.initializes_nodes() {
            own["cloud-provider"] = json!("external");
        }
        if settings.static_pods {
            own["static-pods"] = json!(true);
        } else if self.pki().join("apiserver.crt").exists() {
            let memory = nix::sys::sysinfo::sysinfo().map_or(0, |info| info.ram_total());
            own["kube-reserved"] = json!(master_reservation(memory));
        }
        let mut flags = merge(own, settings.node_flags());
        flags.extend(settings.node_network());
        flags.extend(self.node_flags.clone());
        self.services.start(Service::Node, flags)
    }

    fn write_bootstrap_kubeconfig(
        &self,
        ca_pem: &str,
        servers: Vec<url::Url>,
        token: Option<String>,
    ) -> Result<()> {
        let contents = client::kubeconfig::Contents {
            cluster: "trireme".to_owned(),
            servers,
            user: BOOTSTRAP_USER.to_owned(),
            ca_pem: ca_pem.to_owned(),
            identity: None,
            token,
        };
        contents.write(&self.kubeconfig("bootstrap-kubelet"))?;
        Ok(())
    }

    /// Starts a new node and waits until it is Ready. Its certificates are requested with the token; a master, which
    /// has the authority's key, needs none.
    pub(super) async fn bootstrap_node(
        &self,
        settings: &Settings,
        ca_pem: &str,
        servers: &[String],
        token: Option<String>,
    ) -> Result<()> {
        // The node of a master of static Pods has started before it.
        if token.is_some() || !settings.static_pods {
            let servers = servers.iter().map(|url| url.parse()).collect::<Result<_, _>>()?;
            self.write_bootstrap_kubeconfig(ca_pem, servers, token)?;
            self.start_node(settings)?;
        }
        // The agent serves logs and exec only once its serving certificate is issued.
        self.until(Service::Node, async || has_serving_certificate(&self.pki())).await?;
        self.until_node_ready(settings, &Client::from_kubeconfig(self.kubeconfig("kubelet"))?).await
    }

    /// Waits until this master's API server is ready, including the bootstrap objects of a new cluster.
    pub(crate) async fn until_api_ready(&self) -> Result<()> {
        let client = client_of(&self.kubeconfig("admin"), &self.api_url())?;
        self.until(Service::Server, async || client.text("/readyz").await.is_ok()).await
    }

    fn uses_cni(&self, settings: &Settings) -> bool {
        let shared = settings.node_network();
        self.node_flags
            .get("pod-network")
            .or(shared.get("pod-network"))
            .is_some_and(|name| name == "cni")
    }

    /// State of the node after [`Self::until_node_ready`], for the user.
    pub(crate) fn node_state(&self, settings: &Settings) -> &'static str {
        if self.uses_cni(settings) {
            "registered (Ready once a CNI network is installed)"
        } else {
            "Ready"
        }
    }

    /// Waits until this machine's Node is Ready, or lacks only a CNI network, which users install afterwards.
    pub(crate) async fn until_node_ready(
        &self,
        settings: &Settings,
        client: &Client,
    ) -> Result<()> {
        self.until(Service::Node, async || {
            client.get::<Node>("", &self.name).await.is_ok_and(|node| {
                is_ready(&node) || (self.uses_cni(settings) && lacks_network(&node))
            })
        })
        .await
    }

    /// Waits until a service exits, which it should not; returns the error to report.
    pub(super) async fn exited(&self, service: Service) -> anyhow::Error {
        while !self.services.has_failed(service) {
            tokio::time::sleep(EXIT_POLL_INTERVAL).await;
        }
        anyhow!(self.services.failure(service))
    }

    /// Waits for a condition; fails if the service exits first.
    async fn until(&self, service: Service, mut holds: impl AsyncFnMut() -> bool) -> Result<()> {
        let ready = async {
            let mut last_note = std::time::Instant::now();
            while !holds().await {
                if last_note.elapsed() >= PROGRESS_INTERVAL {
                    last_note = std::time::Instant::now();
                    crate::terminal::note(format!(
                        "  still waiting: {}",
                        self.services.failure(service)
                    ));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            ready = tokio::time::timeout(STEP_TIMEOUT, ready) => {
                ready.map_err(|_| anyhow!(self.services.failure(service)))
            }
            error = self.exited(service) => Err(error),
        }
    }
}

/// Client of one API server, with the credentials of a kubeconfig.
pub(super) fn client_of(kubeconfig: &Path, url: &str) -> Result<Client> {
    let mut config = client::kubeconfig::load(kubeconfig)?;
    config.servers = vec![url.parse()?];
    Ok(Client::remote(config)?)
}

/// Flags of two JSON objects.
fn merge(first: Value, second: Value) -> Flags {
    let fields = [first, second].into_iter().filter_map(|value| match value {
        Value::Object(fields) => Some(fields),
        _ => None,
    });
    fields.flatten().collect()
}

/// Whether the node reports CRI's condition `NetworkReady` as false, for which the API has only a message.
fn lacks_network(node: &Node) -> bool {
    let conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions
        .filter_map(|one| one.message.as_ref())
        .any(|message| message.contains("NetworkReady=false"))
}

/// Whether the node's condition Ready is True.
pub(crate) fn is_ready(node: &Node) -> bool {
    let conditions = node.status.as_ref().and_then(|status| status.conditions.as_ref());
    conditions
        .into_iter()
        .flatten()
        .any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// `--kube-reserved` of a node beside a master. Larger machines tend to have larger clusters.
fn master_reservation(memory_bytes: u64) -> String {
    format!("cpu=100m,memory={}Mi,pid=1000", ((memory_bytes >> 20) / 8).clamp(192, 2048))
}
