//! End of a run: all faults have ended, and the cluster must recover.

use std::collections::BTreeSet;

use proto::etcdserverpb::{PutRequest, RangeRequest};

use super::Cluster;
use crate::{clients::Endpoint, evidence::FinalState};

/// Virtual time to elect a leader, and then to accept a write through each member.
const RECOVERY_MS: u64 = 15_000;
/// Virtual time for leases to expire and for watches to deliver the last events.
const DRAIN_MS: u64 = 8_000;
/// Virtual time to complete a change of voters.
const CHANGE_MS: u64 = 1_000;

impl Cluster {
    /// Waits for the recovery, and records what fails.
    pub(super) fn recover(&mut self) {
        let end = self.now + RECOVERY_MS;
        while self.now < end && !self.has_recovered() {
            self.restart_stopped();
            self.step();
        }
        if !self.has_recovered() {
            let statuses = self.describe();
            self.fail(format!("the cluster did not recover: {statuses}"));
            return;
        }
        self.write_through_all();
        self.clients.stop();
        let end = self.now + DRAIN_MS;
        while self.now < end && !self.is_drained() {
            // A member that was shut down may end only now.
            self.restart_stopped();
            self.step();
        }
        if !self.is_drained() {
            let left = self.describe();
            self.fail(format!("leases did not expire or watches are incomplete: {left}"));
        }
        if self.recorder.with(|evidence| evidence.is_joint()) {
            self.advance(CHANGE_MS);
        }
        self.clients.stop_watching();
        // Requests that were in progress when the clients stopped may be committed while members
        // are read. Then all members are read again, until they have the same revision or the time
        // is up.
        let end = self.now + DRAIN_MS;
        let mut final_states = self.final_states();
        while self.now < end && !is_of_one_revision(&final_states) {
            self.step();
            final_states = self.final_states();
        }
        self.recorder.with(|evidence| evidence.final_states = final_states);
    }

    pub(super) fn fail(&mut self, what: String) {
        self.log_event(&what);
        self.recorder.with(|evidence| evidence.liveness_failures.push(what));
    }

    /// Members that must be running: all that are not being removed.
    pub(super) fn expected_members(&self) -> Vec<usize> {
        let stays = |at: &usize| !self.leaving.contains(at);
        (0..self.members.len()).filter(stays).filter(|at| self.is_member(*at)).collect()
    }

    /// Whether a member belongs to the cluster, according to the leader.
    fn is_member(&self, at: usize) -> bool {
        self.leader().is_none() || self.listed_id(at).is_some()
    }

    /// Whether there is a leader, and all others follow it and have applied nearly all its entries.
    pub(super) fn has_recovered(&self) -> bool {
        let Some(leader) = self.leader().and_then(|at| self.members[at].handle()) else {
            return false;
        };
        let of_leader = leader.status();
        let near = of_leader.applied.saturating_sub(50);
        self.expected_members().into_iter().all(|at| {
            self.members[at].handle().is_some_and(|handle| {
                let status = handle.status();
                status.leader == Some(of_leader.id)
                    && status.term == of_leader.term
                    && status.applied >= near
            })
        })
    }

    /// Whether all members have applied the same entries, no lease is left, and all watches are
    /// complete.
    fn is_drained(&self) -> bool {
        let mut places = BTreeSet::new();
        for at in self.expected_members() {
            let Some(handle) = self.members[at].handle() else { return false };
            if !handle.lease_leases().is_empty() {
                return false;
            }
            places.insert((handle.status().applied, handle.revision()));
        }
        let revision = places.last().map_or(0, |(_, revision)| *revision);
        places.len() == 1
            && self.recorder.with(|evidence| evidence.are_watches_complete("", revision))
    }

    /// Writes through every member. A member that is just installing a snapshot cannot tell the
    /// outcome of a write; then the write is repeated.
    fn write_through_all(&mut self) {
        for at in self.expected_members() {
            let end = self.now + RECOVERY_MS;
            let mut last = "not asked".to_owned();
            while self.now < end {
                last = match self.write_through(at, end) {
                    Ok(()) => break,
                    Err(why) => why,
                };
            }
            if self.now >= end {
                self.fail(format!("m{at} accepts no writes: {last}"));
            }
        }
    }

    fn write_through(&mut self, at: usize, end: u64) -> Result<(), String> {
        self.restart_stopped();
        self.step();
        let Some(Endpoint { runtime, store }) = self.endpoints.get(at) else {
            return Err("it does not run".to_owned());
        };
        let (key, value) = (format!("end/{at}").into(), "written".into());
        let request = PutRequest { key, value, ..Default::default() };
        let mut writing = runtime.spawn(async move { store.put(request).await });
        while self.now < end && !writing.is_finished() {
            self.step();
        }
        match futures::FutureExt::now_or_never(&mut writing) {
            Some(Ok(Ok(_))) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    }

    fn final_states(&mut self) -> Vec<FinalState> {
        let mut final_states = Vec::new();
        for at in self.expected_members() {
            let Some(Endpoint { runtime, store }) = self.endpoints.get(at) else { continue };
            let all = RangeRequest {
                key: "\0".into(),
                range_end: "\0".into(),
                serializable: true,
                ..Default::default()
            };
            let (leases, asked) = (store.lease_leases(), store.clone());
            let mut reading = runtime.spawn(async move { asked.range(all).await });
            while !reading.is_finished() {
                self.step();
            }
            let Some(Ok(Ok(found))) = futures::FutureExt::now_or_never(&mut reading) else {
                self.fail(format!("m{at} cannot be read"));
                continue;
            };
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let keys = found.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value), kv.mod_revision));
            final_states.push(FinalState {
                member: at,
                revision: found.header.as_ref().map_or(0, |header| header.revision),
                keys: keys.collect(),
                leases,
                members: store.status().members.iter().map(|member| member.id).collect(),
            });
        }
        final_states
    }

    /// Describes all members, for error messages.
    pub(super) fn describe(&self) -> String {
        let one = |member: &crate::member::Member| {
            let Some(handle) = member.handle() else { return format!("m{} is down", member.at) };
            let status = handle.status();
            format!(
                "m{}: {:?} of term {} after {:x?}, applied {} of {}, revision {}, leases {:?}",
                member.at,
                status.role,
                status.term,
                status.leader,
                status.applied,
                status.last_log,
                handle.revision(),
                handle.lease_leases(),
            )
        };
        let all: Vec<String> = self.members.iter().map(one).collect();
        let leaving = &self.leaving;
        format!("{}; leaving {leaving:?}", all.join("; "))
    }
}

fn is_of_one_revision(final_states: &[FinalState]) -> bool {
    final_states.iter().all(|end| end.revision == final_states[0].revision)
}
