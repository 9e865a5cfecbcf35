//! Detection of leaders whose host is down or cut off, see the [module above](super).

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::{FastElections, election_timeout::ElectionTimeout, message_gaps::MessageGaps};
use crate::{config::DEFAULT_ELECTION, net::connector::Probe, peers::Peers, replica::Replica};

/// Time between checks once the leader is about to count as silent.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Time between checks before that. They only notice when this process does not run.
const MAX_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A check that comes later than planned by more than this shows that this process did not run.
const MIN_STALL: Duration = Duration::from_millis(15);
/// Time for the host of a silent leader to complete a connection, besides two round trips.
const PROBE_TIMEOUT: Duration = Duration::from_millis(60);
/// Delay before the same leader is investigated again.
const INVESTIGATION_DELAY: Duration = Duration::from_millis(100);
/// Terms in a row without a leader that each lengthen the next election.
const MAX_UNDECIDED_TERMS: u32 = 4;
/// Election timeouts that a failover may take: one to notice a frozen leader, and two for split votes.
const FAILOVER_TIMEOUTS: u32 = 3;

/// Replaces leaders that are silent.
pub(crate) struct SilentLeaderDetector {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    elections: Arc<FastElections>,
    gaps: MessageGaps,
    heartbeat: Duration,
    election_timeout: ElectionTimeout,
}

/// The leader's silence, and the limit above which it counts as silent.
struct Silence {
    leader: u64,
    lasts: Duration,
    limit: Duration,
}

impl SilentLeaderDetector {
    pub(crate) fn new(
        replica: Arc<Replica>,
        peers: Arc<Peers>,
        elections: Arc<FastElections>,
        heartbeat: Duration,
        election_timeout: Duration,
    ) -> Self {
        let gaps = MessageGaps::default();
        let election_timeout = ElectionTimeout::new(election_timeout);
        Self { replica, peers, elections, gaps, heartbeat, election_timeout }
    }

    /// An append request or heartbeat has arrived. Only the leader's count: a former leader's
    /// stream may still deliver what was sent before its host was cut off.
    pub(crate) fn message_received(&self, from: u64) {
        if self.replica.leadership().leader == Some(from) {
            self.gaps.record(from, Instant::now());
        }
    }

    /// A member begins to lead, or has opened a new stream of append requests.
    pub(crate) fn stream_started(&self, from: u64) {
        if self.gaps.silence(from, Instant::now()).is_none() {
            self.message_received(from);
        }
        self.gaps.restart(from, Instant::now());
    }

    /// Whether this member has lost the leader: there is none, it is silent, or not connected.
    pub(crate) fn has_lost_leader(&self) -> bool {
        let Some(leader) = self.replica.leadership().leader else { return true };
        leader != self.replica.id
            && (!self.peers.is_connected(leader) || self.silent_leader() == Some(leader))
    }

    /// Whether the leader has been silent for longer than its replacement takes. Without a majority no pre-vote
    /// succeeds, so the term stays and Raft names that leader for ever, also after a restart.
    pub(crate) fn is_successor_overdue(&self) -> bool {
        match self.silence() {
            Some(silence) => silence.lasts > self.election_timeout() * FAILOVER_TIMEOUTS,
            None => self.replica.leadership().leader.is_some() && self.has_lost_leader(),
        }
    }

    fn silent_leader(&self) -> Option<u64> {
        let silence = self.silence()?;
        (silence.lasts > silence.limit).then_some(silence.leader)
    }

    /// `None` when this member leads, or no leader is known or has sent anything.
    fn silence(&self) -> Option<Silence> {
        let leader =
            self.replica.leadership().leader.filter(|leader| *leader != self.replica.id)?;
        let lasts = self.gaps.silence(leader, Instant::now())?;
        Some(Silence { leader, lasts, limit: self.limit() })
    }

    fn limit(&self) -> Duration {
        silence_limit(self.heartbeat, self.election_timeout.configured, self.gaps.longest())
    }

    fn election_timeout(&self) -> Duration {
        // openraft sends a heartbeat at the first tick after the interval.
        let delay = self.gaps.longest().saturating_sub(self.heartbeat * 5 / 4);
        self.election_timeout.get(delay, self.peers.links.round_trip()).max(self.limit() * 2)
    }

    /// Checks the leader until this member ends.
    pub(crate) async fn run(self: Arc<Self>) {
        let timer = self.replica.stop.guard(self.run_election_timer());
        futures::future::join(self.check_leader(), timer).await;
    }

    /// Raft's randomised election timer, for what fast elections leave undecided.
    async fn run_election_timer(&self) {
        if self.election_timeout.configured != DEFAULT_ELECTION {
            // openraft's timer has the configured timeout.
            return;
        }
        let mut leadership = self.replica.watch_leadership();
        let mut led_term = self.replica.leadership().term;
        loop {
            self.wait_while_leading().await;
            let now = *leadership.borrow_and_update();
            if now.leader.is_some() {
                led_term = now.term;
            }
            // Delays protect a leader, but don't prolong the time without one. Undecided terms do: votes may be slow.
            let undecided = u32::try_from(now.term.saturating_sub(led_term)).unwrap_or(u32::MAX);
            let limit = DEFAULT_ELECTION * undecided.clamp(1, MAX_UNDECIDED_TERMS)
                + self.peers.links.round_trip() * 4;
            let percent = 100 + u32::try_from(stdx::simulated::random() % 50).unwrap_or(0);
            match timeout(limit * percent / 100, leadership.changed()).await {
                Ok(Ok(())) => continue,
                Ok(Err(_)) => return,
                Err(_) => {}
            }
            let is_lost = self.silence().is_none_or(|it| it.lasts > self.election_timeout());
            if !is_lost || now.leader == Some(self.replica.id) {
                continue;
            }
            self.elections.time_out(now.leader, limit).await;
        }
    }

    /// Records the time since `due` if it shows that this process did not run; returns whether it does.
    fn record_stall(&self, due: Instant) -> bool {
        let late = due.elapsed();
        if late > MIN_STALL {
            self.gaps.add_stall(late);
            self.election_timeout.record_delay(late);
        }
        late > MIN_STALL
    }

    async fn check_leader(&self) {
        let stop = &self.replica.stop;
        let mut logged_term = None;
        let mut next_check = Instant::now();
        let mut next_investigation = next_check;
        while stop.guard(sleep_until(next_check)).await.is_some() {
            self.record_stall(next_check);
            if Instant::now() >= next_investigation
                && let Some(leader) = self.silent_leader()
            {
                if stop.guard(self.investigate(leader, &mut logged_term)).await.is_none() {
                    return;
                }
                next_investigation = Instant::now() + INVESTIGATION_DELAY;
            }
            stop.guard(self.wait_while_leading()).await;
            next_check = Instant::now() + self.check_interval();
        }
    }

    /// A leader has nothing to check.
    async fn wait_while_leading(&self) {
        let mut leadership = self.replica.watch_leadership();
        _ = leadership.wait_for(|now| now.leader != Some(self.replica.id)).await;
    }

    /// Time until the leader could be silent, if no message comes from now on.
    fn check_interval(&self) -> Duration {
        self.silence().map_or(MAX_CHECK_INTERVAL, |silence| {
            let left = silence.limit.saturating_sub(silence.lasts);
            left.clamp(MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL)
        })
    }

    /// Probes a member's port; `None` if a timeout proves nothing, because this process did not run.
    async fn probe(&self, id: u64) -> Option<Probe> {
        let link = self.peers.links.get(id)?;
        let deadline = Instant::now() + PROBE_TIMEOUT + link.round_trips.usual() * 2;
        let probe = timeout_at(deadline, link.connector.probe()).await.ok();
        let has_stalled = self.record_stall(deadline);
        probe.or((!has_stalled).then_some(Probe::NoAnswer))
    }

    /// Whether a member's port accepts connections, or may.
    pub(crate) async fn is_listening(&self, id: u64) -> bool {
        self.peers.links.get(id).is_some()
            && matches!(self.probe(id).await, Some(Probe::Listening) | None)
    }

    /// Probes a silent leader's host. Replaces the leader if the host does not answer, or if the
    /// silence is too long even for a slow leader.
    async fn investigate(&self, leader: u64, logged_term: &mut Option<u64>) {
        let probe = self.probe(leader).await;
        if probe.is_none() && self.silence().is_some_and(|it| it.lasts < self.election_timeout()) {
            return;
        }
        let host_answers = probe == Some(Probe::Listening);
        if !host_answers {
            self.gaps.interrupt(leader);
        }
        let silence = self.gaps.silence(leader, Instant::now()).unwrap_or_default();
        let limit_if_slow = self.election_timeout();
        if self.silent_leader() != Some(leader) || (host_answers && silence < limit_if_slow) {
            return;
        }
        let term = self.replica.leadership().term;
        if logged_term.replace(term) != Some(term) {
            tracing::warn!(
                leader = format!("{leader:x}"),
                ?silence,
                longest_gap = ?self.gaps.longest(),
                host_answers,
                "leader unreachable, starting election"
            );
        }
        self.elections.replace(leader).await;
        if host_answers && self.replica.leadership().term > term {
            self.election_timeout.back_off(limit_if_slow);
        }
    }
}

/// The silence after which a leader is investigated. It adapts to the usual gaps, unless an
/// election timeout is configured: then it is at least that.
fn silence_limit(
    heartbeat: Duration,
    election_timeout: Duration,
    longest_gap: Duration,
) -> Duration {
    let usual = (heartbeat * 3).max(longest_gap * 2 + heartbeat / 2);
    if election_timeout == DEFAULT_ELECTION {
        usual.min(election_timeout * 2)
    } else {
        usual.max(election_timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::cluster::{Cluster, wait_until};

    const MS: fn(u64) -> Duration = Duration::from_millis;

    #[test]
    fn the_silence_limit_adapts_to_the_longest_gap() {
        assert_eq!(silence_limit(MS(50), DEFAULT_ELECTION, MS(52)), MS(150));
        assert_eq!(silence_limit(MS(50), DEFAULT_ELECTION, MS(200)), MS(425));
        assert_eq!(silence_limit(MS(50), DEFAULT_ELECTION, MS(5000)), DEFAULT_ELECTION * 2);
    }

    #[test]
    fn the_silence_limit_is_at_least_a_configured_election_timeout() {
        assert_eq!(silence_limit(MS(100), MS(1000), MS(110)), MS(1000));
        assert_eq!(silence_limit(MS(100), MS(1000), MS(900)), MS(1850));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn messages_of_other_members_do_not_count_as_the_leaders() {
        let cluster = Cluster::start(3).await;
        let leader = cluster.leader().await;
        let [here, other] = cluster.others(leader)[..] else { panic!("three members") };
        let detector = &cluster.handle(here).components.leader_silence;
        wait_until("the leader has sent something", || detector.silence().is_some()).await;
        detector.message_received(cluster.id(other));
        assert!(detector.silence().is_some());
    }
}
