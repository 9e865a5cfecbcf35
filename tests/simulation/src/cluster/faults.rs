//! Injection of faults, and their ends.

use store::Initial;

use super::Cluster;
use crate::{
    clients::Endpoint,
    evidence::Change,
    net::{LAN, Quality},
    schedule::{Fault, MAX_MEMBERS, Target},
};

/// End of a fault.
#[derive(Debug)]
pub(super) enum Undo {
    Start(usize),
    PowerOn(usize),
    Mend(Vec<(usize, usize)>),
    RestoreNetwork,
    Resume(usize),
    RestoreDisk(usize),
}

impl Cluster {
    /// Injects a fault, or performs an operator's action.
    pub(super) fn inject(&mut self, fault: Fault) {
        let target = self.target_of(&fault);
        self.log_event(&format!(
            "{fault:?}{}",
            target.map(|at| format!(": m{at}")).unwrap_or_default()
        ));
        match (fault, target) {
            (Fault::TotalPowerLoss { down }, _) => {
                for at in 0..self.members.len() {
                    self.lose_power(at, down);
                }
            }
            (Fault::Split { one, other, lasts }, _) => {
                self.cut(vec![(one, other), (other, one)], lasts);
            }
            (Fault::DegradedNetwork { delay, loss, lasts }, _) => {
                self.net.set_quality(Quality { delay: (1, delay), loss });
                self.undo_after(lasts, Undo::RestoreNetwork);
            }
            (Fault::Reset { one, other }, _) => self.net.reset(one, other),
            (Fault::Transfer { to }, _) => self.transfer(to),
            (Fault::Add, _) => self.add(),
            (Fault::CompactKeys { keep }, _) => self.compact_keys(keep),
            (_, None) => self.log_event("no member to target"),
            (fault, Some(at)) => self.inject_into(fault, at),
        }
    }

    fn inject_into(&mut self, fault: Fault, at: usize) {
        match fault {
            Fault::Kill { down, .. } => {
                self.kill(at);
                self.undo_after(down, Undo::Start(at));
            }
            Fault::Restart { down, .. } => {
                self.members[at].shut_down();
                self.undo_after(down, Undo::Start(at));
            }
            Fault::PowerLoss { down, .. } => self.lose_power(at, down),
            Fault::Isolate { lasts, .. } => self.isolate(at, lasts),
            Fault::OneWay { inbound, lasts, .. } => {
                let one = |other| if inbound { (other, at) } else { (at, other) };
                self.cut(self.others(at).map(one).collect(), lasts);
            }
            Fault::Pause { lasts, .. } => {
                self.members[at].pause();
                self.undo_after(lasts, Undo::Resume(at));
            }
            Fault::SlowDisk { by, lasts, .. } => {
                self.members[at].disk.slow_down(std::time::Duration::from_millis(by));
                self.undo_after(lasts, Undo::RestoreDisk(at));
            }
            Fault::DiskError { down, .. } => {
                self.members[at].disk.fail();
                self.undo_after(down + 200, Undo::Start(at));
            }
            Fault::Remove { .. } => self.remove(at),
            Fault::CompactLog { .. } => self.compact_log(at),
            other => self.log_event(&format!("{other:?} has no single target")),
        }
    }

    /// Returns the running member that a fault hits.
    fn target_of(&self, fault: &Fault) -> Option<usize> {
        let target = match fault {
            Fault::Kill { target, .. }
            | Fault::Restart { target, .. }
            | Fault::PowerLoss { target, .. }
            | Fault::Isolate { target, .. }
            | Fault::OneWay { target, .. }
            | Fault::Pause { target, .. }
            | Fault::SlowDisk { target, .. }
            | Fault::DiskError { target, .. }
            | Fault::Remove { target }
            | Fault::CompactLog { target } => *target,
            _ => return None,
        };
        let leader = self.leader();
        let run = self.members.iter().filter(|member| member.is_running()).map(|one| one.at);
        let follow: Vec<usize> = run.filter(|at| Some(*at) != leader).collect();
        match target {
            Target::Leader => leader,
            Target::Follower(number) => (!follow.is_empty()).then(|| follow[number % follow.len()]),
        }
    }

    fn others(&self, at: usize) -> impl Iterator<Item = usize> + use<> {
        (0..MAX_MEMBERS).filter(move |other| *other != at)
    }

    pub(super) fn isolate(&mut self, at: usize, lasts: u64) {
        let both = self.others(at).flat_map(|other| [(at, other), (other, at)]);
        self.cut(both.collect(), lasts);
    }

    pub(super) fn lose_power(&mut self, at: usize, down: u64) {
        if !self.members[at].is_running() {
            return;
        }
        self.net.power_off(at);
        self.endpoints.set(at, None);
        self.members[at].crash();
        let lost = self.members[at].disk.lose_power();
        if lost > 0 {
            self.log_event(&format!("m{at} lost {lost} writes"));
        }
        // The host has power for a while before its process starts.
        self.undo_after(down / 2 + 1, Undo::PowerOn(at));
        self.undo_after(down + 1, Undo::Start(at));
    }

    fn cut(&mut self, links: Vec<(usize, usize)>, lasts: u64) {
        links.iter().for_each(|(from, to)| self.net.cut(*from, *to));
        self.undo_after(lasts, Undo::Mend(links));
    }

    fn undo_after(&mut self, after: u64, undo: Undo) {
        self.undos += 1;
        self.undo.insert((self.now + after.max(1), self.undos), undo);
    }

    pub(super) fn undo(&mut self, undo: Undo) {
        match undo {
            Undo::Start(at) => {
                if !self.members[at].is_running() && !self.disabled.contains(&at) {
                    self.log_event(&format!("m{at} starts"));
                    self.start(at);
                }
            }
            Undo::PowerOn(at) => self.net.power_on(at),
            Undo::Mend(links) => links.iter().for_each(|(from, to)| self.net.mend(*from, *to)),
            Undo::RestoreNetwork => self.net.set_quality(LAN),
            Undo::Resume(at) => {
                let now = self.now;
                self.members[at].resume(now);
            }
            Undo::RestoreDisk(at) => self.members[at].disk.slow_down(std::time::Duration::ZERO),
        }
    }

    /// Ends all current faults.
    pub(super) fn heal_all(&mut self) {
        self.log_event("all faults end");
        let undo = std::mem::take(&mut self.undo);
        undo.into_values().for_each(|one| self.undo(one));
        for from in 0..MAX_MEMBERS {
            (0..MAX_MEMBERS).for_each(|to| self.net.mend(from, to));
        }
        self.members.iter().for_each(|member| member.disk.repair());
    }

    /// Starts all members that are down and not removed.
    pub(super) fn restart_stopped(&mut self) {
        (0..self.members.len()).for_each(|at| self.undo(Undo::Start(at)));
    }

    fn transfer(&mut self, to: usize) {
        let (Some(leader), true) = (self.leader(), to < self.members.len()) else { return };
        let Some(Endpoint { runtime, store }) = self.endpoints.get(leader) else { return };
        let Some(id) = self.id(to) else { return };
        runtime.spawn(async move { store.transfer_leader(id).await.is_ok() });
    }

    fn compact_log(&self, at: usize) {
        let Some(Endpoint { runtime, store }) = self.endpoints.get(at) else { return };
        runtime.spawn(async move { store.consensus().compact_log().await.is_ok() });
    }

    fn compact_keys(&self, keep: i64) {
        let Some(at) = self.endpoints.next(0) else { return };
        let Some(Endpoint { runtime, store }) = self.endpoints.get(at) else { return };
        let revision = (store.revision() - keep).max(1);
        let request = proto::etcdserverpb::CompactionRequest { revision, ..Default::default() };
        runtime.spawn(async move { store.compact(request).await.is_ok() });
    }

    /// Adds a member, and starts it.
    fn add(&mut self) {
        let at = self.members.len();
        if at >= MAX_MEMBERS {
            return self.log_event("no member added: there are enough");
        }
        let Some(Endpoint { runtime, store }) =
            self.endpoints.next(0).and_then(|at| self.endpoints.get(at))
        else {
            return;
        };
        self.prepare(at, Initial::Existing);
        let urls = self.members[at].config.peer_urls.clone();
        let recorder = self.recorder.clone();
        runtime.spawn(async move {
            if let Ok(added) = Box::pin(store.member_add(urls, false)).await {
                recorder.with(|evidence| {
                    let done = Some(evidence.now);
                    evidence.changes.push(Change { id: added.id, adds: true, done });
                });
            }
        });
        // Perhaps before it is added.
        self.undo_after(50, Undo::Start(at));
    }

    fn remove(&mut self, at: usize) {
        let left = self.members.len() - self.leaving.len();
        if left <= 2 {
            return self.log_event("no member removed: there are too few");
        }
        let Some(asked) = self.endpoints.next(at).and_then(|at| self.endpoints.get(at)) else {
            return;
        };
        let Some(id) = self.id(at) else { return };
        self.leaving.insert(at);
        let recorder = self.recorder.clone();
        recorder.with(|evidence| evidence.changes.push(Change { id, adds: false, done: None }));
        let Endpoint { runtime, store } = asked;
        runtime.spawn(async move {
            if Box::pin(store.member_remove(id)).await.is_ok() {
                acknowledge_removal(&recorder, id);
            }
        });
    }
}

fn acknowledge_removal(recorder: &crate::evidence::Recorder, id: u64) {
    recorder.with(|evidence| {
        let now = evidence.now;
        let mut changes = evidence.changes.iter_mut();
        if let Some(change) = changes.find(|change| change.id == id && !change.adds) {
            change.done = Some(now);
        }
    });
}
