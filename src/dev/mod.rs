//! `trireme dev`: a local cluster of real processes, one per host. As root, each host is a network namespace with its
//! own address; otherwise masters share loopback and nodes are simulated.

pub(crate) mod cleanup;
pub(crate) mod control_socket;
mod dashboard;
pub(crate) mod engines;
mod faults;
mod hosts;
mod images;
pub(crate) mod layout;
mod load_balancer;
pub(crate) mod processes;
pub(crate) mod requirements;
mod services;
mod startup;

use anyhow::{Context, Result, bail};
use futures::future::OptionFuture;
use nix::fcntl::{Flock, FlockArg};
use std::fs::{File, OpenOptions};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use self::hosts::Hosts;
use self::layout::{Cluster, Dir};
use self::processes::Processes;
use self::services::UserFlags;
use self::startup::Startup;
use crate::dashboard::serving::Serving;
use crate::machine::ip_families::IpFamilies;
use crate::node::container_runtime;
use crate::terminal::{self, Steps};

/// Maximum number of masters: a larger quorum only slows writes.
const MAX_MASTERS: usize = 7;
/// Maximum number of nodes with containers, limited by the addresses of a subnet.
const MAX_NODES: usize = 100;
/// Maximum number of simulated nodes.
const MAX_SIMULATED_NODES: usize = 2000;

/// Run a local test cluster in the foreground until Ctrl-C.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    trireme dev --data-dir /tmp/t                 three masters and two nodes\n  \
    eval \"$(trireme env --data-dir /tmp/t)\"       configures kubectl and etcdctl\n  \
    trireme host kill master-1 --data-dir /tmp/t  the cluster keeps working")]
pub(crate) struct Args {
    /// Number of masters: 1, 3, 5 or 7.
    #[arg(long, default_value_t = 3)]
    masters: usize,
    /// Number of nodes.
    #[arg(long, default_value_t = 2)]
    nodes: usize,
    /// Directory of the cluster's data and logs. Starting again with the same directory resumes the cluster.
    #[arg(long, env = "TRIREME_DATA_DIR", value_name = "DIR")]
    data_dir: PathBuf,
    /// Container runtime: oci (runc), cri (a containerd for each node), docker (a dockerd for each node), which need
    /// root, or simulated (no containers) [default: oci as root, else simulated].
    #[arg(long, value_name = "NAME")]
    runtime: Option<String>,
    /// IP families of hosts, Pods and Services [default: ipv4, or those of the existing cluster].
    #[arg(long, value_name = "FAMILY")]
    ip_family: Option<IpFamilies>,
    /// Port on 127.0.0.1 that is forwarded to any live API server; 0 selects a free port.
    #[arg(long, default_value_t = 6443)]
    api_port: u16,
    /// Failure detection timeouts: fast, or upstream for the Kubernetes defaults.
    #[arg(long, default_value = "fast")]
    profile: String,
    #[command(flatten)]
    cloud: crate::cloud_provider::CloudProvider,
    /// Comma-separated components of each master, such as store,apiserver [default: all].
    #[arg(long, value_name = "LIST")]
    components: Option<String>,
    /// Additional flag for each master, for example --server-flag=--request-timeout=9. See trireme server --help.
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    server_flag: Vec<String>,
    /// Additional flag for each node, for example --node-flag=--resolv-conf=FILE. See trireme node --help.
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    node_flag: Vec<String>,
    /// Value of a setting of the cluster; can be repeated. See: trireme settings --help
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<crate::settings::flags::Assignment>,
    /// Image archives (docker save or OCI layout) to import on every node.
    #[arg(long, value_name = "FILE")]
    import: Vec<PathBuf>,
    /// Serve the dashboard on 127.0.0.1, and turn its addon on unless the setting dashboard has a value.
    #[arg(long, env = "TRIREME_DASHBOARD", default_value_t = true, action = clap::ArgAction::Set, value_name = "BOOL")]
    dashboard: bool,
}

/// Runs the cluster until SIGINT or SIGTERM.
pub(crate) async fn run(args: Args, gateway: dashboard::Configure) -> Result<()> {
    let mut steps = Steps::start();
    let dir = Dir::new(&args.data_dir)?;
    check_counts(&args)?;
    let root = nix::unistd::geteuid().is_root();
    let known = dir.read()?;
    let runtime = choose_runtime(&args, known.as_ref(), root)?;
    check_requirements(&runtime).await?;
    let _lock = lock(&dir)?;
    let hosts = root.then(|| Hosts::open(&dir).map(Arc::new)).transpose()?;
    cleanup::clean(&dir, known.as_ref(), hosts.as_deref()).await?;
    let fresh = known.is_none();
    let mut cluster = match known {
        Some(cluster) => check_existing(&args, cluster, root)?,
        None => plan(&args, &runtime, hosts.as_deref()).await?,
    };
    cluster.cloud = args.cloud.or(cluster.cloud);
    let front = listen(cluster.front).await?;
    check_disk(&dir)?;
    let processes = Processes::new(&dir);
    let flags = UserFlags::new(master_flags(&args), &args.node_flag);
    let startup = Startup::new(&dir, &cluster, &flags, &processes)?.with_settings(&args.set);
    if fresh {
        startup::mark_new(&dir)?;
    }
    dir.write(&cluster)?;
    startup::discard_unfinished(&dir, &cluster)?;
    let shutdown = Shutdown::new();
    // One listener for the whole run: a signal between two would be lost.
    let mut interrupted = std::pin::pin!(interrupted());
    let prepared = Box::pin(prepare_hosts(
        &dir,
        &cluster,
        hosts.as_deref(),
        &processes,
        &args.import,
        &mut steps,
    ));
    if let Err(error) = unless_interrupted(&mut interrupted, prepared).await {
        processes.end_all().await;
        cleanup::clean(&dir, Some(&cluster), hosts.as_deref()).await?;
        // The error of an engine refers to its log.
        if fresh && !dir.file("logs").exists() {
            let _ = runtime::mounts::remove_contents(dir.path())
                .and_then(|()| std::fs::remove_dir(dir.path()));
        }
        return Err(error);
    }
    let started = Box::pin(async {
        tokio::try_join!(images::import_demo(&dir, &cluster), startup.run(&mut steps))
    });
    let outcome = unless_interrupted(&mut interrupted, started).await.map(|((), api)| api);
    if let Ok(api) = outcome {
        let masters = cluster.masters().map(|host| SocketAddr::new(host.addr(), host.port));
        let masters = masters.collect();
        stdx::task::spawn("load-balancer", load_balancer::serve(front, masters, shutdown.clone()));
        control_socket::serve(dir.clone(), processes.clone(), hosts.clone(), shutdown.clone())
            .await?;
        let faults = faults::Faults::serve(&dir, &processes, &shutdown)?;
        let dashboard = args.dashboard.then(|| Box::pin(dashboard::start(&dir, &cluster, gateway)));
        let dashboard = OptionFuture::from(dashboard).await.flatten();
        announce(&dir, &steps, api, dashboard.as_ref());
        interrupted.await;
        OptionFuture::from(dashboard.map(Serving::stop)).await;
        faults.close().await;
        terminal::note("stopping nodes, then masters");
    }
    shutdown.trigger();
    processes.end_all().await;
    cleanup::clean(&dir, Some(&cluster), hosts.as_deref()).await?;
    outcome.map(drop)
}

async fn check_requirements(runtime: &str) -> Result<()> {
    if runtime != "simulated" {
        requirements::check_program(runtime)?;
        requirements::check().await?;
    }
    Ok(())
}

/// Opens the port of the load balancer.
async fn listen(port: u16) -> Result<TcpListener> {
    let in_use =
        || format!("port {port} on 127.0.0.1 is in use: select another one with --api-port");
    TcpListener::bind(("127.0.0.1", port)).await.with_context(in_use)
}

/// Creates the hosts' network, starts their engines and imports the user's images.
async fn prepare_hosts(
    dir: &Dir,
    cluster: &Cluster,
    hosts: Option<&Hosts>,
    processes: &Arc<Processes>,
    archives: &[PathBuf],
    steps: &mut Steps,
) -> Result<()> {
    if let Some(hosts) = hosts.filter(|_| cluster.namespaces) {
        hosts.build(cluster).await?;
        steps.done(format!("{} hosts on {}", cluster.hosts.len(), cluster.subnets()));
    }
    engines::start(dir, cluster, processes).await?;
    images::import(dir, cluster, archives).await
}

fn announce(dir: &Dir, steps: &Steps, api: Duration, dashboard: Option<&Serving>) {
    let (seconds, api) = (steps.elapsed().as_secs_f64(), api.as_secs_f64());
    let path = dir.path().display();
    terminal::line(format!("ready in {seconds:.2} s (API {api:.2} s): {path}/kubeconfig"));
    let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    terminal::note(format!("  use it:   {}", crate::shell::setup_line(&program, dir.path())));
    dashboard.into_iter().for_each(dashboard::announce);
    terminal::note("  stop it:  Ctrl-C (keeps the data)");
}

async fn unless_interrupted<T>(
    interrupted: impl Future<Output = ()>,
    step: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::select! {
        biased;
        () = interrupted => bail!("interrupted before the cluster was ready"),
        result = step => result,
    }
}

/// Checks the number of masters and nodes.
fn check_counts(args: &Args) -> Result<()> {
    if args.masters == 0 || args.masters.is_multiple_of(2) || args.masters > MAX_MASTERS {
        bail!(
            "{} masters are not supported: use 1, 3, 5 or 7 (an even number tolerates no more failures than \
             the next lower odd one)",
            args.masters
        );
    }
    if !matches!(args.profile.as_str(), "fast" | "upstream") {
        bail!("unknown profile {:?}: use fast or upstream", args.profile);
    }
    let most =
        if args.runtime.as_deref() == Some("simulated") { MAX_SIMULATED_NODES } else { MAX_NODES };
    if args.nodes > most {
        bail!("{} nodes are not supported: at most {most}", args.nodes);
    }
    for file in &args.import {
        if !file.is_file() {
            bail!("{} is not a file: --import needs image archives", file.display());
        }
    }
    Ok(())
}

/// Selects the container runtime.
fn choose_runtime(args: &Args, known: Option<&Cluster>, root: bool) -> Result<String> {
    let runtime = match (&args.runtime, known) {
        (Some(runtime), _) => runtime.clone(),
        (None, Some(cluster)) => cluster.runtime.clone(),
        (None, None) if root => "oci".to_owned(),
        (None, None) => {
            terminal::note("not root: hosts share loopback and Pods are simulated (no containers)");
            "simulated".to_owned()
        }
    };
    if container_runtime::driver(&runtime)? != "simulated" && !root {
        bail!("containers need root: run as root, or use --runtime simulated");
    }
    Ok(runtime)
}

/// Locks the directory for this run.
pub(crate) fn lock(dir: &Dir) -> Result<Flock<File>> {
    let path = dir.path().display();
    std::fs::create_dir_all(dir.path())
        .with_context(|| format!("{path} can't be created: use a --data-dir on a writable disk"))?;
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(dir.file("lock"));
    let file =
        file.with_context(|| format!("{path} is read-only: use a --data-dir on a writable disk"))?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|_| {
        anyhow::anyhow!("{path} is in use by another run: stop it, or use another --data-dir")
    })
}

/// Checks that the flags match an existing cluster.
fn check_existing(args: &Args, cluster: Cluster, root: bool) -> Result<Cluster> {
    let masters = cluster.masters().count();
    let nodes = cluster.nodes().count();
    let path = args.data_dir.display();
    if (masters, nodes) != (args.masters, args.nodes) {
        bail!(
            "{path} contains a cluster of {masters} masters and {nodes} nodes: start it with \
             --masters {masters} --nodes {nodes}, or use another --data-dir"
        );
    }
    if args.runtime.as_ref().is_some_and(|runtime| *runtime != cluster.runtime) {
        bail!("{path} contains a cluster with runtime {}: use another --data-dir", cluster.runtime);
    }
    if cluster.namespaces && !root {
        bail!("{path} contains a cluster with network namespaces: run as root");
    }
    match (cluster.ip_family, args.ip_family) {
        (IpFamilies::Ipv4, Some(IpFamilies::Dual)) => Ok(cluster.with_families(IpFamilies::Dual)),
        (known, Some(given)) if known != given => {
            bail!("{path} contains a cluster with --ip-family {known}: use another --data-dir")
        }
        _ => Ok(cluster),
    }
}

/// Plans a new cluster.
async fn plan(args: &Args, runtime: &str, hosts: Option<&Hosts>) -> Result<Cluster> {
    let mut held = Vec::new();
    let mut port = || -> Result<u16> {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").context("finding a free port")?;
        let port = listener.local_addr()?.port();
        held.push(listener);
        Ok(port)
    };
    let front = if args.api_port == 0 { port()? } else { args.api_port };
    let subnet = match hosts {
        Some(hosts) => hosts.free_subnet().await?,
        None => 0,
    };
    Cluster::plan(args.masters, args.nodes, runtime, hosts.is_some(), subnet, front, port)
        .map(|cluster| cluster.with_families(args.ip_family.unwrap_or_default()))
}

/// Rejects an almost full disk.
fn check_disk(dir: &Dir) -> Result<()> {
    let stat = nix::sys::statvfs::statvfs(dir.path()).context("reading the free disk space")?;
    let free = stat.blocks_available().saturating_mul(stat.fragment_size());
    if free < 512 << 20 {
        bail!(
            "the disk of {} has only {} MiB left: free some space, or use another --data-dir",
            dir.path().display(),
            free >> 20
        );
    }
    Ok(())
}

/// Flags of all masters.
fn master_flags(args: &Args) -> Vec<String> {
    let mut flags = vec![format!("--profile={}", args.profile)];
    flags.extend(args.components.iter().map(|list| format!("--components={list}")));
    if let Ok(log) = std::env::var("TRIREME_HOST_LOG") {
        flags.push(format!("--log={log}"));
    }
    flags.extend(args.server_flag.iter().cloned());
    flags
}

/// Waits for SIGINT or SIGTERM.
pub(crate) async fn interrupted() {
    let (interrupt, terminate) = (signal(SignalKind::interrupt()), signal(SignalKind::terminate()));
    match (interrupt, terminate) {
        (Ok(mut interrupt), Ok(mut terminate)) => {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        }
        _ => std::future::pending().await,
    }
}

/// Opens the directory of an existing dev cluster.
pub(crate) fn open(data_dir: &Path) -> Result<(Dir, Cluster)> {
    let dir = Dir::new(data_dir)?;
    let cluster = dir.cluster()?;
    Ok((dir, cluster))
}
