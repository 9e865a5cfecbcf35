//! Scheduling queue: active Pods by priority, Pods in back-off, and unschedulable Pods, which wait
//! for an event that may help.
//!
//! Example: a Pod that was rejected for lack of cpu is `Unschedulable`. When another Pod is
//! deleted, the queueing hint of `NodeResourcesFit` says that this may help. So the Pod moves to
//! `Backoff` until its back-off has passed, and then to `Active`. If no Pod is active, one in
//! back-off is scheduled early rather than none.
//!
//! Pods with a deadline skip the back-off while the scheduler keeps up. Otherwise freed room would go to the Pod whose
//! back-off happens to end first, not to the most urgent one.

#[cfg(test)]
mod tests;

use crate::{
    event::Event,
    framework::{Instance, Profile, SortKey, Stage},
    metrics::{METRICS, QUEUES},
    plugins,
    pod_info::PodInfo,
    profiles::Profiles,
};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};
use stdx::backoff::Backoff;
use tokio::time::Instant;

/// Time after which an unschedulable Pod is tried again without any event, in case one was missed.
const MAX_UNSCHEDULABLE_TIME: Duration = Duration::from_secs(300);
/// The scheduler keeps up if it has fewer active Pods than this, and had none within this time.
const MAX_BACKLOG: usize = 256;
const MAX_BUSY_TIME: Duration = Duration::from_millis(500);

/// State of a queued Pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// A plugin, such as `SchedulingGates`, keeps it out of the active queue.
    Gated,
    /// Ready to be scheduled.
    Active,
    /// To be scheduled after `until`; not earlier if the reason was an error.
    Backoff { until: Instant, after_error: bool },
    /// Waits for an event that may help, or until `retry`.
    Unschedulable { since: Instant, retry: Option<Instant> },
    /// In its scheduling or binding cycle.
    InFlight,
}

impl State {
    /// Index in [`QUEUES`].
    fn index(self) -> Option<usize> {
        match self {
            Self::Active => Some(0),
            Self::Backoff { .. } => Some(1),
            Self::Unschedulable { .. } => Some(2),
            Self::Gated => Some(3),
            Self::InFlight => None,
        }
    }
}

struct QueuedPod {
    info: Arc<PodInfo>,
    state: State,
    sort_key: SortKey,
    attempts: u32,
    /// Time at which the Pod was first free of gates.
    arrival: Instant,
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

/// Set of plugins, by index in the registry. An empty set means that any event may help.
type PluginSet = u32;

const _: () = assert!(plugins::REGISTRY.len() <= PluginSet::BITS as usize);

fn plugin_set(names: &[&str]) -> PluginSet {
    names.iter().filter_map(|name| plugins::index(name)).fold(0, |set, at| set | 1 << at)
}

fn members(set: PluginSet, profile: &Profile) -> impl Iterator<Item = &Instance> {
    let all = profile.plugins.iter().enumerate();
    all.filter(move |(at, _)| set & (1 << at) != 0).map(|(_, plugin)| plugin)
}

fn is_own(event: &Event, plugin: &Instance) -> bool {
    matches!(event, Event::DataChanged(name) if *name == plugin.name)
}

/// Order of active Pods: by their key, then by time.
type ActiveKey = (SortKey, Instant, u64);

pub(crate) struct Queue {
    pods: HashMap<String, QueuedPod>,
    active: BTreeSet<(ActiveKey, String)>,
    /// Last time at which no Pod was found active.
    idle: Instant,
    /// Ends of back-offs, and timed retries.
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
    profiles: Arc<Profiles>,
    sizes: [i64; 4],
}

impl Queue {
    pub(crate) fn new(profiles: Arc<Profiles>) -> Self {
        Self {
            pods: HashMap::new(),
            active: BTreeSet::new(),
            idle: Instant::now(),
            backoff: BTreeSet::new(),
            early: BTreeSet::new(),
            begin: Instant::now(),
            unschedulable: HashMap::new(),
            sequence: 0,
            profiles,
            sizes: [0; 4],
        }
    }

    /// Replaces the profiles, under which every unschedulable Pod may fit.
    pub(crate) fn configure(&mut self, profiles: Arc<Profiles>) {
        self.profiles = profiles;
        for uid in self.unschedulable.values().flatten().cloned().collect::<Vec<_>>() {
            self.activate(&uid);
        }
    }

    pub(crate) fn get(&self, uid: &str) -> Option<&Arc<PodInfo>> {
        self.pods.get(uid).map(|queued| &queued.info)
    }

    pub(crate) fn add_or_update(&mut self, info: Arc<PodInfo>, now: Instant) {
        let profile = self.profiles.of(&info);
        let is_gated = profile.at(Stage::PreEnqueue).any(|one| one.plugin.is_gated(&info));
        let sort_key = profile
            .at(Stage::QueueSort)
            .next()
            .map(|one| one.plugin.sort_key(&info))
            .unwrap_or_default();
        let uid = info.uid.clone();
        let Some(queued) = self.pods.get(&uid) else {
            self.sequence += 1;
            let queued = QueuedPod {
                info,
                state: State::InFlight,
                sort_key,
                attempts: 0,
                arrival: now,
                backoff: self.profiles.backoff.clone(),
                delay: Duration::ZERO,
                since: now,
                sequence: self.sequence,
                rejected_by: 0,
                filed_under: 0,
            };
            self.pods.insert(uid.clone(), queued);
            self.move_to(
                &uid,
                if is_gated { State::Gated } else { State::Active },
                "UnscheduledPodAdd",
            );
            return;
        };
        let state = queued.state;
        let old = queued.info.clone();
        // The order depends on the priority: remove the old version, then add the new one.
        self.leave(&uid);
        let queued = self.pods.get_mut(&uid).expect("it was found above");
        (queued.info, queued.sort_key) = (info, sort_key);
        if state == State::Gated {
            queued.arrival = now;
        }
        let event = Event::SelfChanged { old: &old };
        self.enter(&uid, state);
        match state {
            State::Gated if !is_gated => self.move_to(&uid, State::Active, event.name()),
            State::Unschedulable { .. } if self.may_help(&uid, &event) => {
                self.requeue(&uid, now, event.name());
            }
            _ => {}
        }
    }

    /// Removes a Pod that is deleted or no longer this scheduler's.
    pub(crate) fn remove(&mut self, uid: &str) {
        self.leave(uid);
        self.pods.remove(uid);
    }

    /// Removes a Pod that is bound.
    pub(crate) fn remove_bound(&mut self, uid: &str) {
        self.leave(uid);
        if let Some(queued) = self.pods.remove(uid).filter(|one| one.state == State::InFlight) {
            METRICS.attempt("scheduled", &queued.info, queued.since);
            METRICS.pod_bound(queued.attempts, queued.arrival);
        }
    }

    /// Ends the wait of an unschedulable Pod.
    pub(crate) fn activate(&mut self, uid: &str) {
        let state = self.pods.get(uid).map(|queued| queued.state);
        if let Some(State::Unschedulable { .. } | State::Backoff { after_error: false, .. }) = state
        {
            self.move_to(uid, State::Active, "ForceActivate");
        }
    }

    /// Activates a Pod ahead of the others with its key.
    pub(crate) fn promote(&mut self, uid: &str) {
        self.activate(uid);
        let Some(queued) = self.pods.get_mut(uid).filter(|one| one.state == State::Active) else {
            return;
        };
        self.active.remove(&(active_key(queued), uid.to_owned()));
        queued.since = self.begin;
        self.active.insert((active_key(queued), uid.to_owned()));
    }

    /// Limits the wait of an unschedulable Pod.
    pub(crate) fn retry_at(&mut self, uid: &str, time: Instant) {
        if let Some(State::Unschedulable { since, retry }) =
            self.pods.get(uid).map(|queued| queued.state)
        {
            let retry = Some(retry.map_or(time, |other| other.min(time)));
            self.leave(uid);
            self.enter(uid, State::Unschedulable { since, retry });
        }
    }

    /// Takes the next Pod to schedule.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<Arc<PodInfo>> {
        self.note_idle(now);
        self.end_backoffs(now);
        let uid = match self.active.first() {
            Some((_, uid)) => uid.clone(),
            None => self.early.first()?.2.clone(),
        };
        self.move_to(&uid, State::InFlight, "");
        let queued = self.pods.get_mut(&uid).expect("its uid was in the order");
        queued.delay = queued.backoff.next_delay();
        queued.since = now;
        queued.attempts += 1;
        Some(queued.info.clone())
    }

    /// Keeps a Pod until an event may help, according to the plugins that rejected it.
    pub(crate) fn mark_unschedulable(&mut self, uid: &str, plugins: &[&'static str], now: Instant) {
        let Some(queued) = self.pods.get_mut(uid) else { return };
        queued.rejected_by = plugin_set(plugins);
        METRICS.attempt("unschedulable", &queued.info, queued.since);
        self.move_to(
            uid,
            State::Unschedulable { since: now, retry: None },
            "ScheduleAttemptFailure",
        );
    }

    /// Schedules a Pod again after its back-off.
    pub(crate) fn add_after_error(&mut self, uid: &str, now: Instant) {
        let Some(queued) = self.pods.get(uid) else { return };
        let until = now + queued.delay;
        METRICS.attempt("error", &queued.info, queued.since);
        self.move_to(uid, State::Backoff { until, after_error: true }, "ScheduleAttemptFailure");
    }

    /// Requeues the unschedulable Pods that an event may help.
    pub(crate) fn handle_event(&mut self, event: &Event, now: Instant) {
        let mut helped = Vec::new();
        for (plugins, uids) in &self.unschedulable {
            let mut members = members(*plugins, &self.profiles.all[0]);
            if *plugins == 0
                || members.any(|one| is_own(event, one) || one.plugin.is_registered_for(event))
            {
                helped.extend(uids.iter().filter(|uid| self.may_help(uid, event)).cloned());
            }
        }
        for uid in helped {
            self.requeue(&uid, now, event.name());
        }
    }

    /// Requeues Pods that have been unschedulable for long. Called periodically.
    pub(crate) fn flush_unschedulable(&mut self, now: Instant) {
        let is_stale = |one: &QueuedPod| match one.state {
            State::Unschedulable { since, .. } => now >= since + MAX_UNSCHEDULABLE_TIME,
            _ => false,
        };
        let stale = self.pods.iter().filter(|(_, one)| is_stale(one));
        for uid in stale.map(|(uid, _)| uid.clone()).collect::<Vec<_>>() {
            self.requeue(&uid, now, "UnschedulableTimeout");
        }
    }

    pub(crate) fn next_backoff_end(&self) -> Option<Instant> {
        self.backoff.first().map(|(until, _)| *until)
    }

    /// Numbers of active, backed-off, unschedulable and gated Pods.
    pub(crate) fn sizes(&self) -> [i64; 4] {
        self.sizes
    }

    /// Whether an event may help a Pod, by the queueing hints of the plugins that rejected it.
    fn may_help(&self, uid: &str, event: &Event) -> bool {
        let queued = &self.pods[uid];
        if queued.rejected_by == 0 {
            // The scheduler's own status update is a change of the Pod, too, and must not help.
            return !matches!(event, Event::SelfChanged { .. });
        }
        members(queued.rejected_by, self.profiles.of(&queued.info))
            .any(|one| is_own(event, one) || one.plugin.queueing_hint(event, &queued.info))
    }

    /// Moves an unschedulable Pod to the active queue, or to back-off until that has passed.
    fn requeue(&mut self, uid: &str, now: Instant, event: &str) {
        self.note_idle(now);
        let keeps_up = self.active.len() < MAX_BACKLOG && now < self.idle + MAX_BUSY_TIME;
        let queued = &self.pods[uid];
        let until = queued.since + queued.delay;
        let is_due = until <= now || (keeps_up && queued.info.timing.deadline.is_some());
        let state =
            if is_due { State::Active } else { State::Backoff { until, after_error: false } };
        self.move_to(uid, state, event);
    }

    /// Records the time if no Pod is active; returns whether that is so.
    pub(crate) fn note_idle(&mut self, now: Instant) -> bool {
        if self.active.is_empty() {
            self.idle = now;
        }
        self.active.is_empty()
    }

    fn end_backoffs(&mut self, now: Instant) {
        while let Some((until, uid)) = self.backoff.first().cloned() {
            if until > now {
                return;
            }
            self.move_to(&uid, State::Active, "BackoffComplete");
        }
    }

    fn move_to(&mut self, uid: &str, state: State, event: &str) {
        if let Some(at) = state.index() {
            METRICS.incoming.with_label_values(&[QUEUES[at], event]).inc();
        }
        self.leave(uid);
        self.enter(uid, state);
    }

    /// Removes a Pod from the order of its state.
    fn leave(&mut self, uid: &str) {
        let Some(queued) = self.pods.get(uid) else { return };
        if let Some(at) = queued.state.index() {
            self.sizes[at] -= 1;
        }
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
            State::Unschedulable { retry, .. } => {
                if let Some(time) = retry {
                    self.backoff.remove(&(time, uid.to_owned()));
                }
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
        if let Some(at) = state.index() {
            self.sizes[at] += 1;
        }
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
            State::Unschedulable { retry, .. } => {
                self.backoff.extend(retry.map(|time| (time, uid.to_owned())));
                queued.filed_under = queued.rejected_by;
                self.unschedulable.entry(queued.rejected_by).or_default().insert(uid.to_owned());
            }
            State::Gated | State::InFlight => {}
        }
    }
}

fn active_key(queued: &QueuedPod) -> ActiveKey {
    (queued.sort_key, queued.since, queued.sequence)
}
