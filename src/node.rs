//! `trireme node`: agent, Pod network and service proxy of a node in one process. With `--fleet`, all simulated nodes
//! of a dev cluster in one process.

mod announcer;
pub(crate) mod certificates;
mod cloud_provider;
mod components;
pub(crate) mod container_runtime;
mod logs;
mod network_policy;
mod oci_runtime;
pub(crate) mod pod_network;
pub(crate) mod registration;
mod resources;
mod shutdown;

use anyhow::{Context, Result, bail};
use client::{Client, Informers};
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stdx::PerFamily;
use stdx::Shutdown;
use stdx::tls::{ClientAuth, ServerTls};
use tokio::task::JoinHandle;

use self::certificates::Certificates;
use crate::store::duration;
use crate::{
    dev, image,
    machine::{
        address,
        files::{NODE_DIR, RUN_DIR},
        ports::AGENT_PORT,
    },
};

/// Default parent cgroup.
pub(crate) const CGROUP: &str = "/trireme";

/// Run a node: agent, Pod network and service proxy.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Name of the Node object [default: host name].
    #[arg(long)]
    name: Option<String>,
    /// IP address of the node, or one of each IP family with a comma [default: for each family of --cluster-cidr, the
    /// source address of the route to the API servers, else of the default route].
    #[arg(long)]
    node_ip: Option<PerFamily<IpAddr>>,
    /// HTTPS port of the agent.
    #[arg(long, default_value_t = AGENT_PORT)]
    port: u16,
    /// Directory of images, containers and volumes.
    #[arg(long, default_value = NODE_DIR, value_name = "DIR")]
    root_dir: PathBuf,
    /// Directory in which CSI drivers register and mount volumes.
    #[arg(long, default_value = "/var/lib/kubelet", value_name = "DIR")]
    kubelet_dir: PathBuf,
    /// Directory for state that does not survive a reboot.
    #[arg(long, default_value = RUN_DIR, value_name = "DIR")]
    run_dir: PathBuf,
    /// Parent cgroup of all Pods.
    #[arg(long, default_value = CGROUP)]
    cgroup_parent: String,
    /// Kubeconfig with the API servers and the node's credentials.
    #[arg(long, default_value = "/var/lib/trireme/kubelet.conf", value_name = "FILE")]
    kubeconfig: PathBuf,
    /// Kubeconfig with credentials to request missing certificates, such as a bootstrap token.
    #[arg(long, value_name = "FILE")]
    bootstrap_kubeconfig: Option<PathBuf>,
    /// Kubeconfig of the service proxy [default: proxy.conf beside --kubeconfig; without it and without
    /// --bootstrap-kubeconfig, --kubeconfig].
    #[arg(long, value_name = "FILE")]
    proxy_kubeconfig: Option<PathBuf>,
    /// Directory of the agent's serving certificate: kubelet.crt, kubelet.key and ca.crt.
    #[arg(long, default_value = "/var/lib/trireme/pki", value_name = "DIR")]
    cert_dir: PathBuf,
    #[command(flatten)]
    container_runtime: container_runtime::RuntimeFlags,
    /// IP addresses of the cluster DNS [default: the tenth address of --service-cluster-ip-range].
    #[arg(long, value_delimiter = ',')]
    cluster_dns: Vec<IpAddr>,
    /// Resolver configuration for Pods with dnsPolicy Default [default: the host's].
    #[arg(long, value_name = "FILE")]
    resolv_conf: Option<PathBuf>,
    /// DNS domain of the cluster.
    #[arg(long, default_value = "cluster.local")]
    cluster_domain: String,
    /// CIDR range of Pod IPs, or one of each IP family with a comma.
    #[arg(long, default_value = "10.244.0.0/16")]
    cluster_cidr: PerFamily<IpNet>,
    /// CIDR range of Service cluster IPs, or one of each IP family with a comma.
    #[arg(long, default_value = "10.96.0.0/16")]
    service_cluster_ip_range: PerFamily<IpNet>,
    #[command(flatten)]
    network: pod_network::NetworkArgs,
    #[command(flatten)]
    network_policy: network_policy::NetworkPolicyArgs,
    /// Failure detection timeouts: fast, or upstream for the Kubernetes defaults.
    #[arg(long, default_value = "upstream")]
    profile: String,
    /// Seconds without a successful Lease renewal after which the node stops Pods of StatefulSets and Pods with a
    /// ReadWriteOncePod claim, unless their volumes tie them to the node, so that replacements can start safely; 0
    /// never stops a Pod [default: 10 with --profile fast; else 300, and only for Pods with the annotation
    /// trireme.dev/self-fencing=true].
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(..=client::self_fencing::MAX_TIMEOUT.as_secs()))]
    self_fencing_seconds: Option<u64>,
    /// Directory of static Pod manifests [default: `manifests` in --root-dir].
    #[arg(long, value_name = "DIR")]
    pod_manifest_path: Option<PathBuf>,
    /// Maximum number of Pods on this node.
    #[arg(long, default_value_t = 110)]
    max_pods: u32,
    #[command(flatten)]
    resources: resources::ResourceArgs,
    /// Accept requests without certificate or token on the agent's port, as user system:anonymous.
    #[arg(long, default_value_t = false, action = clap::ArgAction::Set, value_name = "BOOL")]
    anonymous_auth: bool,
    /// Time for which the agent caches reviews of bearer tokens.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = duration::parse)]
    authentication_token_webhook_cache_ttl: Duration,
    /// Time for which the agent caches that a user may access its port.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration::parse)]
    authorization_webhook_cache_authorized_ttl: Duration,
    /// Time for which the agent caches that a user may not access its port.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration::parse)]
    authorization_webhook_cache_unauthorized_ttl: Duration,
    #[command(flatten)]
    images: image::NodeArgs,
    #[command(flatten)]
    logs: logs::LogArgs,
    /// Sysctls that Pods may set besides the safe ones: names, or prefixes that end in `*`.
    #[arg(long, value_delimiter = ',', value_name = "PATTERN")]
    allowed_unsafe_sysctls: Vec<agent::SysctlPattern>,
    #[command(flatten)]
    oci: oci_runtime::OciArgs,
    #[command(flatten)]
    registration: registration::RegistrationArgs,
    #[command(flatten)]
    cloud: cloud_provider::CloudArgs,
    #[command(flatten)]
    shutdown: shutdown::ShutdownArgs,
    #[command(flatten)]
    service_proxy: crate::proxy::flags::ProxyArgs,
    #[command(flatten)]
    components: components::ComponentArgs,
    /// Run all simulated nodes of the dev cluster in this directory.
    #[arg(long, hide = true, value_name = "DIR")]
    fleet: Option<PathBuf>,
}

/// Resolver configuration of the host.
const RESOLV_CONF: &str = "/etc/resolv.conf";
/// Upstream resolvers of systemd-resolved, whose stub address in [`RESOLV_CONF`] is not reachable from Pods.
const RESOLVED_CONF: &str = "/run/systemd/resolve/resolv.conf";

impl Args {
    fn name(&self) -> Result<String> {
        let host = nix::unistd::gethostname().context("reading the host name")?;
        Ok(self.name.clone().unwrap_or_else(|| host.to_string_lossy().into()))
    }

    /// The node's IP addresses; loopback on a machine without a network.
    fn addresses(&self) -> PerFamily<IpAddr> {
        let server = || {
            let known = [Some(&self.kubeconfig), self.bootstrap_kubeconfig.as_ref()];
            let mut known = known.into_iter().flatten().filter(|path| path.exists());
            let servers = client::kubeconfig::load(known.next()?).ok()?.servers;
            servers.first()?.host_str()?.trim_matches(['[', ']']).parse::<IpAddr>().ok()
        };
        let server = server();
        let routed = |family| PerFamily::from(address::preferring(family, server)?).get(family);
        // As for the kubelet, an unspecified address selects only the family.
        let given = self.node_ip.iter().flat_map(PerFamily::iter);
        let given = given.filter_map(|ip| {
            if ip.is_unspecified() { routed(stdx::HasFamily::family(ip)) } else { Some(ip) }
        });
        let all = given.chain(self.cluster_cidr.families().filter_map(routed));
        PerFamily::first_of(all).unwrap_or(Ipv4Addr::LOCALHOST.into())
    }

    fn cluster_dns(&self) -> Vec<IpAddr> {
        match self.cluster_dns.as_slice() {
            [] => vec![controllers::dns_address(self.service_cluster_ip_range.primary())],
            given => given.to_vec(),
        }
    }

    fn resolv_conf(&self) -> PathBuf {
        let is_resolved = || {
            let text = std::fs::read_to_string(RESOLV_CONF).unwrap_or_default();
            text.contains("nameserver 127.0.0.53") && Path::new(RESOLVED_CONF).exists()
        };
        let own = || if is_resolved() { RESOLVED_CONF } else { RESOLV_CONF }.into();
        self.resolv_conf.clone().unwrap_or_else(own)
    }
}

/// Runs until SIGINT, SIGTERM or a failure.
pub(crate) async fn run(args: Args) -> Result<()> {
    let name = args.name()?;
    if args.components.only_proxy {
        let own = certificate_settings(&args, &name).proxy_kubeconfig;
        return components::run_proxy(
            proxy_config(&args, &name),
            own.as_ref().unwrap_or(&args.kubeconfig),
        )
        .await;
    }
    let shutdown = Shutdown::new();
    let mut tasks = Vec::new();
    // One listener for the whole run: a signal between two would be lost.
    let mut interrupted = std::pin::pin!(dev::interrupted());
    match &args.fleet {
        Some(dir) => fleet(&args, dir, &shutdown, &mut tasks)?,
        None => {
            args.network.check(&args.container_runtime.runtime)?;
            crate::process_setup::protect_from_oom_killer();
            close_to_other_users(&args.root_dir)?;
            let runtime = runtime_config(&name, &args.root_dir, &args.run_dir, &args.cgroup_parent);
            args.container_runtime.record(&args.root_dir, runtime).await?;
            let settings = certificate_settings(&args, &name);
            let certificates = Certificates::new(settings.clone());
            tokio::select! {
                prepared = certificates.prepare() => prepared?,
                () = &mut interrupted => return Ok(()),
            }
            let keeping = certificates.keep(shutdown.clone());
            tasks.push(stdx::task::spawn("certificates", keeping));
            // Node credentials may read only objects of that node; the proxy needs all nodes and Services.
            let kubeconfig = settings.proxy_kubeconfig.as_ref().unwrap_or(&args.kubeconfig);
            let client = Client::from_kubeconfig(kubeconfig)
                .with_context(|| format!("kubeconfig {}", kubeconfig.display()))?;
            let informers = Informers::new(client, shutdown.clone());
            let real = args.container_runtime.runtime != "simulated";
            let peers = real.then(|| informers.clone());
            let ports = proxy::HostPorts::default();
            let host_ports: Option<Arc<dyn agent::HostPorts>> = match real {
                true => Some(Arc::new(Ports(ports.clone()))),
                false => None,
            };
            if real {
                args.components.start(args.network.has_service_proxy, &shutdown)?;
            }
            start_agent(&args, &name, (peers, host_ports), &shutdown, &mut tasks)?;
            if real {
                let (ip, root) = (args.addresses().primary(), &args.root_dir);
                tasks.push(announcer::spawn(&name, ip, root, &informers, &shutdown));
                tasks.push(proxy(&args, &name, (informers, ports), &shutdown));
            }
        }
    }
    crate::process_setup::notify_ready();
    tokio::select! {
        // The node stops when any of its components does.
        (first, _, _) = futures::future::select_all(tasks.iter_mut()) => {
            shutdown.trigger();
            return first.context("a component of the node panicked")?;
        }
        () = &mut interrupted => {}
    }
    shutdown.trigger();
    for task in tasks {
        let _ = task.await;
    }
    Ok(())
}

/// Creates or closes the node's root directory, which has the volumes and logs of Pods.
fn close_to_other_users(root: &Path) -> Result<()> {
    stdx::file::create_private_dir(root).with_context(|| format!("--root-dir {}", root.display()))
}

/// Paths of the node's certificates.
fn certificate_settings(args: &Args, name: &str) -> certificates::Settings {
    let beside = args.kubeconfig.with_file_name("proxy.conf");
    let beside = Some(beside).filter(|path| args.bootstrap_kubeconfig.is_some() || path.exists());
    certificates::Settings {
        name: name.to_owned(),
        ip: args.addresses(),
        cert_dir: args.cert_dir.clone(),
        kubeconfig: args.kubeconfig.clone(),
        proxy_kubeconfig: args.proxy_kubeconfig.clone().or(beside),
        bootstrap_kubeconfig: args.bootstrap_kubeconfig.clone(),
    }
}

/// Directories and cgroup of a node's container runtime.
pub(crate) fn runtime_config(name: &str, root: &Path, run: &Path, cgroup: &str) -> runtime::Config {
    let mut config = runtime::Config::new(name, root);
    config.state_dir = run.join(name);
    config.cgroup_parent = cgroup.to_owned();
    config
}

/// Starts the agent and its network policies.
fn start_agent(
    args: &Args,
    name: &str,
    (peers, ports): (Option<Informers>, Option<Arc<dyn agent::HostPorts>>),
    shutdown: &Shutdown,
    tasks: &mut Vec<JoinHandle<Result<()>>>,
) -> Result<()> {
    let client = Client::from_kubeconfig(&args.kubeconfig)
        .with_context(|| format!("kubeconfig {}", args.kubeconfig.display()))?;
    let mut runtime = runtime_config(name, &args.root_dir, &args.run_dir, &args.cgroup_parent);
    let logs = args.logs.config(&mut runtime)?;
    let runtime = args.oci.apply(&args.container_runtime.runtime, runtime)?;
    let runtime = args.container_runtime.open(runtime)?;
    let simulated = args.container_runtime.runtime == "simulated";
    let addresses = args.addresses();
    let mut config = agent::Config::new(name, addresses.primary(), &args.root_dir);
    config.secondary_node_ip = addresses.secondary();
    config.kubelet_dir.clone_from(&args.kubelet_dir);
    config.netns_dir = args.run_dir.join(name).join("netns");
    config.listen = Some(SocketAddr::new(config.node_ip, args.port));
    config.tls = Some(server_tls(&args.cert_dir));
    config.server_access = agent::ServerAccess {
        anonymous_auth: args.anonymous_auth,
        token_cache_ttl: args.authentication_token_webhook_cache_ttl,
        authorized_cache_ttl: args.authorization_webhook_cache_authorized_ttl,
        unauthorized_cache_ttl: args.authorization_webhook_cache_unauthorized_ttl,
    };
    config.cluster_dns = args.cluster_dns();
    config.resolv_conf = args.resolv_conf();
    config.cluster_domain.clone_from(&args.cluster_domain);
    config.profile = profile(&args.profile)?;
    config.self_fencing = self_fencing(args, config.profile)?;
    config.graceful_shutdown = args.shutdown.config()?;
    args.registration.apply(&mut config)?;
    args.cloud.apply(&mut config);
    config.seccomp_default = args.oci.seccomp_default;
    config.fault_orders = crate::faults::orders::of_agent(&args.kubeconfig, shutdown);
    config.max_pods = args.max_pods;
    config.resources = args.resources.config((!simulated).then(|| args.cgroup_parent.clone()))?;
    let manifests = args.pod_manifest_path.clone();
    let manifests = manifests.unwrap_or_else(|| args.root_dir.join("manifests"));
    std::fs::create_dir_all(&manifests)
        .with_context(|| format!("creating {}", manifests.display()))?;
    config.manifests = Some(manifests);
    config.create_files = !simulated;
    config.shared_logs = (!simulated).then_some(logs);
    config.allowed_unsafe_sysctls.clone_from(&args.allowed_unsafe_sysctls);
    if !simulated {
        config.images = args.images.config(&args.root_dir)?;
        config.images.identity = Some(args.kubeconfig.clone());
        config.labels.insert(controllers::METRICS_NODE_LABEL.into(), "true".into());
    }
    config.network =
        (!simulated).then(|| args.network.config(args.cluster_cidr, args.service_cluster_ip_range));
    let (root, is_built_in) = (&args.root_dir, !args.network.uses_cni());
    let policies = || args.network_policy.start(&client, root, is_built_in, shutdown, tasks);
    let policies = (!simulated).then(policies).transpose()?.flatten();
    let shutdown = shutdown.clone();
    tasks.push(stdx::task::spawn("agent", async move {
        let links = agent::Links { peers, ports, policies };
        let agent = Box::pin(agent::run(config, client, links, runtime, shutdown));
        agent.await.context("agent stopped")
    }));
    Ok(())
}

/// Passes host ports from the agent to the service proxy, which don't know each other.
struct Ports(proxy::HostPorts);

impl agent::HostPorts for Ports {
    fn set(&self, uid: &str, ports: Vec<agent::HostPort>) {
        let ports = ports.into_iter().map(|port| proxy::HostPort {
            host_ip: port.host_ip,
            protocol: port.protocol,
            host_port: port.host_port,
            pod_ip: port.pod_ip,
            container_port: port.container_port,
        });
        self.0.set(uid, ports.collect());
    }

    fn set_addresses(&self, uid: &str, addresses: &[IpAddr]) {
        self.0.set_addresses(uid, addresses);
    }

    fn complete(&self) {
        self.0.complete();
    }
}

fn proxy_config(args: &Args, name: &str) -> proxy::Config {
    args.service_proxy.apply(proxy::Config {
        service_cidr: Some(args.service_cluster_ip_range),
        state_file: Some(args.root_dir.join("proxy-rules.json")),
        services: args.network.has_service_proxy && !args.components.static_pods,
        pod_network: args.network.carries_pod_traffic(),
        ..proxy::Config::new(name, args.addresses(), args.cluster_cidr)
    })
}

/// Starts the service proxy.
fn proxy(
    args: &Args,
    name: &str,
    (informers, ports): (Informers, proxy::HostPorts),
    shutdown: &Shutdown,
) -> JoinHandle<Result<()>> {
    let config = proxy_config(args, name);
    let shutdown = shutdown.clone();
    stdx::task::spawn("proxy", async move {
        proxy::run(config, informers, ports, shutdown).await.context("service proxy stopped")
    })
}

/// TLS files of the agent's HTTPS server.
fn server_tls(folder: &Path) -> ServerTls {
    ServerTls {
        cert: folder.join("kubelet.crt"),
        key: folder.join("kubelet.key"),
        client_ca: Some(folder.join("ca.crt")),
        client_auth: ClientAuth::Optional,
        alpn: vec!["http/1.1"],
    }
}

fn profile(name: &str) -> Result<agent::Profile> {
    match name {
        "fast" => Ok(agent::Profile::Fast),
        "upstream" => Ok(agent::Profile::Upstream),
        other => bail!("--profile must be fast or upstream, not {other:?}"),
    }
}

/// Self-fencing timeout, if given. One shorter than the Lease duration would stop Pods at every brief outage.
fn self_fencing(args: &Args, profile: agent::Profile) -> Result<Option<Duration>> {
    let shortest = u64::try_from(profile.lease_seconds())?;
    match args.self_fencing_seconds {
        Some(seconds @ 1..) if seconds < shortest => {
            bail!(
                "--self-fencing-seconds must be 0 or at least {shortest} with this profile, not {seconds}"
            )
        }
        seconds => Ok(seconds.map(Duration::from_secs)),
    }
}

/// Starts an agent with the simulated runtime for every node of a dev cluster.
fn fleet(
    args: &Args,
    dir: &Path,
    shutdown: &Shutdown,
    tasks: &mut Vec<JoinHandle<Result<()>>>,
) -> Result<()> {
    let (dir, cluster) = dev::open(dir)?;
    for host in cluster.nodes() {
        let home = dir.host(&host.name);
        let client = Client::from_kubeconfig(home.join("kubelet.conf"))?;
        let root = home.join("data");
        close_to_other_users(&root)?;
        let runtime = runtime_config(&host.name, &root, &dir.run_dir(), &dir.cgroup());
        let runtime: Arc<dyn runtime::Runtime> = runtime::open("simulated", runtime)?;
        let mut config = agent::Config::new(&host.name, host.addr(), &root);
        config.listen = Some(SocketAddr::new(host.addr(), host.port));
        config.tls = Some(server_tls(&home.join("pki")));
        config.cluster_dns = args.cluster_dns();
        config.profile = profile(&args.profile)?;
        config.self_fencing = self_fencing(args, config.profile)?;
        args.registration.apply(&mut config)?;
        args.cloud.apply(&mut config);
        config.create_files = false;
        let shutdown = shutdown.clone();
        tasks.push(stdx::task::spawn("agent", async move {
            let links = agent::Links::default();
            let agent = Box::pin(agent::run(config, client, links, runtime, shutdown));
            agent.await.context("agent stopped")
        }));
    }
    Ok(())
}
