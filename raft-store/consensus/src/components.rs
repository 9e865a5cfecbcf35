//! The components of a running member, and their tasks.

mod leadership_changes;
use std::{io, path::PathBuf, sync::Arc};

use stdx::{Shutdown, task::spawn};
use tokio::sync::{mpsc, watch};

use crate::{
    Config, LeaderService, Reserve, StateMachine,
    adapter::Raft,
    components::leadership_changes::Publishers,
    disk_space::DiskSpace,
    early_commit::EarlyCommits,
    failure_detection::{FastElections, ProcessDeathDetector, SilentLeaderDetector},
    health::HealthMonitor,
    identity::Identity,
    incoming_snapshots::IncomingSnapshots,
    leader_client::LeaderClient,
    leader_transfer::LeaderTransfers,
    leadership::Leadership,
    lifecycle::{Lifecycle, Outcome},
    log::LogStore,
    log_compaction::LogCompactor,
    membership::MembershipChanges,
    net::link::Links,
    past_members::PastMembers,
    peers::{PeerEvent, Peers},
    proposals::Proposals,
    read_index::{ReadIndexes, Waiter},
    removed_members::RemovedMembers,
    replica::Replica,
    snapshot::blocking,
    types::LogId,
};

/// Each component owns its state, and shares those that it uses.
pub(crate) struct Components {
    pub(crate) identity: Arc<Identity>,
    pub(crate) log: LogStore,
    pub(crate) machine: Arc<dyn StateMachine>,
    pub(crate) service: Arc<dyn LeaderService>,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) replica: Arc<Replica>,
    /// The leader, as it changes.
    pub(crate) leader: watch::Receiver<Option<u64>>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) removed: RemovedMembers,
    pub(crate) leader_client: Arc<LeaderClient>,
    pub(crate) proposals: Proposals,
    pub(crate) early_commits: Arc<EarlyCommits>,
    pub(crate) read_indexes: Arc<ReadIndexes>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) transfers: Arc<LeaderTransfers>,
    pub(crate) membership: Arc<MembershipChanges>,
    pub(crate) elections: Arc<FastElections>,
    pub(crate) process_deaths: Arc<ProcessDeathDetector>,
    pub(crate) leader_silence: Arc<SilentLeaderDetector>,
    pub(crate) health: Arc<HealthMonitor>,
    pub(crate) compactor: Arc<LogCompactor>,
    pub(crate) snapshots: IncomingSnapshots,
    reserve: Reserve,
}

/// Parts that exist before the components.
pub(crate) struct Foundation {
    pub(crate) raft: Raft,
    pub(crate) applied: watch::Receiver<Option<LogId>>,
    pub(crate) identity: Arc<Identity>,
    pub(crate) links: Arc<Links>,
    pub(crate) log: LogStore,
    pub(crate) machine: Arc<dyn StateMachine>,
    pub(crate) service: Arc<dyn LeaderService>,
    /// Directory for snapshots in transfer.
    pub(crate) scratch: PathBuf,
    pub(crate) past_members: PastMembers,
}

/// Channels between components, for their tasks.
pub(crate) struct Channels {
    publishers: Publishers,
    reads: mpsc::Receiver<Waiter>,
    peer_events: mpsc::Receiver<PeerEvent>,
}

impl Components {
    pub(crate) fn new(config: &Config, foundation: Foundation) -> io::Result<(Self, Channels)> {
        let Foundation { raft, applied, identity, links, log, machine, service, scratch, .. } =
            foundation;
        let stop = Shutdown::new();
        let (leadership_in, leadership) = watch::channel(Leadership::of(&raft));
        let (leader_in, leader) = watch::channel(leadership.borrow().leader);
        let publishers = Publishers { leadership: leadership_in, leader: leader_in };

        let replica = Replica::new(identity.id(), raft, stop.clone(), leadership, applied);
        let replica = Arc::new(replica);
        let (peers, peer_events) = Peers::new(identity.id(), links, stop.clone());
        let peers = Arc::new(peers);
        let shared = || (replica.clone(), peers.clone());

        let (r, p) = shared();
        let leader_client = Arc::new(LeaderClient::new(r, p, service.clone()));
        let proposals = Proposals::new(replica.clone(), leader_client.clone());
        let early_commits = Arc::new(EarlyCommits::new(replica.clone(), log.clone()));
        let (read_indexes, reads) = ReadIndexes::new(
            replica.clone(),
            peers.links.clone(),
            leader_client.clone(),
            log.clone(),
            early_commits.clone(),
        );
        let (r, p) = shared();
        let disk_space = Arc::new(DiskSpace::new(r, p));
        let (r, p) = shared();
        let transfers = Arc::new(LeaderTransfers::new(r, p, disk_space.clone()));
        let (r, p) = shared();
        let membership = MembershipChanges::new(r, p, transfers.clone());
        let (r, p) = shared();
        let elections = Arc::new(FastElections::new(r, p, disk_space.clone()));
        let (r, p) = shared();
        let process_deaths = ProcessDeathDetector::new(r, p, elections.clone());
        let (r, p, e) = (replica.clone(), peers.clone(), elections.clone());
        let leader_silence = SilentLeaderDetector::new(r, p, e, config.heartbeat, config.election);
        let (r, p) = shared();
        let health = HealthMonitor::new(r, p, disk_space.clone(), log.clone(), machine.clone());

        let components = Self {
            lifecycle: Lifecycle::new(stop),
            leader,
            removed: RemovedMembers::load(log.clone(), identity.clone(), foundation.past_members)?,
            proposals,
            read_indexes: Arc::new(read_indexes),
            membership: Arc::new(membership),
            process_deaths: Arc::new(process_deaths),
            leader_silence: Arc::new(leader_silence),
            health: Arc::new(health),
            compactor: Arc::new(LogCompactor::new(replica.clone(), config.keep_entries)),
            snapshots: IncomingSnapshots::new(scratch),
            reserve: config.reserve.clone(),
            identity,
            log,
            machine,
            service,
            replica,
            peers,
            leader_client,
            early_commits,
            disk_space,
            transfers,
            elections,
        };
        Ok((components, Channels { publishers, reads, peer_events }))
    }

    /// Starts the tasks of all components. They run until the member ends.
    pub(crate) fn spawn_tasks(self: &Arc<Self>, channels: Channels) {
        let Channels { publishers, reads, peer_events } = channels;
        spawn("consensus-leadership", leadership_changes::follow(self.clone(), publishers));
        spawn("consensus-peer-events", self.clone().handle_peer_events(peer_events));
        let stop = self.replica.stop.clone();
        let rounds = self.read_indexes.clone().run_rounds(reads);
        spawn("consensus-read-index", async move { stop.guard(rounds).await });
        let stop = self.replica.stop.clone();
        let commits = self.early_commits.clone().run(self.peers.announcements());
        let tasks = &self.peers.links.tasks;
        tasks.spawn("consensus-early-commit", async move { _ = stop.guard(commits).await });
        spawn("consensus-leader-silence", self.leader_silence.clone().run());
        spawn("consensus-health", self.health.clone().run(self.transfers.clone()));
        let (disk_space, transfers) = (self.disk_space.clone(), self.transfers.clone());
        spawn(
            "consensus-disk-space",
            async move { disk_space.run(|| transfers.hand_over()).await },
        );
        spawn("consensus-log-compaction", self.compactor.clone().run());
        spawn("consensus-membership", self.membership.clone().run());
        // A member that is alone has no peers to wait for.
        let elections = self.elections.clone();
        spawn("consensus-first-election", async move { elections.hasten_first_election().await });
    }

    async fn handle_peer_events(self: Arc<Self>, mut events: mpsc::Receiver<PeerEvent>) {
        let stop = &self.replica.stop;
        while let Some(Some(event)) = stop.guard(events.recv()).await {
            match event {
                PeerEvent::Connected(id) => {
                    let elections = self.elections.clone();
                    spawn("consensus-first-election", async move {
                        elections.peer_connected(id).await;
                    });
                }
                PeerEvent::Disconnected(id) => {
                    let (stop, detector) = (stop.clone(), self.process_deaths.clone());
                    spawn("consensus-process-death", async move {
                        stop.guard(detector.investigate(id)).await;
                    });
                }
                // An exclusion ends the member too, with advice for the operator.
                PeerEvent::Removed if self.identity.incarnations.is_excluded() => {}
                PeerEvent::Removed => self.lifecycle.finish(Outcome::Removed),
            }
        }
    }

    /// Ends this member without an interruption for clients: transfers leadership first, closes the
    /// log last.
    pub(crate) async fn shut_down(&self) {
        self.lifecycle.begin_end();
        self.transfers.hand_over().await;
        self.reserve.end();
        self.stop_core().await;
        let machine = self.machine.clone();
        if let Err(error) = blocking(move || machine.flush()).await {
            tracing::warn!(%error, "state not flushed; its last entries will be applied again");
        }
        if let Err(error) = self.log.close().await {
            tracing::warn!(%error, "log not synced");
        }
        self.lifecycle.finish(Outcome::Stopped);
    }

    /// Ends this member as a crash of its process would.
    pub(crate) async fn kill(&self) {
        self.lifecycle.begin_end();
        self.reserve.end();
        self.replica.stop.trigger();
        self.stop_core().await;
        self.lifecycle.finish(Outcome::Stopped);
    }

    async fn stop_core(&self) {
        if let Err(error) = self.replica.raft.shutdown().await {
            tracing::warn!(%error, "Raft core not stopped in order");
        }
    }
}
