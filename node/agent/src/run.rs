//! Starts the components of an agent.

use crate::config::Config;
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use crate::events::Events;
use crate::images::credential_provider::CredentialProviders;
use crate::images::puller::{ImagePuller, RunningPulls};
use crate::images::{archive_import, garbage_collection};
use crate::ip_allocator::IpAllocator;
use crate::node::lease::NodeLease;
use crate::node::status_report::StatusReporter;
use crate::node::{machine, object, registration, routes};
use crate::pod::admission::NodeCapacity;
use crate::pod::host_port::HostPorts;
use crate::pod::manager::PodManager;
use crate::pod::workers::PodWorkers;
use crate::server::Server;
use crate::server::access::Access;
use crate::static_pods::StaticPods;
use crate::stats::{NodeUsage, NodeView};
use crate::volume::csi;
use crate::volume::csi::drivers::{self, Drivers};
use crate::volume::local_provisioner::LocalProvisioner;
use crate::volume::watched_objects::WatchedObjects;
use crate::{eviction, orphaned_pods};
use client::events::Recorder;
use client::{Client, Informer, Informers, Selection};
use futures::future::BoxFuture;
use ipnet::Ipv4Net;
use k8s_openapi::api::core::v1::{Node, NodeCondition, Pod};
use network::Network;
use runtime::Runtime;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::SystemTime;
use stdx::Shutdown;
use tokio::net::TcpListener;

/// Source component of events.
const COMPONENT: &str = "kubelet";

/// Other components of the same process that the agent works with.
#[derive(Default)]
pub struct Links {
    /// Informers that can read all nodes, which the node's own identity cannot. Without them, the
    /// agent sets no routes to the Pods of other nodes.
    pub peers: Option<Informers>,
    /// Forwards host ports. Without it, `hostPort` has no effect.
    pub ports: Option<Arc<dyn HostPorts>>,
}

/// Runs a node's agent until `shutdown`. Pods keep running after that.
pub fn run(
    config: Config,
    client: Client,
    links: Links,
    runtime: Arc<dyn Runtime>,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<()>> {
    Box::pin(run_components(config, client, links, runtime, shutdown))
}

async fn run_components(
    config: Config,
    client: Client,
    links: Links,
    runtime: Arc<dyn Runtime>,
    shutdown: Shutdown,
) -> Result<()> {
    let server = bind_server(&config).await?;
    let started_at = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    for dir in [&config.data_dir, &config.log_dir] {
        std::fs::create_dir_all(dir).map_err(Error::io("create", dir))?;
    }
    // Other users of the machine must not read the data of Pods.
    let mode = std::fs::Permissions::from_mode(0o750);
    std::fs::set_permissions(&config.data_dir, mode)
        .map_err(Error::io("set mode of", &config.data_dir))?;
    let version = runtime.version().await?;
    let registration = registration::register(&config, &client, &version, &shutdown);
    let pod_cidr = match Box::pin(registration).await {
        Err(_) if shutdown.is_triggered() => return Ok(()),
        pod_cidr => pod_cidr?,
    };
    let node = client.find::<Node>("", &config.name).await.ok().flatten();
    let peers = links.peers.clone();
    let ctx = context(config, client, links, (runtime, version), pod_cidr, &shutdown);
    let ctx = Box::pin(ctx).await?;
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
    let informers = Informers::new(ctx.client.clone(), shutdown.child());
    let fields = format!("spec.nodeName={}", ctx.config.name);
    let pods = informers.selected::<Pod>(Selection { fields, ..Selection::default() });
    let fields = format!("metadata.name={}", ctx.config.name);
    let own_node = informers.selected(Selection { fields, ..Selection::default() });
    let capacity =
        NodeCapacity { max_pods: ctx.config.max_pods, allocatable: ctx.allocatable.clone() };
    let manager = PodManager::new(capacity, orphaned_pods::list(&*ctx.runtime).await?);
    let workers = PodWorkers::new(ctx.clone(), manager);
    let components = async {
        tokio::join!(
            ctx.lease.run(&ctx.config, &ctx.client, &*ctx.runtime),
            reporter.run(&own_node),
            workers.watch_runtime(),
            run_pods(&ctx, &workers, &pods),
            follow_routes(&ctx, peers.as_ref()),
            serve(server, node_view, &ctx, &workers),
            manage_images(&ctx),
            register_drivers(&ctx, &workers.manager),
        );
    };
    shutdown.guard(Box::pin(components)).await;
    Ok(())
}

async fn context(
    config: Config,
    client: Client,
    links: Links,
    (runtime, runtime_version): (Arc<dyn Runtime>, runtime::Version),
    pod_cidr: Ipv4Net,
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
        ip_allocator: IpAllocator::new(pod_cidr),
        services: informers.of(),
        images: Arc::new(images),
        lease: NodeLease::new(&*runtime),
        usage: Arc::new(NodeUsage::new(runtime.clone())),
        allocatable: object::allocatable(&config, &capacity),
        min_oom_score_adj: machine::min_oom_score_adj(),
        host_ports: links.ports,
        csi: Drivers::default(),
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

type BoundServer = Option<(TcpListener, Arc<rustls::ServerConfig>)>;

/// Binds the port of the node's server, so that the agent fails at once if it is in use.
async fn bind_server(config: &Config) -> Result<BoundServer> {
    let (Some(address), Some(tls)) = (config.listen, &config.tls) else { return Ok(None) };
    let tls = tls.load().map_err(|error| Error::Config(stdx::chain(&error)))?;
    let listener = TcpListener::bind(address).await.map_err(|source| Error::Io {
        doing: format!("listen on {address} for the node's server"),
        source,
    })?;
    Ok(Some((listener, tls)))
}

async fn serve(server: BoundServer, node: NodeView, ctx: &Ctx, workers: &Arc<PodWorkers>) {
    let Some(bound) = server else { return };
    let server = Server {
        pods: workers.clone(),
        access: Arc::new(Access::new(ctx.client.clone(), &node.name, ctx.config.server_access)),
        node: Arc::new(node),
        usage: ctx.usage.clone(),
        runtime: ctx.runtime.clone(),
        provisioner: LocalProvisioner::new(&ctx.config.volumes_dir, ctx.config.create_files),
    };
    crate::server::serve(bound, server, ctx.shutdown.clone()).await;
}

async fn open_network(config: &Config, pod_cidr: Ipv4Net) -> Result<Option<Network>> {
    let Some(settings) = &config.network else { return Ok(None) };
    let IpAddr::V4(node_ip) = config.node_ip else {
        return Err(Error::Config("the pod network needs a node with an IPv4 address".into()));
    };
    let network = Network::new(network::Config {
        node_name: config.name.clone(),
        node_ip,
        pod_cidr,
        cluster_cidr: settings.cluster_cidr,
        service_cidr: Some(settings.service_cidr),
        state_dir: config.data_dir.join("network"),
        mtu: None,
    });
    Ok(Some(network.await?))
}

/// Starts workers for all Pods, removes what an earlier agent has left of others, then follows
/// static Pods and local ephemeral storage.
async fn run_pods(ctx: &Arc<Ctx>, workers: &Arc<PodWorkers>, pods: &Informer<Pod>) {
    // The sandboxes of a Pod that is not listed yet would look orphaned.
    pods.synced().await;
    workers.follow(pods);
    let manager = &workers.manager;
    ctx.lease.set_unfenced(manager.take_unfenced());
    let mut static_pods = StaticPods::new(ctx.clone(), workers.clone(), pods.clone());
    if let Some(dir) = &ctx.config.manifests {
        static_pods.load(dir);
    }
    orphaned_pods::remove(ctx.clone(), manager.take_unclaimed(), manager.uids()).await;
    tracing::info!(node = ctx.config.name, pods = pods.len(), "agent started");
    tokio::join!(
        static_pods.run(),
        eviction::run(ctx, manager),
        csi::unmount_orphans(ctx, manager),
        csi::expansion::run(ctx, manager)
    );
}

async fn manage_images(ctx: &Ctx) {
    if ctx.config.create_files {
        tokio::join!(archive_import::run(ctx), garbage_collection::run(ctx));
    }
}

async fn register_drivers(ctx: &Ctx, pods: &PodManager) {
    if ctx.config.create_files {
        drivers::run(ctx, pods).await;
    }
}

async fn follow_routes(ctx: &Ctx, peers: Option<&Informers>) {
    if let (Some(network), Some(peers)) = (&ctx.network, peers) {
        routes::run(&ctx.config, network, &peers.of()).await;
    }
}
