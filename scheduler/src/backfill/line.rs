//! The waiting jobs, and the room that the first one holds.

use crate::{
    framework::PluginData, gang::groups::Groups, node_info::NodeInfo, pod_info::PodInfo,
    resources::Resources,
};
use jiff::Timestamp;
use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// Name of the plugin.
pub(crate) const NAME: &str = "Deadline";
/// Age of a job at the first opening of its hold. The intervals double, so that any Pod that ends does so within one.
const FIRST_OPENING: Duration = Duration::from_secs(600);
const OPENING_LENGTH: Duration = Duration::from_secs(30);
/// Time by which a Pod may exceed its expected duration before its end counts as unknown.
const MAX_OVERRUN: Duration = Duration::from_secs(60);

/// Place in the line; the lowest is first.
pub(crate) fn rank(job: &PodInfo, now: Timestamp) -> (Reverse<i32>, i64, Timestamp) {
    (Reverse(job.priority), job.timing.urgency(now), job.created)
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum End {
    At(Timestamp),
    Unknown,
    Never,
}

impl End {
    /// Expected end of a Pod that has started, or starts now.
    pub(crate) fn of(pod: &PodInfo, data: &PluginData, now: Timestamp) -> Self {
        let started =
            pod.pod.status.as_ref().and_then(|status| status.start_time.as_ref()).or_else(|| {
                let mut conditions = pod.pod.status.as_ref()?.conditions.iter().flatten();
                conditions
                    .find(|one| one.type_ == "PodScheduled" && one.status == "True")?
                    .last_transition_time
                    .as_ref()
            });
        let deletion = pod.pod.metadata.deletion_timestamp.as_ref().map(|time| time.0);
        let policy = pod.pod.spec.as_ref().and_then(|spec| spec.restart_policy.as_deref());
        match deletion.or_else(|| Groups::timing(data, pod).end(started.map_or(now, |time| time.0)))
        {
            Some(end) if elapsed(end, now) <= MAX_OVERRUN => Self::At(end),
            None if policy.is_none_or(|policy| policy == "Always") => Self::Never,
            _ => Self::Unknown,
        }
    }
}

fn elapsed(since: Timestamp, now: Timestamp) -> Duration {
    now.duration_since(since).try_into().unwrap_or_default()
}

pub(crate) struct Job {
    pub(crate) info: Arc<PodInfo>,
    /// No end of a Pod would help it, or it preempts. It gets no hold before this time.
    pub(crate) aside_until: Option<Instant>,
    /// It had a cycle in which it didn't fit.
    pub(crate) has_failed: bool,
    /// The queue has it among the late ones.
    pub(crate) is_late: bool,
    pub(crate) is_warned: bool,
}

pub(crate) struct Hold {
    pub(crate) job: Arc<PodInfo>,
    /// `None` if the job waits for Pods whose end is unknown.
    pub(crate) start: Option<Timestamp>,
    /// Nodes by uid of the job's Pods.
    pub(crate) nodes: HashMap<String, String>,
    /// Requests and number of those Pods, by node.
    pub(crate) room: HashMap<String, (Resources, i64)>,
    /// Pools of their devices. These are held whole, as one device may exclude others by shared counters.
    pub(crate) pools: HashSet<String>,
    pub(crate) planned: Instant,
}

impl Hold {
    /// Time by which a Pod has to end to use the room.
    pub(crate) fn horizon(&self) -> Option<Timestamp> {
        self.start.or(self.job.timing.latest_start())
    }

    fn is_gone_in_time(&self, pod: &PodInfo, data: &PluginData, now: Timestamp) -> bool {
        End::of(pod, data, now) <= End::At(self.horizon().unwrap_or(Timestamp::MAX))
    }

    /// Time until the next opening; zero during one.
    pub(crate) fn opens_in(&self, now: Timestamp) -> Option<Duration> {
        let age = elapsed(self.job.created, now);
        let mut openings = std::iter::successors(Some(FIRST_OPENING), |age| age.checked_mul(2));
        let next = openings.find(|opening| *opening > age.saturating_sub(OPENING_LENGTH))?;
        self.start.is_none().then(|| next.saturating_sub(age))
    }

    /// Whether a Pod fits beside the job and the Pods that are still there when it starts.
    pub(crate) fn leaves_room(
        &self,
        pod: &PodInfo,
        node: &NodeInfo,
        data: &PluginData,
        now: Timestamp,
    ) -> bool {
        let Some((held, count)) = self.room.get(&node.name) else { return true };
        let (mut free, mut slots) = (node.allocatable.clone(), node.allowed_pods - count);
        for staying in node.pods.iter().filter(|one| !self.is_gone_in_time(one, data, now)) {
            free.subtract(&staying.requests);
            slots -= 1;
        }
        let fits = |amount: &dyn Fn(&Resources) -> i64| {
            let (asked, held) = (amount(&pod.requests), amount(held));
            asked == 0 || held == 0 || asked + held <= amount(&free)
        };
        slots > 0
            && fits(&|all| all.milli_cpu)
            && fits(&|all| all.memory)
            && fits(&|all| all.ephemeral_storage)
            && held
                .scalars
                .keys()
                .all(|name| fits(&|all| all.scalars.get(name).copied().unwrap_or(0)))
    }

    /// End of the job's message.
    pub(crate) fn note(&self) -> String {
        match self.start {
            Some(start) => format!(" Room is reserved; expected start: {start:.0}."),
            None => {
                " Room is reserved; expected start: unknown, after Pods without an expected end."
                    .into()
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct Line {
    /// By uid in the queue.
    pub(crate) jobs: HashMap<String, Job>,
    pub(crate) hold: Option<Hold>,
    /// The first job has left, and the next one has to be called.
    pub(crate) has_moved: bool,
    /// Pods for which a plan has just failed, each with the time until which Pods like it get none.
    pub(crate) hopeless: Vec<(Arc<PodInfo>, Instant)>,
    /// Jobs that started too late before they got a warning.
    pub(crate) started_late: Vec<Arc<PodInfo>>,
}

impl Line {
    /// The hold that a Pod has to respect.
    pub(crate) fn hold_against<'a>(
        data: &'a PluginData,
        pod: &PodInfo,
        now: Timestamp,
    ) -> Option<&'a Hold> {
        let line = data.get::<Self>()?;
        let hold = line.hold.as_ref()?;
        let job =
            pod.group.as_ref().and_then(|key| line.jobs.get(key)).map_or(pod, |gang| &gang.info);
        let is_exempt = job.uid == hold.job.uid
            || rank(job, now) < rank(&hold.job, now)
            || hold.is_gone_in_time(pod, data, now)
            || hold.opens_in(now) == Some(Duration::ZERO);
        (!is_exempt).then_some(hold)
    }

    /// Adds or updates a job.
    pub(crate) fn enter(&mut self, info: &Arc<PodInfo>) -> &mut Job {
        let new = || Job {
            info: info.clone(),
            aside_until: None,
            has_failed: false,
            is_late: false,
            is_warned: false,
        };
        let job = self.jobs.entry(info.uid.clone()).or_insert_with(new);
        job.info = info.clone();
        job
    }

    pub(crate) fn leave(&mut self, uid: &str) -> Option<Job> {
        let job = self.jobs.remove(uid)?;
        if job.has_failed {
            self.release(uid);
        }
        Some(job)
    }

    /// Removes a job that got its nodes.
    pub(crate) fn start(&mut self, uid: &str) {
        let late = self
            .leave(uid)
            .filter(|job| !job.is_warned && job.info.timing.is_late(Timestamp::now()));
        self.started_late.extend(late.map(|job| job.info));
    }

    /// Lets the next job have the hold.
    pub(crate) fn stand_aside(&mut self, uid: &str, until: Instant) {
        if let Some(job) = self.jobs.get_mut(uid) {
            job.aside_until = Some(until);
            self.release(uid);
        }
    }

    pub(crate) fn release(&mut self, uid: &str) {
        self.hold.take_if(|hold| hold.job.uid == uid);
        self.has_moved |= self.hold.is_none();
    }
}
