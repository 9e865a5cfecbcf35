//! Starts a member: certificates, directories, the log, openraft, and then the
//! [components](Components).

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use openraft::{SnapshotPolicy, storage::RaftLogStorage};
use proto::peer::incarnation::Exclusion;
use stdx::{
    Shutdown,
    serve::{Accept, Address, Listener},
    tls::{ClientAuth, ClientTls, Limits, ServerTls},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use crate::{
    Config, Error, Handle, Initial, LeaderService, StateMachine,
    adapter::{Adapter, Raft},
    bootstrap,
    components::{Components, Foundation},
    discovery,
    failure_detection::fixed_election_timeout,
    forced_recovery,
    identity::Identity,
    incarnation::{self, Incarnations},
    lifecycle::Outcome,
    log::LogStore,
    net::{Factory, link::Links, service},
    past_members::PastMembers,
    task_group::TaskGroup,
    types::LogId,
};

/// Log entries in one message to a follower.
const MAX_APPEND_ENTRIES: u64 = 1024;
/// Time for another process, which may be terminating, to release a port.
const BIND_TIMEOUT: Duration = Duration::from_secs(3);
const BIND_RETRY_DELAY: Duration = Duration::from_millis(20);

/// Starts a member on its configured address.
///
/// Returns as soon as the member runs, before it knows a leader. At `shutdown` the member transfers
/// leadership and ends in order; [`Handle::closed`] reports when, and whether it failed before.
pub async fn start(
    config: Config,
    machine: Arc<dyn StateMachine>,
    service: Arc<dyn LeaderService>,
    shutdown: Shutdown,
) -> Result<Handle, Error> {
    match listen(&config.listen_peer).await? {
        Listener::Tcp(listener) => start_on(listener, config, machine, service, shutdown).await,
        Listener::Unix(listener) => start_on(listener, config, machine, service, shutdown).await,
    }
}

/// Listens on a peer address. Retries for a few seconds while another process has it.
pub async fn listen(address: &Address) -> Result<Listener, Error> {
    let deadline = Instant::now() + BIND_TIMEOUT;
    loop {
        match address.bind().await {
            Ok(listener) => return Ok(listener),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && Instant::now() < deadline => {
                sleep(BIND_RETRY_DELAY).await;
            }
            Err(source) => {
                return Err(Error::io(format!("listening for peers on {address}"), source));
            }
        }
    }
}

/// Starts a member on a listening socket, see [`start`].
pub async fn start_on<L: Accept>(
    listener: L,
    mut config: Config,
    machine: Arc<dyn StateMachine>,
    service: Arc<dyn LeaderService>,
    shutdown: Shutdown,
) -> Result<Handle, Error> {
    config.check()?;
    let more = more_listeners(&config).await?;
    let (server_tls, client_tls) = load_tls(&config)?;
    let scratch = prepare_directory(&config)?;
    let (log, identity) =
        open_log(&mut config, machine.as_ref(), client_tls.as_ref(), &shutdown).await?;
    let identity = Arc::new(identity);
    let network = config.environment.network.clone();
    let tasks = TaskGroup::start().map_err(|source| Error::io("starting Raft's task", source))?;
    let links = Arc::new(Links::new(identity.clone(), client_tls, network, tasks));
    let past_members = PastMembers::new(identity.id());
    let starting = start_raft(&config, &links, &log, &machine, &scratch, &past_members);
    let (raft, applied) = links.tasks.enter(starting).await?;
    bootstrap::form_cluster(&config, &raft).await?;

    let foundation =
        Foundation { raft, applied, identity, links, log, machine, service, scratch, past_members };
    let (components, channels) = Components::new(&config, foundation)
        .map_err(|source| Error::io("reading the list of removed members", source))?;
    let components = Arc::new(components);
    serve(listener, &config, server_tls.as_ref(), &components);
    for listener in more {
        match listener {
            Listener::Tcp(listener) => serve(listener, &config, server_tls.as_ref(), &components),
            Listener::Unix(listener) => serve(listener, &config, server_tls.as_ref(), &components),
        }
    }
    components.spawn_tasks(channels);
    spawn_shutdown(&components, shutdown);
    spawn_exclusion(components.clone());
    tracing::info!(member = format!("{:x}", config.id), name = config.name, "consensus started");
    Ok(Handle { components })
}

/// Ends the member at the signal. Until then, this task keeps the member alive.
fn spawn_shutdown(components: &Arc<Components>, shutdown: Shutdown) {
    let components = components.clone();
    stdx::task::spawn("consensus-shutdown", async move {
        let stop = &components.replica.stop;
        if stop.guard(shutdown.triggered()).await.is_some() {
            components.shut_down().await;
        }
    });
}

/// Ends the member when a peer shows that its data is not the cluster's.
fn spawn_exclusion(components: Arc<Components>) {
    stdx::task::spawn("consensus-exclusion", async move {
        let Components { replica, identity, lifecycle, .. } = &*components;
        if let Some(exclusion) = replica.stop.guard(identity.incarnations.excluded()).await {
            lifecycle.finish(Outcome::Failed(incarnation::explain(exclusion, replica.id)));
        }
    });
}

/// Listens on all configured addresses but the first.
async fn more_listeners(config: &Config) -> Result<Vec<Listener>, Error> {
    let mut listeners = Vec::new();
    for address in &config.listen_also {
        listeners.push(listen(address).await?);
    }
    Ok(listeners)
}

fn serve<L: Accept>(
    listener: L,
    config: &Config,
    tls: Option<&Arc<rustls::ServerConfig>>,
    components: &Arc<Components>,
) {
    let verifies_address = config.tls.as_ref().is_some_and(|tls| tls.verifies_address);
    let serving = service::listen(listener, tls.cloned(), verifies_address, components.clone());
    stdx::task::spawn("consensus-listener", serving);
}

/// Opens the log and determines this member's identity, which replaces the id in the configuration.
async fn open_log(
    config: &mut Config,
    machine: &dyn StateMachine,
    tls: Option<&Arc<rustls::ClientConfig>>,
    shutdown: &Shutdown,
) -> Result<(LogStore, Identity), Error> {
    let mut log = LogStore::open(config).await.map_err(|source| {
        Error::io(format!("opening the log in {}", config.data_dir.display()), source)
    })?;
    log.check_state(machine).and_then(|()| machine.remove_leftovers()).map_err(|source| {
        Error::io(
            format!("comparing the state with the log in {}", config.data_dir.display()),
            source,
        )
    })?;
    if config.state == Initial::Existing {
        shutdown.guard(join_if_new(config, tls, &mut log)).await.ok_or(Error::Stopped)??;
    }
    let identity = Identity::load(config, &log).await?;
    config.id = identity.id();
    forced_recovery::run_if_requested(config, tls, &mut log, machine, &identity).await?;
    match identity.incarnations.record().exclusion() {
        Exclusion::None => Ok((log, identity)),
        exclusion => Err(Error::Config(incarnation::explain(exclusion, config.id))),
    }
}

/// Gets the identity from the cluster, if the data directory is new.
///
/// So is one in which a wiped member was rejected before it got any entry: etcd leaves nothing to delete after that.
async fn join_if_new(
    config: &Config,
    tls: Option<&Arc<rustls::ClientConfig>>,
    log: &mut LogStore,
) -> Result<(), Error> {
    let incarnations = Incarnations::load(log).await?;
    let is_unused = incarnations.record().exclusion() == Exclusion::Wiped
        && log.last().is_none_or(|last| last.index == 0)
        && log.committed().borrow().is_none();
    if Identity::saved(log)?.is_some() && !is_unused {
        return Ok(());
    }
    let admission = discovery::find_identity(config, tls).await?;
    if is_unused {
        // The entry with the founders was made from this member's flags, and may not be the cluster's.
        log.truncate_after(None).await.map_err(|source| Error::io("emptying the log", source))?;
    }
    incarnations.update(|record| record.recovery = admission.recovery).await?;
    Identity::write(log, admission.id, admission.cluster).await?;
    incarnations.update(|record| record.set_exclusion(Exclusion::None)).await
}

/// Starts openraft. Returns the position that the state machine has applied, too.
async fn start_raft(
    config: &Config,
    links: &Arc<Links>,
    log: &LogStore,
    machine: &Arc<dyn StateMachine>,
    scratch: &Path,
    past_members: &PastMembers,
) -> Result<(Raft, watch::Receiver<Option<LogId>>), Error> {
    let (applied_in, applied) = watch::channel(None);
    let is_running = Arc::new(AtomicBool::new(false));
    let adapter = Adapter::new(
        machine.clone(),
        applied_in,
        log.committed(),
        scratch.to_owned(),
        is_running.clone(),
        past_members.clone(),
    );
    let factory = Factory { links: links.clone(), machine: machine.clone() };
    let raft = Raft::new(config.id, Arc::new(raft_config(config)?), factory, log.clone(), adapter);
    let raft = raft.await.map_err(|fatal| Error::Fatal(fatal.to_string()))?;
    is_running.store(true, Ordering::Release);
    Ok((raft, applied))
}

type Tls = (Option<Arc<rustls::ServerConfig>>, Option<Arc<rustls::ClientConfig>>);

fn load_tls(config: &Config) -> Result<Tls, Error> {
    let Some(files) = &config.tls else { return Ok((None, None)) };
    let server = ServerTls {
        cert: files.cert.clone(),
        key: files.key.clone(),
        client_ca: files.ca.clone(),
        client_auth: if files.ca.is_some() { ClientAuth::Required } else { ClientAuth::None },
        alpn: vec!["h2"],
    };
    let (cert, key) = files.client.clone().unwrap_or((files.cert.clone(), files.key.clone()));
    let client = ClientTls {
        ca: Some(files.ca.clone().unwrap_or(files.cert.clone())),
        cert: Some(cert),
        key: Some(key),
        alpn: vec!["h2"],
        allowed: files.allowed.clone(),
    };
    let (crl, allowed) = (files.crl.clone(), files.allowed.clone());
    let limits = Limits { crl, allowed, ..files.limits.clone() };
    Ok((Some(server.load_limited(&limits)?), Some(client.load()?)))
}

/// Creates the data directory. Returns an empty one in it, for snapshots in transfer.
fn prepare_directory(config: &Config) -> Result<PathBuf, Error> {
    let scratch = config.data_dir.join("snapshots");
    let prepare = || {
        fs::create_dir_all(&config.data_dir)?;
        if scratch.exists() {
            fs::remove_dir_all(&scratch)?;
        }
        fs::create_dir(&scratch)
    };
    let failed = |source| Error::io(format!("preparing {}", config.data_dir.display()), source);
    config.reserve.open(prepare).map_err(failed)?;
    Ok(scratch)
}

/// Configures openraft.
///
/// Its election timeout is the fallback of [failure detection](crate::failure_detection): a
/// follower waits for the lease on the leader to expire, and then for its own random timeout. Both
/// can be generous. A leader that a majority has not answered for as long as the lease accepts no
/// more proposals.
fn raft_config(config: &Config) -> Result<openraft::Config, Error> {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let election = millis(fixed_election_timeout(config.election));
    let raft = openraft::Config {
        cluster_name: config.cluster_token.clone(),
        heartbeat_interval: millis(config.heartbeat),
        election_timeout_min: election,
        election_timeout_max: election * 3 / 2,
        quorum_loss_probe_interval: Some(election * 3),
        enable_pre_vote: Some(true),
        // A leader sends entries before they are durable on its own disk. If it lost them in a
        // crash and led on in the same term, it could put other entries in their places.
        enable_leader_restore: Some(false),
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: config.keep_entries,
        replication_lag_threshold: config.keep_entries,
        max_payload_entries: MAX_APPEND_ENTRIES,
        install_snapshot_timeout: 600_000,
        ..openraft::Config::default()
    };
    raft.validate().map_err(|error| Error::Config(error.to_string()))
}
