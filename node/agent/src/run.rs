//! Starts the components of an agent: the local ones, which need no master, and the others once the
//! node is registered. Until the API server has listed the node's Pods, only static ones are touched.

use crate::config::Config;
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use crate::events::Events;
use crate::images::credential_provider::CredentialProviders;
use crate::images::puller::{ImagePuller, RunningPulls};
use crate::images::{archive_import, garbage_collection};
use crate::ip_allocator::IpAllocator;
use crate::node::lease::NodeLease;
use crate::node::resources::NodeResources;
use crate::node::status_report::StatusReporter;
use crate::node::{allocatable, cgroups, machine, object, registration, routes, runtime_health};
use crate::node_shutdown::state::NodeShutdown;
use crate::pod::admission::NodeCapacity;
use crate::pod::host_port::HostPorts;
use crate::pod::manager::PodManager;
use crate::pod::network_policy::NetworkPolicies;
use crate::pod::workers::PodWorkers;
use crate::pod::{lease_expiry, single_instance};
use crate::server::Server;
use crate::server::access::Access;
use crate::static_pods::StaticPods;
use crate::stats::{NodeUsage, NodeView};
use crate::threshold::Signal;
use crate::volume::csi;
use crate::volume::csi::drivers::{self, Drivers};
use crate::volume::local_provisioner::LocalProvisioner;
use crate::volume::watched_objects::WatchedObjects;
use crate::{eviction, orphaned_pods};
use client::events::Recorder;
use client::{Client, Informer, Informers, Selection};
use futures::future::BoxFuture;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Node, NodeCondition, Pod};
use network::Network;
use runtime::Runtime;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use stdx::PerFamily;
use stdx::Shutdown;
use tokio::net::TcpListener;

/// Source component of events.
const COMPONENT: &str = "kubelet";
/// Time after which the local components start although the node is not registered.
const REGISTRATION_WAIT: Duration = Duration::from_secs(1);
/// Time after which a starting agent reports that its engine is absent.
const ENGINE_WAIT: Duration = Duration::from_secs(3);

/// Other components of the same process that the agent works with.
#[derive(Clone, Default)]
pub struct Links {
    /// Informers that can read all nodes, which the node's own identity cannot. Without them, the
    /// agent sets no routes to the Pods of other nodes.
    pub peers: Option<Informers>,
    /// Forwards host ports. Without it, `hostPort` has no effect.
    pub ports: Option<Arc<dyn HostPorts>>,
    /// Without it, network policies have no effect.
    pub policies: Option<Arc<dyn NetworkPolicies>>,
}

/// Runs a node's agent until `shutdown`. Pods keep running after that.
pub fn run(
    config: Config,
    client: Client,
    links: Links,
    runtime: Arc<dyn Runtime>,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let components = Box::pin(run_components(config, client, links, runtime, shutdown.clone()));
        match shutdown.guard(components).await {
            Some(result) if !shutdown.is_triggered() => result,
            _ => Ok(()),
        }
    })
}

async fn run_components(
    mut config: Config,
    client: Client,
    links: Links,
    runtime: Arc<dyn Runtime>,
    shutdown: Shutdown,
) -> Result<()> {
    config.resources.eviction.set_default(Signal::NodeFs, config.eviction_hard.into());
    allocatable::validate(&config.resources, &machine::resources(&config.data_dir))
        .map_err(Error::Config)?;
    let server = bind_server(&config).await?;
    let started_at = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    // Other users of the machine must not read the data of Pods.
    for dir in [&config.data_dir, &config.log_dir] {
        stdx::file::create_private_dir(dir).map_err(Error::io("create", dir))?;
    }
    let config = with_supported_self_fencing(config, &*runtime)?;
    let version = Box::pin(wait_for_runtime(&config, &client, &runtime, &shutdown)).await?;
    let start = |pod_cidr: Option<PerFamily<IpNet>>| {
        let (config, client, links) = (config.clone(), client.clone(), links.clone());
        let (runtime, shutdown) = ((runtime.clone(), version.clone()), shutdown.child());
        Box::pin(async move {
            let peers = links.peers.clone();
            let ctx = context(config, client, links, runtime, pod_cidr, &shutdown).await?;
            Local::start(ctx, peers).await
        })
    };
    let mut registration = Box::pin(registration::register(&config, &client, &version, &shutdown));
    let early =
        tokio::time::timeout(REGISTRATION_WAIT, &mut registration).await.ok().transpose()?;
    let (mut local, mut running) =
        start(early.or_else(|| registration::last_pod_cidr(&config))).await?;
    let pod_cidr = match early {
        Some(pod_cidr) => pod_cidr,
        None => tokio::select! {
            pod_cidr = registration => pod_cidr?,
            () = &mut running => return Ok(()),
        },
    };
    registration::save_pod_cidr(&config, pod_cidr);
    if local.ctx.pod_cidr != Some(pod_cidr) {
        // Like a restart of the agent: the new workers take over the static Pods.
        local.ctx.shutdown.trigger();
        drop(running);
        (local, running) = start(Some(pod_cidr)).await?;
    }
    tokio::join!(running, Box::pin(run_registered(&local, server, pod_cidr, started_at)));
    Ok(())
}

/// Disables self-fencing on a runtime that could not keep the promise.
fn with_supported_self_fencing(config: Config, runtime: &dyn Runtime) -> Result<Config> {
    if runtime.features().self_fencing {
        return Ok(config);
    }
    if config.self_fencing.is_some_and(|timeout| !timeout.is_zero()) {
        let reason = "this container runtime has no self-fencing; remove --self-fencing-seconds";
        return Err(Error::Config(reason.into()));
    }
    Ok(Config { self_fencing: Some(Duration::ZERO), ..config })
}

/// Returns the version of the runtime. While its engine is absent, the node reports that and touches no Pod.
async fn wait_for_runtime(
    config: &Config,
    client: &Client,
    runtime: &Arc<dyn Runtime>,
    shutdown: &Shutdown,
) -> Result<runtime::Version> {
    match runtime.version().await {
        Err(runtime::Error::Unavailable { .. }) => {}
        version => return Ok(version?),
    }
    let unknown = runtime::Version { name: "unknown".into(), version: "unknown".into() };
    let lease = NodeLease::new(&**runtime);
    let report = async {
        // The engine may be starting together with the agent.
        tokio::time::sleep(ENGINE_WAIT).await;
        registration::register(config, client, &unknown, shutdown).await?;
        tokio::join!(
            lease.run(config, client, &**runtime),
            runtime_health::report(config, client, &**runtime)
        );
        Result::<()>::Ok(())
    };
    tokio::select! {
        version = runtime_health::version(&**runtime) => Ok(version?),
        Err(error) = report => Err(error),
    }
}

/// The components that need no master.
#[derive(Clone)]
struct Local {
    ctx: Arc<Ctx>,
    workers: Arc<PodWorkers>,
    static_pods: Arc<StaticPods>,
}

impl Local {
    /// Creates the components, and the future that runs them.
    async fn start(
        ctx: Arc<Ctx>,
        peers: Option<Informers>,
    ) -> Result<(Self, BoxFuture<'static, ()>)> {
        if let Some(network) = &ctx.network {
            let built_in = ctx.config.cni().is_none().then(|| network.cni_configuration());
            ctx.runtime.set_network(built_in.unwrap_or_default());
        }
        let capacity =
            NodeCapacity { max_pods: ctx.config.max_pods, allocatable: ctx.allocatable.clone() };
        let manager = PodManager::new(capacity, orphaned_pods::list(&*ctx.runtime).await?);
        eviction::node_pressure::observe_once(&ctx);
        let workers = PodWorkers::new(ctx.clone(), manager);
        let static_pods = Arc::new(StaticPods::new(ctx.clone(), workers.clone()));
        let local = Self { ctx, workers, static_pods };
        let Self { ctx, workers, static_pods } = local.clone();
        let running = async move {
            tokio::join!(
                workers.watch_runtime(),
                crate::device_plugins::run(&ctx.config, &ctx.devices, workers.manager.clone()),
                cgroups::run(&ctx, &workers.manager),
                static_pods.run(),
                Box::pin(crate::node_shutdown::run(&ctx, &workers.manager)),
                lease_expiry::run_hooks(&ctx, &workers.manager),
                follow_routes(&ctx, peers.as_ref()),
                import_images(&ctx),
            );
        };
        Ok((local, Box::pin(running)))
    }
}

/// Runs the components that need a registered node.
async fn run_registered(
    local: &Local,
    server: BoundServer,
    pod_cidr: PerFamily<IpNet>,
    started_at: Duration,
) {
    let Local { ctx, workers, .. } = local;
    let node = ctx.client.find::<Node>("", &ctx.config.name).await.ok().flatten();
    let reporter = StatusReporter {
        capacity: object::capacity(&ctx.config, machine::resources(&ctx.config.data_dir)),
        system_info: machine::system_info(&ctx.config.version, &ctx.runtime_version),
        pod_cidr,
        // Transition times continue after a restart.
        conditions: node.map(conditions).unwrap_or_default(),
        ctx: ctx.clone(),
    };
    let node_view = NodeView {
        name: ctx.config.name.clone(),
        system_info: reporter.system_info.clone(),
        data_dir: ctx.config.data_dir.clone(),
        started_at: started_at.as_secs_f64(),
    };
    let informers = Informers::new(ctx.client.clone(), ctx.shutdown.child());
    let fields = format!("spec.nodeName={}", ctx.config.name);
    let pods = informers.selected::<Pod>(Selection { fields, ..Selection::default() });
    let fields = format!("metadata.name={}", ctx.config.name);
    let own_node = informers.selected(Selection { fields, ..Selection::default() });
    workers.manager.node.get_or_init(|| Informer::<Node>::clone(&own_node));
    tokio::join!(
        ctx.lease.run(&ctx.config, &ctx.client, &*ctx.runtime),
        reporter.run(&own_node),
        run_pods(local, &pods),
        serve(server, node_view, ctx, workers),
        collect_images(ctx),
        register_drivers(ctx, &workers.manager),
    );
}

async fn context(
    config: Config,
    client: Client,
    links: Links,
    (runtime, runtime_version): (Arc<dyn Runtime>, runtime::Version),
    pod_cidr: Option<PerFamily<IpNet>>,
    shutdown: &Shutdown,
) -> Result<Arc<Ctx>> {
    let capacity = object::capacity(&config, machine::resources(&config.data_dir));
    let events = Events::new(Recorder::new(client.clone(), COMPONENT, &config.name));
    let objects = Arc::new(WatchedObjects::new(client.clone(), shutdown.child()));
    let images = ImagePuller {
        config: config.images.clone(),
        node_name: config.name.clone(),
        client: client.clone(),
        runtime: runtime.clone(),
        nodes: links.peers.as_ref().map(Informers::of),
        objects: objects.clone(),
        events: events.clone(),
        providers: CredentialProviders::load(&config.images)?,
        running: RunningPulls::default(),
    };
    let informers = Informers::new(client.clone(), shutdown.child());
    Ok(Arc::new(Ctx {
        network: open_network(&config, pod_cidr).await?,
        runtime_version,
        ip_allocator: IpAllocator::default(),
        cni: network::plugins::Plugins::new(&config.network_dir(), config.cni().cloned()),
        pod_cidr,
        services: informers.of(),
        images: Arc::new(images),
        lease: NodeLease::new(&*runtime),
        node_shutdown: NodeShutdown::default(),
        usage: Arc::new(NodeUsage::new(runtime.clone())),
        allocatable: object::allocatable(&config, &capacity),
        min_oom_score_adj: machine::min_oom_score_adj(),
        resources: NodeResources::new(&config, &runtime),
        host_ports: links.ports,
        policies: links.policies,
        csi: Drivers::default(),
        devices: crate::device_plugins::open(&config, shutdown),
        shutdown: shutdown.clone(),
        events,
        objects,
        config,
        client,
        runtime,
    }))
}

fn conditions(node: Node) -> Vec<NodeCondition> {
    node.status.and_then(|status| status.conditions).unwrap_or_default()
}

type BoundServer = Vec<(TcpListener, Arc<rustls::ServerConfig>)>;

/// Binds the port of the node's server, so that the agent fails at once if it is in use.
async fn bind_server(config: &Config) -> Result<BoundServer> {
    let (Some(address), Some(tls)) = (config.listen, &config.tls) else { return Ok(Vec::new()) };
    let tls = tls.load().map_err(|error| Error::Config(stdx::chain(&error)))?;
    let secondary = config.secondary_node_ip.filter(|_| address.ip() == config.node_ip);
    let mut bound = Vec::new();
    for address in
        std::iter::once(address).chain(secondary.map(|ip| SocketAddr::new(ip, address.port())))
    {
        let listener = TcpListener::bind(address).await.map_err(|source| Error::Io {
            doing: format!("listen on {address} for the node's server"),
            source,
        })?;
        bound.push((listener, tls.clone()));
    }
    Ok(bound)
}

async fn serve(bound: BoundServer, node: NodeView, ctx: &Arc<Ctx>, workers: &Arc<PodWorkers>) {
    if bound.is_empty() {
        return;
    }
    let flows = crate::pod::flow_owners::collector(ctx, &workers.manager);
    let server = Server {
        flows: flows.as_ref().map(Arc::downgrade).unwrap_or_default(),
        config: Arc::new(ctx.config.clone()),
        pods: workers.clone(),
        access: Arc::new(Access::new(ctx.client.clone(), &node.name, ctx.config.server_access)),
        node: Arc::new(node),
        usage: ctx.usage.clone(),
        runtime: ctx.runtime.clone(),
        provisioner: LocalProvisioner::new(&ctx.config.volumes_dir, ctx.config.create_files),
    };
    let serve = |one| crate::server::serve(one, server.clone(), ctx.shutdown.clone());
    futures::future::join_all(bound.into_iter().map(serve)).await;
}

async fn open_network(
    config: &Config,
    pod_cidr: Option<PerFamily<IpNet>>,
) -> Result<Option<Network>> {
    let (Some(settings), Some(pod_cidr)) = (&config.network, pod_cidr) else { return Ok(None) };
    let network = Network::new(network::Config {
        node_name: config.name.clone(),
        node_ip: config.node_ips(),
        pod_cidr,
        cluster_cidr: settings.cluster_cidr,
        service_cidr: settings.routes_services.then_some(settings.service_cidr),
        routing: settings.routing,
        uses_plugins: settings.cni.is_some(),
        state_dir: config.network_dir(),
        mtu: None,
    });
    Ok(Some(network.await?))
}

/// Starts workers for all Pods, removes what an earlier agent has left of others, then follows
/// mirror Pods and local ephemeral storage.
async fn run_pods(Local { ctx, workers, static_pods }: &Local, pods: &Informer<Pod>) {
    // The sandboxes of a Pod that is not listed yet would look orphaned.
    tokio::join!(pods.synced(), static_pods.loaded());
    workers.follow(pods);
    if let Some(ports) = &ctx.host_ports {
        ports.complete();
    }
    let manager = &workers.manager;
    if let Some(policies) = &ctx.policies {
        policies.complete(&manager.unclaimed_uids() | &manager.uids());
    }
    let after_orphans = async {
        orphaned_pods::remove(ctx.clone(), manager, |uid| static_pods.may_have(uid)).await;
        tracing::info!(node = ctx.config.name, pods = pods.len(), "agent started");
        tokio::join!(
            eviction::local_storage::run(ctx, manager),
            csi::unmount_orphans(ctx, manager),
            Box::pin(crate::dra_drivers::run(ctx, manager)),
            Box::pin(orphaned_pods::disconnect(ctx, manager)),
            csi::expansion::run(ctx, manager)
        );
    };
    tokio::join!(
        single_instance::take_over(ctx, manager),
        static_pods.run_mirrors(pods),
        eviction::node_pressure::run(ctx, manager),
        after_orphans
    );
}

async fn import_images(ctx: &Ctx) {
    if ctx.config.create_files {
        archive_import::run(ctx).await;
    }
}

async fn collect_images(ctx: &Ctx) {
    if ctx.config.create_files {
        garbage_collection::run(ctx).await;
    }
}

async fn register_drivers(ctx: &Ctx, pods: &PodManager) {
    if ctx.config.create_files {
        drivers::run(ctx, pods).await;
    }
}

async fn follow_routes(ctx: &Ctx, peers: Option<&Informers>) {
    if let (Some(network), Some(peers)) = (&ctx.network, peers) {
        routes::run(&ctx.config, &ctx.client, network, peers).await;
    }
}
