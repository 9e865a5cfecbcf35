//! Starts a member: opens the state machine, starts consensus, and spawns the background tasks.

use std::sync::Arc;

use futures::future::BoxFuture;
use proto::{etcdserverpb::ResponseHeader, membershippb::Attributes};
use stdx::{Shutdown, serve::Listener};
use tokio::sync::watch;

use crate::{
    AutoCompaction, Config, Error, Handle,
    auth::{Authentication, Caller, Tokens},
    auto_compaction,
    corruption::{HashChecker, damage, divergence},
    disk_space::{self, SpaceMonitor},
    leadership,
    lease::{self, LeaseClient},
    membership::{self, Membership},
    memory_budget::MemoryBudget,
    metrics::Metrics,
    proposals::Proposer,
    read_barrier::ReadBarrier,
    state::State,
    state_machine::Machine,
};

/// Components of a running member. Each owns its state and holds just the others that it needs.
pub(crate) struct Components {
    pub(crate) config: Config,
    pub(crate) machine: Arc<Machine>,
    pub(crate) consensus: consensus::Handle,
    /// Whether this member [leads](leadership).
    pub(crate) leading: watch::Receiver<bool>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) read_barrier: Arc<ReadBarrier>,
    pub(crate) membership: Membership,
    pub(crate) leases: LeaseClient,
    pub(crate) authentication: Authentication,
    pub(crate) space: Arc<SpaceMonitor>,
    /// Memory of responses to reads.
    pub(crate) read_memory: MemoryBudget,
    pub(crate) metrics: Arc<Metrics>,
    /// Ends the background tasks and the streams of clients.
    pub(crate) shutdown: Shutdown,
}

impl Components {
    pub(crate) fn state(&self) -> Arc<State> {
        self.machine.current.load()
    }

    /// Whether a leader is known. A leader that hasn't reached a majority for an election timeout
    /// doesn't count.
    pub(crate) fn has_leader(&self) -> bool {
        self.consensus.has_leader(self.config.election)
    }

    /// Completes the header of a response; keeps its revision if there is one.
    pub(crate) fn fill_header(&self, header: &mut Option<ResponseHeader>) {
        let header = header.get_or_insert_with(ResponseHeader::default);
        header.cluster_id = self.consensus.cluster_id();
        header.member_id = self.consensus.id();
        header.raft_term = *self.machine.applied_term.borrow();
        if header.revision == 0 {
            header.revision = self.state().revision();
        }
    }
}

/// Starts a member that listens for its peers on the configured address. Returns as soon as the
/// member runs, before it has found a leader.
pub fn start(config: Config, shutdown: Shutdown) -> BoxFuture<'static, Result<Handle, Error>> {
    Box::pin(listen_and_start(config, shutdown))
}

async fn listen_and_start(config: Config, shutdown: Shutdown) -> Result<Handle, Error> {
    match consensus::listen(&config.listen_peer).await? {
        Listener::Tcp(listener) => start_on(listener, config, shutdown).await,
        Listener::Unix(listener) => start_on(listener, config, shutdown).await,
    }
}

/// Starts a member with a bound listener for its peers.
pub async fn start_on<L: stdx::serve::Accept>(
    listener: L,
    mut config: Config,
    shutdown: Shutdown,
) -> Result<Handle, Error> {
    tracing::info!(
        name = config.name,
        version = env!("CARGO_PKG_VERSION"),
        etcd_version = crate::VERSION,
        peer_urls = config.peer_urls.join(","),
        client_urls = config.client_urls.join(","),
        data_dir = %config.data_dir.display(),
        "starting store member"
    );
    let tokens = Tokens::new(&config.auth_token, config.auth_token_ttl)?;
    if config.environment.disk.is_none() {
        crate::replacement::undo_interrupted(&config.data_dir)
            .map_err(|error| Error::Start(format!("{}: {error}", config.data_dir.display())))?;
        config.reserve = disk_space::create_reserve(&config.data_dir);
    }
    let machine = Arc::new(open(&config, tokens).await?);
    let lessor = machine.lessor.clone();
    let consensus = consensus::start_on(
        listener,
        config.consensus(),
        machine.clone(),
        lessor.clone(),
        shutdown.clone(),
    )
    .await?;
    lessor.set_consensus(Some(consensus.clone()));
    // Entries applied before a restart count too.
    let applied = consensus.applied_term();
    machine
        .applied_term
        .send_if_modified(|term| std::mem::replace(term, applied.max(*term)) < applied);
    let (leading_sender, leading) = watch::channel(false);
    let components = Arc::new(assemble(config, machine, consensus, leading));
    let checker = Arc::new(HashChecker::new(
        components.machine.current.clone(),
        components.consensus.clone(),
        components.proposer.clone(),
        components.leading.clone(),
    ));
    spawn_tasks(&components, &checker, leading_sender);
    if components.config.initial_corrupt_check
        && let Err(error) = checker.check_at_start().await
    {
        components.consensus.kill().await;
        return Err(error);
    }
    Ok(Handle { inner: components, caller: Caller::Process })
}

pub(crate) async fn open(config: &Config, tokens: Tokens) -> Result<Machine, Error> {
    let opened = config.clone();
    let machine = stdx::simulated::blocking(move || Machine::open(&opened, tokens)).await;
    machine.flatten().map_err(|error| {
        Error::Start(format!("opening the state in {}: {error}", config.data_dir.display()))
    })
}

fn assemble(
    config: Config,
    machine: Arc<Machine>,
    consensus: consensus::Handle,
    leading: watch::Receiver<bool>,
) -> Components {
    let current = machine.current.clone();
    let max_request_bytes = config.max_request_bytes;
    let proposer = Arc::new(Proposer::new(machine.clone(), consensus.clone(), max_request_bytes));
    let read_barrier = Arc::new(ReadBarrier::new(consensus.clone()));
    Components {
        membership: Membership::new(
            &config,
            current.clone(),
            consensus.clone(),
            read_barrier.clone(),
        ),
        leases: LeaseClient::new(consensus.clone(), proposer.clone(), config.min_ttl()),
        authentication: Authentication::new(
            machine.clone(),
            consensus.clone(),
            proposer.clone(),
            read_barrier.clone(),
            config.bcrypt_cost,
        ),
        space: Arc::new(SpaceMonitor::new(
            &config,
            current,
            consensus.clone(),
            proposer.clone(),
            leading.clone(),
        )),
        read_memory: MemoryBudget::new(config.range_bytes, config.range_timeout),
        metrics: Arc::default(),
        shutdown: Shutdown::new(),
        config,
        machine,
        consensus,
        leading,
        proposer,
        read_barrier,
    }
}

fn spawn_tasks(
    components: &Components,
    checker: &Arc<HashChecker>,
    leading_sender: watch::Sender<bool>,
) {
    let Components { config, machine, consensus, leading, proposer, space, .. } = components;
    let spawn = |name, task: BoxFuture<'static, ()>| {
        let shutdown = components.shutdown.clone();
        stdx::task::spawn(name, async move {
            if shutdown.guard(task).await.is_some() {
                tracing::debug!(task = name, "task ended");
            }
        });
    };
    let current = || machine.current.clone();
    spawn("store-compact-disk", Box::pin(machine.clone().compact_in_background()));
    spawn("store-measure-space", Box::pin(space.clone().measure()));
    spawn("store-space-alarm", Box::pin(space.clone().maintain_alarm()));
    let attributes =
        Attributes { name: config.name.clone(), client_urls: config.client_urls.clone() };
    let publishing = membership::publish(consensus.id(), attributes, current(), proposer.clone());
    spawn("store-publish", Box::pin(publishing));
    let (machine, consensus) = (machine.clone(), consensus.clone());
    let following = leadership::follow(
        machine.clone(),
        consensus.clone(),
        components.metrics.clone(),
        leading_sender,
    );
    spawn("store-leadership", Box::pin(following));
    let fencing =
        divergence::follow(machine.clone(), consensus.clone(), proposer.clone(), leading.clone());
    spawn("store-damage", Box::pin(damage::follow(machine.clone(), consensus.clone())));
    spawn("store-divergence", Box::pin(fencing));
    if let Some(interval) = config.corrupt_check_time {
        spawn("store-hash-check", Box::pin(checker.clone().check_periodically(interval)));
    }
    if let Some(interval) = config.compact_hash_check {
        spawn("store-compact-hash-check", Box::pin(checker.clone().check_compactions(interval)));
    }
    if config.auto_compaction != AutoCompaction::Off {
        let mode = config.auto_compaction;
        let compacting = auto_compaction::run(mode, current(), proposer.clone(), leading.clone());
        spawn("store-auto-compaction", Box::pin(compacting));
    }
    let lessor = machine.lessor.clone();
    spawn("store-lease-expiry", Box::pin(lease::expiry::run(lessor.clone(), consensus.clone())));
    if let Some(interval) = config.lease_checkpoints {
        let writing = lease::checkpoints::run(lessor, consensus.clone(), interval);
        spawn("store-lease-checkpoints", Box::pin(writing));
    }
    stdx::task::spawn("store-shutdown", end(machine, consensus, components.shutdown.clone()));
}

/// Waits for the end of consensus, then ends watches, proposals and background tasks.
async fn end(machine: Arc<Machine>, consensus: consensus::Handle, shutdown: Shutdown) {
    if let Err(error) = consensus.closed().await {
        tracing::error!(error = stdx::chain(&error), "store member failed");
    }
    machine.hub.close();
    machine.lessor.set_consensus(None);
    machine.pending.fail_all(&Error::Stopped);
    shutdown.trigger();
}
