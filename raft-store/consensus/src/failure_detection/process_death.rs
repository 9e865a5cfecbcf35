//! Detection of members whose process has died, see the [module above](super).

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use proto::peer::forward_request::Request;
use stdx::backoff::Backoff;
use tokio::{
    sync::broadcast,
    time::{Instant, sleep, timeout},
};

use super::FastElections;
use crate::{net::connector::Probe, peers::Peers, replica::Replica};

/// Time to investigate a broken stream.
const INVESTIGATION_TIMEOUT: Duration = Duration::from_millis(500);
/// Delays between probes of a port. A dying process closes one socket after the other, so its port
/// may still accept a connection after its streams have broken.
const PROBE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(20));
/// Time for the other members to say whether they find a member dead, too.
const QUERY_TIMEOUT: Duration = Duration::from_millis(50);
/// Delay between such queries: the others may notice a little later.
const QUERY_INTERVAL: Duration = Duration::from_millis(3);
/// Deaths that a slow receiver of [`ProcessDeathDetector::deaths`] may miss.
const DEATH_CAPACITY: usize = 64;

/// Reports dead members, and has them replaced when they led.
pub(crate) struct ProcessDeathDetector {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    elections: Arc<FastElections>,
    deaths: broadcast::Sender<u64>,
}

impl ProcessDeathDetector {
    pub(crate) fn new(
        replica: Arc<Replica>,
        peers: Arc<Peers>,
        elections: Arc<FastElections>,
    ) -> Self {
        Self { replica, peers, elections, deaths: broadcast::Sender::new(DEATH_CAPACITY) }
    }

    /// Ids of members that were found dead.
    pub(crate) fn deaths(&self) -> broadcast::Receiver<u64> {
        self.deaths.subscribe()
    }

    /// Investigates a member whose control stream has broken.
    pub(crate) async fn investigate(&self, id: u64) {
        if self.refuses_connections(id).await {
            tokio::join!(self.elections.replace(id), self.report(id));
        }
    }

    /// Whether this member, too, finds another one dead: the control stream is broken and the port
    /// refuses connections.
    pub(crate) async fn confirms_death(&self, id: u64) -> bool {
        let Some(link) = self.peers.links.get(id) else { return false };
        !link.is_up() && link.connector.probe().await == Probe::Refused
    }

    /// Probes a member's port until it refuses. Gives up when the member does not answer, or is
    /// connected again.
    async fn refuses_connections(&self, id: u64) -> bool {
        let Some(link) = self.peers.links.get(id) else { return false };
        let end = Instant::now() + INVESTIGATION_TIMEOUT;
        let mut backoff = PROBE_BACKOFF;
        while Instant::now() < end && !link.is_up() {
            match link.connector.probe().await {
                Probe::Refused => return true,
                Probe::NoAnswer => return false,
                Probe::Listening => backoff.sleep().await,
            }
        }
        false
    }

    /// Reports a member as dead if the other members agree.
    async fn report(&self, id: u64) {
        let (peer, started) = (format!("{id:x}"), Instant::now());
        if !self.is_death_confirmed(id).await {
            tracing::warn!(peer, "peer refuses connections, but other members do not find it dead");
            return;
        }
        tracing::warn!(peer, took = ?started.elapsed(), "peer process is dead");
        if self.deaths.send(id).is_err() {
            tracing::trace!(peer, "death of a peer has no receiver");
        }
    }

    /// Asks the other members until they agree that a member is dead, it is connected again, or the
    /// time is up.
    async fn is_death_confirmed(&self, id: u64) -> bool {
        let end = Instant::now() + INVESTIGATION_TIMEOUT;
        while Instant::now() < end {
            if self.peers.links.get(id).is_none_or(|link| link.is_up()) {
                return false;
            }
            if self.has_majority_against(id).await {
                return true;
            }
            sleep(QUERY_INTERVAL).await;
        }
        false
    }

    /// Whether a majority of the voters, this member included, finds a member dead, and no response
    /// says otherwise.
    async fn has_majority_against(&self, dead: u64) -> bool {
        let membership = self.replica.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let members = membership.nodes().map(|(id, _)| *id);
        let others = members.filter(|id| *id != self.replica.id && *id != dead);
        let queries = others.map(|id| async move {
            let query = self.peers.request(id, None, Request::IsDead(dead));
            let response = timeout(QUERY_TIMEOUT + self.peers.links.round_trip() * 3, query).await;
            Some((id, response.ok()?.ok()?.is_dead))
        });
        let responses: Vec<(u64, bool)> = join_all(queries).await.into_iter().flatten().collect();
        let responding = responses.iter().filter(|(id, _)| voters.contains(id)).count();
        let agreeing = responding + usize::from(voters.contains(&self.replica.id));
        responses.iter().all(|(_, is_dead)| *is_dead) && agreeing > voters.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::cluster::{Cluster, free_port};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_member_that_is_unreachable_for_one_other_is_not_reported_as_dead() {
        let mut cluster = Cluster::start(3).await;
        let leader = cluster.leader().await;
        let [here, other] = cluster.others(leader)[..] else { panic!("three members") };
        cluster.wait_connected().await;
        let (id, components) = (cluster.id(other), cluster.handle(here).components.clone());
        // A port without a listener, as behind a firewall that rejects connections between these
        // two members.
        let refusing = vec![format!("https://127.0.0.1:{}", free_port())];
        components.peers.links.link(id, &refusing).set_up(false);
        let detector = &components.process_deaths;
        let mut deaths = detector.deaths();
        detector.investigate(id).await;
        assert!(deaths.try_recv().is_err(), "the leader still reaches it");
        cluster.kill(other).await;
        detector.investigate(id).await;
        assert_eq!(deaths.try_recv(), Ok(id));
    }
}
