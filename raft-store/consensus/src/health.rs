//! Health messages: several times a second, members tell each other how slow their disks are,
//! whether they are short of space, and a hash of everything that led to their state.
//!
//! The hashes detect *divergence*. Two members differ when they know hashes for the same log
//! position that are not the same. Their states are then no longer copies of each other, and never
//! will be again. The verdict depends on how many of the voters a member differs from:
//!
//! * From a majority: its own state is wrong, because it belongs to no majority of equal states.
//! * From fewer, and the remaining voters are a majority: the others' states are wrong.
//! * Otherwise no majority of equal states is known, and no member can tell which state is right.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use proto::peer::{Pulse, forward_request::Request};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, timeout},
};

use crate::{
    Divergence, StateMachine, disk_space::DiskSpace, leader_transfer::LeaderTransfers,
    log::LogStore, peers::Peers, replica::Replica, slow_disk::SlowDiskPolicy,
};

/// Time between messages to a member.
const EXCHANGE_INTERVAL: Duration = Duration::from_millis(250);
/// Time for a member's response.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(1);

/// Exchanges health messages.
pub(crate) struct HealthMonitor {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    disk_space: Arc<DiskSpace>,
    log: LogStore,
    machine: Arc<dyn StateMachine>,
    divergence: watch::Sender<Option<Divergence>>,
}

/// Reports of the other members.
#[derive(Default)]
struct Reports {
    /// 99th percentile of their fsyncs; members with too few are missing.
    fsync_p99: BTreeMap<u64, Duration>,
    /// Members whose state has been found to differ from the local one.
    different: BTreeSet<u64>,
}

impl HealthMonitor {
    pub(crate) fn new(
        replica: Arc<Replica>,
        peers: Arc<Peers>,
        disk_space: Arc<DiskSpace>,
        log: LogStore,
        machine: Arc<dyn StateMachine>,
    ) -> Self {
        Self { replica, peers, disk_space, log, machine, divergence: watch::Sender::new(None) }
    }

    pub(crate) fn divergence(&self) -> watch::Receiver<Option<Divergence>> {
        self.divergence.subscribe()
    }

    /// Exchanges messages with all members, and acts on them, until this member ends.
    pub(crate) async fn run(self: Arc<Self>, transfers: Arc<LeaderTransfers>) {
        let mut policy = SlowDiskPolicy::default();
        let mut reports = Reports::default();
        let mut interval = tokio::time::interval(EXCHANGE_INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while self.replica.stop.guard(interval.tick()).await.is_some() {
            self.collect(&mut reports).await;
            self.judge_divergence(&reports.different);
            self.move_from_slow_disk(&mut policy, &reports.fsync_p99, &transfers).await;
        }
    }

    /// This member's message.
    pub(crate) fn message(&self) -> Pulse {
        let fsync = self.log.fsync_p99().map_or(0, |fsync| fsync.as_micros());
        let (applied, digest) = self.machine.digest().unwrap_or_default();
        let fsync_p99_us = u64::try_from(fsync).unwrap_or(u64::MAX);
        Pulse { fsync_p99_us, applied, digest, is_short: self.disk_space.is_short() }
    }

    async fn collect(&self, reports: &mut Reports) {
        let membership = self.replica.membership();
        reports.different.retain(|id| membership.get_node(id).is_some());
        reports.fsync_p99.retain(|id, _| membership.get_node(id).is_some());
        let others = membership.nodes().map(|(id, _)| *id).filter(|id| *id != self.replica.id);
        let exchanges = others.map(|id| async move { (id, self.exchange(id).await) });
        for (id, message) in join_all(exchanges).await {
            let Some(message) = message else {
                // The last report of a silent member must not make it the next leader.
                reports.fsync_p99.remove(&id);
                continue;
            };
            match message.fsync_p99_us {
                0 => reports.fsync_p99.remove(&id),
                micros => reports.fsync_p99.insert(id, Duration::from_micros(micros)),
            };
            if self.is_different(&message) {
                reports.different.insert(id);
            }
            self.disk_space.set_other(id, message.is_short);
        }
    }

    /// Sends a message to a connected member; returns that member's own.
    async fn exchange(&self, id: u64) -> Option<Pulse> {
        if !self.peers.is_connected(id) {
            return None;
        }
        let request = self.peers.request(id, None, Request::Pulse(self.message()));
        let started = Instant::now();
        let response = timeout(EXCHANGE_TIMEOUT, request).await.ok()?.ok()?;
        self.peers.links.get(id)?.round_trips.record(started.elapsed());
        response.pulse
    }

    /// Whether a reported state differs from the local one at the same position.
    fn is_different(&self, message: &Pulse) -> bool {
        let known = message.digest != 0;
        let here = known.then(|| self.machine.digest_at(message.applied)).flatten();
        here.is_some_and(|here| here != message.digest)
    }

    fn judge_divergence(&self, different: &BTreeSet<u64>) {
        let Some(verdict) = verdict(&self.replica.voters(), different) else { return };
        self.divergence.send_if_modified(|old| {
            // A member whose own state is wrong cannot judge others.
            let is_new = *old != Some(Divergence::Here) && old.as_ref() != Some(&verdict);
            if is_new {
                tracing::error!(?verdict, "states of members have diverged");
                *old = Some(verdict);
            }
            is_new
        });
    }

    async fn move_from_slow_disk(
        &self,
        policy: &mut SlowDiskPolicy,
        fsync_p99: &BTreeMap<u64, Duration>,
        transfers: &LeaderTransfers,
    ) {
        let leader = if self.replica.is_leader() { self.log.fsync_p99() } else { None };
        let could_lead = |id: &u64| {
            *id != self.replica.id
                && self.replica.is_in_sync(*id)
                && self.disk_space.is_sufficient(*id)
        };
        let voters = self.replica.voters().into_iter().filter(could_lead);
        let followers: Vec<_> = voters.filter_map(|id| Some((id, *fsync_p99.get(&id)?))).collect();
        let Some(to) = policy.successor(Instant::now(), leader, &followers) else { return };
        tracing::warn!(?leader, to = format!("{to:x}"), "disk is slow, transferring leadership");
        if let Err(error) = transfers.transfer_to(to).await {
            tracing::warn!(error = stdx::chain(&error), "leadership not transferred");
        }
    }
}

/// Judges members whose states differ from the local one, see the [module](self).
fn verdict(voters: &[u64], different: &BTreeSet<u64>) -> Option<Divergence> {
    if different.is_empty() {
        return None;
    }
    let majority = voters.len() / 2 + 1;
    let against = voters.iter().filter(|id| different.contains(id)).count();
    let members = different.iter().copied().collect();
    Some(if against >= majority {
        Divergence::Here
    } else if voters.len() - against < majority {
        Divergence::Split(members)
    } else {
        Divergence::Elsewhere(members)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(voters: &[u64], different: &[u64]) -> Option<Divergence> {
        verdict(voters, &different.iter().copied().collect())
    }

    #[test]
    fn the_state_that_a_majority_has_is_right() {
        assert_eq!(judge(&[1, 2, 3], &[]), None);
        assert_eq!(judge(&[1, 2, 3], &[2]), Some(Divergence::Elsewhere(vec![2])));
        assert_eq!(judge(&[1, 2, 3], &[2, 3]), Some(Divergence::Here));
    }

    #[test]
    fn without_a_majority_no_state_is_right() {
        assert_eq!(judge(&[1, 2], &[2]), Some(Divergence::Split(vec![2])));
        assert_eq!(judge(&[1, 2, 3, 4], &[3, 4]), Some(Divergence::Split(vec![3, 4])));
    }

    #[test]
    fn learners_do_not_count() {
        assert_eq!(judge(&[1], &[8, 9]), Some(Divergence::Elsewhere(vec![8, 9])));
    }
}
