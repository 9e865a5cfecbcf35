//! Scheduling queue: active Pods by priority, Pods in back-off, and unschedulable Pods, which wait
//! for an event that may help.
//!
//! Example: a Pod that was rejected for lack of cpu is `Unschedulable`. When another Pod is
//! deleted, the queueing hint of `NodeResourcesFit` says that this may help. So the Pod moves to
//! `Backoff` until its back-off has passed, and then to `Active`. If no Pod is active, one in
//! back-off is scheduled early rather than none.

#[cfg(test)]
mod tests;

use crate::{config::Config, event::Event, framework::Plugin, plugins::PLUGINS, pod_info::PodInfo};
use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};
use stdx::backoff::Backoff;
use tokio::time::Instant;

/// Time after which an unschedulable Pod is tried again without any event, in case one was missed.
const MAX_UNSCHEDULABLE_TIME: Duration = Duration::from_secs(300);

/// State of a queued Pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// A plugin, such as `SchedulingGates`, keeps it out of the active queue.
    Gated,
    /// Ready to be scheduled.
    Active,
    /// To be scheduled after `until`; not earlier if the reason was an error.
    Backoff { until: Instant, after_error: bool },
    /// Waits for an event that may help.
    Unschedulable { since: Instant },
    /// In its scheduling or binding cycle.
    InFlight,
}

struct QueuedPod {
    info: Arc<PodInfo>,
    state: State,
    backoff: Backoff,
    /// Back-off after the last attempt; zero before the first.
    delay: Duration,
    /// Time of the arrival or of the last attempt.
    since: Instant,
    sequence: u64,
    /// Plugins that rejected the Pod.
    rejected_by: PluginSet,
    /// Key under which the Pod is in [`Queue::unschedulable`].
    filed_under: PluginSet,
}

/// Set of plugins, by index in [`PLUGINS`]. An empty set means that any event may help.
type PluginSet = u32;

fn plugin_set(names: &[&str]) -> PluginSet {
    let has = |(_, plugin): &(usize, &&dyn Plugin)| names.contains(&plugin.name());
    PLUGINS.iter().enumerate().filter(has).fold(0, |set, (at, _)| set | 1 << at)
}

fn members(set: PluginSet) -> impl Iterator<Item = &'static dyn Plugin> {
    let all = PLUGINS.iter().enumerate();
    all.filter(move |(at, _)| set & (1 << at) != 0).map(|(_, plugin)| *plugin)
}

/// Order of active Pods: by priority, then by time.
type ActiveKey = (Reverse<i32>, Instant, u64);

pub(crate) struct Queue {
    pods: HashMap<String, QueuedPod>,
    active: BTreeSet<(ActiveKey, String)>,
    backoff: BTreeSet<(Instant, String)>,
    /// Pods in back-off that may be scheduled early: by the second in which their back-off ends,
    /// then in the order of active Pods.
    early: BTreeSet<(u64, ActiveKey, String)>,
    /// Origin of those seconds.
    begin: Instant,
    /// Unschedulable Pods by the plugins that rejected them: an event that no plugin of a set is
    /// registered for costs nothing.
    unschedulable: HashMap<PluginSet, BTreeSet<String>>,
    sequence: u64,
    backoff_settings: Backoff,
}

impl Queue {
    pub(crate) fn new(config: &Config) -> Self {
        let first = Duration::from_secs(config.pod_initial_backoff_seconds);
        let max = Duration::from_secs(config.pod_max_backoff_seconds);
        Self {
            pods: HashMap::new(),
            active: BTreeSet::new(),
            backoff: BTreeSet::new(),
            early: BTreeSet::new(),
            begin: Instant::now(),
            unschedulable: HashMap::new(),
            sequence: 0,
            backoff_settings: Backoff::new(first, max),
        }
    }

    pub(crate) fn add_or_update(&mut self, info: Arc<PodInfo>, now: Instant) {
        let gate = PLUGINS.iter().find(|plugin| plugin.is_gated(&info));
        let uid = info.uid.clone();
        let Some(queued) = self.pods.get(&uid) else {
            self.sequence += 1;
            let queued = QueuedPod {
                info,
                state: State::Gated,
                backoff: self.backoff_settings.clone(),
                delay: Duration::ZERO,
                since: now,
                sequence: self.sequence,
                rejected_by: plugin_set(gate.map(|plugin| plugin.name()).as_slice()),
                filed_under: 0,
            };
            self.pods.insert(uid.clone(), queued);
            if gate.is_none() {
                self.move_to(&uid, State::Active);
            }
            return;
        };
        let state = queued.state;
        let old = queued.info.clone();
        // The order depends on the priority: remove the old version, then add the new one.
        self.leave(&uid);
        let queued = self.pods.get_mut(&uid).expect("it was found above");
        queued.info = info;
        self.enter(&uid, state);
        match state {
            State::Gated if gate.is_none() => self.move_to(&uid, State::Active),
            State::Unschedulable { .. }
                if self.may_help(&uid, &Event::SelfChanged { old: &old }) =>
            {
                self.requeue(&uid, now);
            }
            _ => {}
        }
    }

    /// Removes a Pod that is bound, deleted or no longer this scheduler's.
    pub(crate) fn remove(&mut self, uid: &str) {
        self.leave(uid);
        self.pods.remove(uid);
    }

    /// Takes the next Pod to schedule.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<Arc<PodInfo>> {
        self.end_backoffs(now);
        let uid = match self.active.first() {
            Some((_, uid)) => uid.clone(),
            None => self.early.first()?.2.clone(),
        };
        self.move_to(&uid, State::InFlight);
        let queued = self.pods.get_mut(&uid).expect("its uid was in the order");
        queued.delay = queued.backoff.next_delay();
        queued.since = now;
        Some(queued.info.clone())
    }

    /// Keeps a Pod until an event may help, according to the plugins that rejected it.
    pub(crate) fn mark_unschedulable(&mut self, uid: &str, plugins: &[&'static str], now: Instant) {
        let Some(queued) = self.pods.get_mut(uid) else { return };
        queued.rejected_by = plugin_set(plugins);
        self.move_to(uid, State::Unschedulable { since: now });
    }

    /// Schedules a Pod again after its back-off.
    pub(crate) fn add_after_error(&mut self, uid: &str, now: Instant) {
        let Some(queued) = self.pods.get(uid) else { return };
        let until = now + queued.delay;
        self.move_to(uid, State::Backoff { until, after_error: true });
    }

    /// Requeues the unschedulable Pods that an event may help.
    pub(crate) fn handle_event(&mut self, event: &Event, now: Instant) {
        let mut helped = Vec::new();
        for (plugins, uids) in &self.unschedulable {
            if *plugins == 0 || members(*plugins).any(|plugin| plugin.is_registered_for(event)) {
                helped.extend(uids.iter().filter(|uid| self.may_help(uid, event)).cloned());
            }
        }
        for uid in helped {
            self.requeue(&uid, now);
        }
    }

    /// Requeues Pods that have been unschedulable for long. Called periodically.
    pub(crate) fn flush_unschedulable(&mut self, now: Instant) {
        let is_stale = |one: &QueuedPod| match one.state {
            State::Unschedulable { since } => now >= since + MAX_UNSCHEDULABLE_TIME,
            _ => false,
        };
        let stale = self.pods.iter().filter(|(_, one)| is_stale(one));
        for uid in stale.map(|(uid, _)| uid.clone()).collect::<Vec<_>>() {
            self.requeue(&uid, now);
        }
    }

    pub(crate) fn next_backoff_end(&self) -> Option<Instant> {
        self.backoff.first().map(|(until, _)| *until)
    }

    /// Numbers of active, backed-off, unschedulable and gated Pods.
    #[cfg(test)]
    fn sizes(&self) -> [usize; 4] {
        let count =
            |test: fn(&State) -> bool| self.pods.values().filter(|one| test(&one.state)).count();
        [
            self.active.len(),
            self.backoff.len(),
            count(|state| matches!(state, State::Unschedulable { .. })),
            count(|state| matches!(state, State::Gated)),
        ]
    }

    /// Whether an event may help a Pod, by the queueing hints of the plugins that rejected it.
    fn may_help(&self, uid: &str, event: &Event) -> bool {
        let queued = &self.pods[uid];
        if queued.rejected_by == 0 {
            // The scheduler's own status update is a change of the Pod, too, and must not help.
            return !matches!(event, Event::SelfChanged { .. });
        }
        members(queued.rejected_by).any(|plugin| plugin.queueing_hint(event, &queued.info))
    }

    /// Moves an unschedulable Pod to the active queue, or to back-off until that has passed.
    fn requeue(&mut self, uid: &str, now: Instant) {
        let queued = &self.pods[uid];
        let until = queued.since + queued.delay;
        let state =
            if until <= now { State::Active } else { State::Backoff { until, after_error: false } };
        self.move_to(uid, state);
    }

    fn end_backoffs(&mut self, now: Instant) {
        while let Some((until, uid)) = self.backoff.first().cloned() {
            if until > now {
                return;
            }
            self.move_to(&uid, State::Active);
        }
    }

    fn move_to(&mut self, uid: &str, state: State) {
        self.leave(uid);
        self.enter(uid, state);
    }

    /// Removes a Pod from the order of its state.
    fn leave(&mut self, uid: &str) {
        let Some(queued) = self.pods.get(uid) else { return };
        match queued.state {
            State::Active => {
                self.active.remove(&(active_key(queued), uid.to_owned()));
            }
            State::Backoff { until, after_error } => {
                self.backoff.remove(&(until, uid.to_owned()));
                if !after_error {
                    let second = (until - self.begin).as_secs();
                    self.early.remove(&(second, active_key(queued), uid.to_owned()));
                }
            }
            State::Unschedulable { .. } => {
                let plugins = queued.filed_under;
                if let Some(uids) = self.unschedulable.get_mut(&plugins) {
                    uids.remove(uid);
                    if uids.is_empty() {
                        self.unschedulable.remove(&plugins);
                    }
                }
            }
            State::Gated | State::InFlight => {}
        }
    }

    /// Adds a Pod to the order of its new state.
    fn enter(&mut self, uid: &str, state: State) {
        let Some(queued) = self.pods.get_mut(uid) else { return };
        queued.state = state;
        match state {
            State::Active => {
                self.active.insert((active_key(queued), uid.to_owned()));
            }
            State::Backoff { until, after_error } => {
                self.backoff.insert((until, uid.to_owned()));
                if !after_error {
                    let second = (until - self.begin).as_secs();
                    self.early.insert((second, active_key(queued), uid.to_owned()));
                }
            }
            State::Unschedulable { .. } => {
                queued.filed_under = queued.rejected_by;
                self.unschedulable.entry(queued.rejected_by).or_default().insert(uid.to_owned());
            }
            State::Gated | State::InFlight => {}
        }
    }
}

fn active_key(queued: &QueuedPod) -> ActiveKey {
    (Reverse(queued.info.priority), queued.since, queued.sequence)
}
