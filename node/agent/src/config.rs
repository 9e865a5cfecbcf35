//! Settings of a node's agent.

use crate::Threshold;
use crate::node_shutdown::config::GracefulShutdown;
use crate::pod_logs::{self, LogConfig, PodLogs};
use crate::resource_config::ResourceConfig;
use crate::sysctls::SysctlPattern;
use k8s_openapi::api::core::v1::Taint;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use stdx::PerFamily;

/// Intervals of heartbeats, and times that follow from them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// The control plane notices the loss of a node within seconds.
    #[default]
    Fast,
    /// Upstream's defaults.
    Upstream,
}

impl Profile {
    /// Interval at which the node's Lease is renewed.
    pub fn heartbeat_interval(self) -> Duration {
        match self {
            Self::Fast => Duration::from_secs(1),
            Self::Upstream => Duration::from_secs(10),
        }
    }

    /// `leaseDurationSeconds` of the node's Lease.
    pub fn lease_seconds(self) -> i32 {
        match self {
            Self::Fast => 4,
            Self::Upstream => 40,
        }
    }

    /// Time without a renewal of the Lease after which the node has stopped Pods with
    /// self-fencing.
    pub fn self_fencing(self) -> Duration {
        match self {
            Self::Fast => Duration::from_secs(10),
            Self::Upstream => client::self_fencing::MAX_TIMEOUT,
        }
    }

    /// Interval at which pressure, images and local ephemeral storage are measured.
    pub fn observe_interval(self) -> Duration {
        Duration::from_secs(10)
    }

    /// Interval at which an unchanged node status is written again.
    pub fn report_interval(self) -> Duration {
        Duration::from_secs(300)
    }
}

/// Settings of the pod network.
#[derive(Clone, Debug)]
pub struct NetworkConfig {
    /// CIDR of the Pods of all nodes.
    pub cluster_cidr: PerFamily<ipnet::IpNet>,
    /// CIDR of cluster IPs.
    pub service_cidr: PerFamily<ipnet::IpNet>,
    /// Whether cluster IPs get the routes that the built-in service proxy needs.
    pub routes_services: bool,
    pub routing: network::Routing,
    /// CNI plugins that connect Pods in place of the built-in network.
    pub cni: Option<network::plugins::Config>,
}

/// Access of clients to the HTTPS server.
#[derive(Clone, Copy, Debug)]
pub struct ServerAccess {
    /// Whether clients without certificate and token are `system:anonymous` instead of rejected.
    pub anonymous_auth: bool,
    /// Time for which the result of a TokenReview is cached.
    pub token_cache_ttl: Duration,
    /// Time for which a SubjectAccessReview that allows a request is cached.
    pub authorized_cache_ttl: Duration,
    /// Time for which a SubjectAccessReview that denies a request is cached.
    pub unauthorized_cache_ttl: Duration,
}

impl Default for ServerAccess {
    /// Defaults of the kubelet's configuration file.
    fn default() -> Self {
        Self {
            anonymous_auth: false,
            token_cache_ttl: Duration::from_secs(120),
            authorized_cache_ttl: Duration::from_secs(300),
            unauthorized_cache_ttl: Duration::from_secs(30),
        }
    }
}

/// Settings of a node's images.
#[derive(Clone, Debug)]
pub struct ImageConfig {
    /// Directories with `HOST/hosts.toml`, as containerd reads them. The first one with a host
    /// counts.
    pub hosts_dirs: Vec<PathBuf>,
    /// Docker `config.json` files with credentials for all Pods. The first one that exists counts.
    pub credential_files: Vec<PathBuf>,
    /// Configuration of credential provider plugins.
    pub provider_config: Option<PathBuf>,
    /// Directory of credential provider plugins.
    pub provider_bin_dir: Option<PathBuf>,
    /// Kubeconfig with the node's client certificate. Without it, images are not pulled from other
    /// nodes.
    pub identity: Option<PathBuf>,
    /// Whether other nodes may resolve names and get proofs of credentials.
    pub trusts_nodes: bool,
    /// Directory of archives that are imported when they appear.
    pub archives: PathBuf,
    /// Disk usage in percent at which garbage collection of images begins.
    pub gc_high_percent: u8,
    /// Disk usage in percent at which it ends.
    pub gc_low_percent: u8,
    /// Minimum age of an unused image before its removal.
    pub gc_min_age: Duration,
}

impl ImageConfig {
    /// Default settings with all paths below one directory.
    pub fn new(dir: &Path) -> Self {
        let home = std::env::home_dir().unwrap_or_default();
        let hosts = ["/etc/containerd/certs.d", "/etc/docker/certs.d"].map(PathBuf::from);
        Self {
            hosts_dirs: std::iter::once(dir.join("certs.d")).chain(hosts).collect(),
            credential_files: vec![dir.join("config.json"), home.join(".docker/config.json")],
            provider_config: None,
            provider_bin_dir: None,
            identity: None,
            trusts_nodes: false,
            archives: dir.join("images"),
            gc_high_percent: 85,
            gc_low_percent: 80,
            gc_min_age: Duration::from_secs(120),
        }
    }
}

#[derive(Clone, Debug)]
pub struct Config {
    /// Name of the Node object.
    pub name: String,
    pub node_ip: IpAddr,
    /// Address of the other IP family, on a dual-stack node.
    pub secondary_node_ip: Option<IpAddr>,
    /// Directory of the Pods' volumes and files.
    pub data_dir: PathBuf,
    /// Directory of PersistentVolumes that the node provisions.
    pub volumes_dir: PathBuf,
    /// Directory in which CSI drivers register and mount, `/var/lib/kubelet` in their manifests.
    pub kubelet_dir: PathBuf,
    /// Whether containers that name no seccomp profile get `RuntimeDefault`.
    pub seccomp_default: bool,
    /// Directory of container logs: `<namespace>_<pod>_<uid>/<container>/<n>.log` below it.
    pub log_dir: PathBuf,
    /// Directories for log collectors. With them, `log_dir` has only links to the Pods' directories.
    pub shared_logs: Option<LogConfig>,
    pub allowed_unsafe_sysctls: Vec<SysctlPattern>,
    /// Directory in which the network namespaces of Pods are mounted.
    pub netns_dir: PathBuf,
    /// The pod network. Without one, Pods get addresses from the node's pod CIDR that nothing
    /// routes to.
    pub network: Option<NetworkConfig>,
    /// Address of the HTTPS server; `None` for no server.
    pub listen: Option<SocketAddr>,
    /// Certificate, key and client CA of the HTTPS server.
    pub tls: Option<stdx::tls::ServerTls>,
    pub server_access: ServerAccess,
    /// Notified when the API server may have a drill's order for this machine; `None` if it takes none.
    pub fault_orders: Option<std::sync::Arc<tokio::sync::Notify>>,
    /// Addresses of the cluster's DNS.
    pub cluster_dns: Vec<IpAddr>,
    pub cluster_domain: String,
    /// The node's `resolv.conf`, for Pods with `dnsPolicy: Default`.
    pub resolv_conf: PathBuf,
    pub profile: Profile,
    /// Overrides [`Profile::self_fencing`], and requests self-fencing for all Pods that must not run
    /// twice; zero disables it even for Pods that request it.
    pub self_fencing: Option<Duration>,
    /// Grace periods at a shutdown of the machine; `None` to ignore shutdowns.
    pub graceful_shutdown: Option<GracefulShutdown>,
    /// Labels of the Node besides the well-known ones.
    pub labels: BTreeMap<String, String>,
    /// Taints with which the Node is registered.
    pub taints: Vec<Taint>,
    /// Whether a cloud controller manager initializes the Node and owns its addresses.
    pub external_cloud_provider: bool,
    /// Identifier of the machine in its cloud.
    pub provider_id: Option<String>,
    /// Overrides the capacity of the machine.
    pub capacity: BTreeMap<String, Quantity>,
    pub max_pods: u32,
    /// Directory of static Pods' manifests.
    pub manifests: Option<PathBuf>,
    pub images: ImageConfig,
    /// Whether volumes and files are created on disk. With the simulated runtime they need not be,
    /// so that a machine can run thousands of Pods.
    pub create_files: bool,
    /// Free disk space below which the node has `DiskPressure`, unless `resources` has a threshold.
    pub eviction_hard: Threshold,
    pub resources: ResourceConfig,
    /// `kubeletVersion` in the Node's status.
    pub version: String,
}

impl Config {
    /// Default settings with all paths below one directory.
    pub fn new(name: &str, node_ip: IpAddr, dir: &Path) -> Self {
        Self {
            name: name.to_owned(),
            node_ip,
            secondary_node_ip: None,
            data_dir: dir.join("agent"),
            volumes_dir: dir.join("volumes"),
            kubelet_dir: dir.join("kubelet"),
            seccomp_default: false,
            log_dir: dir.join("logs"),
            shared_logs: None,
            allowed_unsafe_sysctls: Vec::new(),
            netns_dir: PathBuf::from("/run/trireme").join(name).join("netns"),
            network: None,
            listen: None,
            tls: None,
            server_access: ServerAccess::default(),
            fault_orders: None,
            cluster_dns: Vec::new(),
            cluster_domain: "cluster.local".into(),
            resolv_conf: "/etc/resolv.conf".into(),
            profile: Profile::default(),
            self_fencing: None,
            graceful_shutdown: None,
            labels: BTreeMap::new(),
            taints: Vec::new(),
            external_cloud_provider: false,
            provider_id: None,
            capacity: BTreeMap::new(),
            max_pods: 110,
            manifests: None,
            images: ImageConfig::new(dir),
            create_files: true,
            eviction_hard: Threshold::Percent(10),
            resources: ResourceConfig::default(),
            version: format!("{}+trireme", api::KUBERNETES_VERSION),
        }
    }

    /// Time without a renewal of the Lease after which the node has stopped Pods with
    /// self-fencing; `None` if it is disabled.
    pub(crate) fn self_fencing(&self) -> Option<Duration> {
        let length = self.self_fencing.unwrap_or(self.profile.self_fencing());
        (!length.is_zero()).then_some(length)
    }

    /// Whether Pods that must not run twice have self-fencing without requesting it.
    pub(crate) fn fences_by_default(&self) -> bool {
        self.self_fencing.map_or(self.profile == Profile::Fast, |length| !length.is_zero())
    }

    /// Maximum grace period of Pods with self-fencing, which ends when the Lease expires.
    pub(crate) fn stop_before_expiry(&self) -> Duration {
        self.self_fencing().unwrap_or_default() / 5
    }

    pub fn node_ips(&self) -> PerFamily<IpAddr> {
        let all = std::iter::once(self.node_ip).chain(self.secondary_node_ip);
        PerFamily::first_of(all).unwrap_or(self.node_ip.into())
    }

    pub(crate) fn cni(&self) -> Option<&network::plugins::Config> {
        self.network.as_ref()?.cni.as_ref()
    }

    pub(crate) fn network_dir(&self) -> PathBuf {
        self.data_dir.join("network")
    }

    pub(crate) fn pod_dir(&self, uid: &str) -> PathBuf {
        self.data_dir.join("pods").join(uid)
    }

    pub(crate) fn pod_logs(&self, namespace: &str, name: &str, uid: &str) -> PathBuf {
        self.logs().dir(&pod_logs::name(namespace, name, uid))
    }

    pub(crate) fn logs(&self) -> PodLogs<'_> {
        PodLogs { records: &self.log_dir, shared: self.shared_logs.as_ref() }
    }
}
