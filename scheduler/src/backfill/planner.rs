//! Plans the hold, and keeps the queue in step with the line.

use super::line::{End, Hold, Line, NAME, rank};
use crate::{
    cluster::Cluster,
    event::Event,
    gang::{
        groups::Groups,
        placement::{Request, are_alike},
    },
    plugins::dynamic_resources::demand_of,
    pod_info::PodInfo,
    queue::Queue,
    resources::Resources,
    timing::Timing,
};
use jiff::Timestamp;
use std::{collections::HashMap, mem, sync::Arc, time::Duration};
use tokio::time::Instant;

/// Interval at which a hold is planned again without any event: Pods overrun their durations silently.
const REPLAN_INTERVAL: Duration = Duration::from_secs(30);
/// Least age of a plan before the next, for each of its Pods. Bounds the share of time that planning takes.
const PLAN_LIFE_PER_POD: Duration = Duration::from_millis(20);
/// Pause between plans for a job that no end of a Pod would help.
const ASIDE_TIME: Duration = Duration::from_secs(10);

/// Adds a Pod or stand-in to the queue, and to the line if it is a job.
pub(crate) fn enqueue(
    cluster: &mut Cluster,
    queue: &mut Queue,
    mut info: Arc<PodInfo>,
    now: Instant,
) {
    let timing = Groups::timing(&cluster.data, &info);
    let is_job =
        (info.is_stand_in() || timing != Timing::default()) && cluster.profiles.of(&info).has(NAME);
    let timing = if is_job { timing } else { Timing::default() };
    if info.timing != timing {
        Arc::make_mut(&mut info).timing = timing;
    }
    let line = cluster.data.get_mut::<Line>();
    let has_changed = queue.get(&info.uid).is_some_and(|old| old.timing != timing);
    if has_changed || !is_job {
        line.leave(&info.uid);
    }
    if has_changed {
        queue.activate(&info.uid);
    }
    if is_job {
        line.enter(&info);
    }
    if !cluster.cache.is_placed(&info.uid) {
        queue.add_or_update(info, now);
    }
}

pub(crate) fn dequeue(cluster: &mut Cluster, queue: &mut Queue, uid: &str) {
    queue.remove(uid);
    cluster.data.get_mut::<Line>().leave(uid);
}

/// After the first job has left, gives the next one its cycle before other Pods take the room.
pub(crate) fn advance(cluster: &mut Cluster, queue: &mut Queue, now: Instant) {
    let line = cluster.data.get_mut::<Line>();
    if !mem::take(&mut line.has_moved) {
        return;
    }
    let (time, waiting) = (
        Timestamp::now(),
        line.jobs.values().filter(|job| job.has_failed && job.aside_until.is_none()),
    );
    if let Some(next) = waiting.min_by_key(|job| (rank(&job.info, time), &job.info.name)) {
        queue.promote(&next.info.uid);
    }
    queue.handle_event(&Event::DataChanged(NAME), now);
}

/// Offers freed room to the first job, whatever its back-off. Not while other Pods are active, which its cycles would
/// keep from theirs.
pub(crate) fn room_freed(cluster: &Cluster, queue: &mut Queue, now: Instant) {
    if queue.note_idle(now)
        && let Some(hold) = cluster.data.get::<Line>().and_then(|line| line.hold.as_ref())
    {
        queue.promote(&hold.job.uid);
    }
}

/// Gives the hold to a job that was just marked unschedulable, if it is the first. Returns the end of its message.
pub(crate) fn reserve(
    cluster: &mut Cluster,
    queue: &mut Queue,
    info: &Arc<PodInfo>,
    request: &mut Request,
    now: Instant,
) -> String {
    if !cluster.profiles.of(info).has(NAME) {
        return String::new();
    }
    let (line, time) = (cluster.data.get_mut::<Line>(), Timestamp::now());
    let job = line.enter(info);
    job.has_failed = true;
    if let Some(until) = job.aside_until.filter(|until| now < *until) {
        queue.retry_at(&info.uid, until + REPLAN_INTERVAL);
        return String::new();
    }
    job.aside_until = None;
    match &line.hold {
        Some(hold) if hold.job.uid == info.uid => {
            let expiry =
                hold.planned + PLAN_LIFE_PER_POD * u32::try_from(request.needed).unwrap_or(1);
            if now < expiry {
                queue.retry_at(&info.uid, expiry);
                return hold.note();
            }
            request.hints.clone_from(&hold.nodes);
        }
        Some(hold) if rank(&hold.job, time) <= rank(info, time) => return String::new(),
        _ => {}
    }
    // A plan that fails visits every running Pod, and a Job may have thousands of waiting ones.
    line.hopeless.retain(|(_, until)| now < *until);
    if !info.is_stand_in() && line.hopeless.iter().any(|(other, _)| are_alike(info, other)) {
        line.stand_aside(&info.uid, now + ASIDE_TIME);
        return String::new();
    }
    let hold = plan(cluster, info, request, now);
    let line = cluster.data.get_mut::<Line>();
    let Some(hold) = hold else {
        line.hopeless.extend((!info.is_stand_in()).then(|| (info.clone(), now + ASIDE_TIME)));
        line.stand_aside(&info.uid, now + ASIDE_TIME);
        return String::new();
    };
    if let Some(old) =
        line.hold.take().filter(|old| old.start != hold.start || old.nodes != hold.nodes)
    {
        queue.handle_event(&Event::DataChanged(NAME), now);
        if old.job.uid != info.uid {
            // Its message still has an expected start.
            queue.activate(&old.job.uid);
        }
    }
    queue.retry_at(&info.uid, now + REPLAN_INTERVAL);
    line.hold.insert(hold).note()
}

/// Finds the earliest time at which a job fits; `None` if that needs the room of Pods that never end.
pub(crate) fn plan(
    cluster: &mut Cluster,
    job: &Arc<PodInfo>,
    request: &mut Request,
    now: Instant,
) -> Option<Hold> {
    let time = Timestamp::now();
    let mut ending = Vec::new();
    for pod in cluster.cache.nodes().iter().flat_map(|node| &node.pods) {
        let end = End::of(pod, &cluster.data, time);
        // The running members of a gang wait for the missing ones.
        if end != End::Never && (pod.terminating || pod.group.as_ref() != Some(&job.uid)) {
            ending.push((end, pod.clone()));
        }
    }
    ending.sort_unstable_by(|(end, pod), (other_end, other)| {
        (end, pod.created, &pod.uid).cmp(&(other_end, other.created, &other.uid))
    });
    let (mut ends, mut leaving): (Vec<_>, Vec<_>) =
        ending.into_iter().map(|(end, pod)| (end, vec![pod])).unzip();
    request.frees_devices = request.pods.iter().any(|pod| demand_of(&cluster.data, pod).is_some());
    if request.frees_devices {
        // No further Pod may have to end: claims are deallocated a moment after their Pods are gone.
        ends.insert(0, End::At(time));
        leaving.insert(0, Vec::new());
    }
    let (count, nodes) = request.fewest_to_leave(cluster, &leaving)?;
    let mut room: HashMap<String, (Resources, i64)> = HashMap::new();
    for (pod, node) in request.pods.iter().filter_map(|pod| Some((pod, nodes.get(&pod.uid)?))) {
        let (requests, count) = room.entry(node.clone()).or_default();
        requests.add(&pod.requests);
        *count += 1;
    }
    let start = if let End::At(end) = ends[count - 1] { Some(end) } else { None };
    Some(Hold {
        job: job.clone(),
        start,
        nodes,
        room,
        pools: mem::take(&mut request.pools),
        planned: now,
    })
}

/// Moves jobs back that have become late. Returns those whose deadline is newly at risk, each with a message.
pub(crate) fn check_deadlines(
    cluster: &mut Cluster,
    queue: &mut Queue,
    now: Instant,
) -> Vec<(Arc<PodInfo>, String)> {
    let (line, time) = (cluster.data.get_mut::<Line>(), Timestamp::now());
    let mut at_risk: Vec<_> = line.started_late.drain(..).map(|info| (info, None)).collect();
    let mut late = Vec::new();
    for job in line.jobs.values_mut() {
        let hold = line.hold.as_ref().filter(|hold| hold.job.uid == job.info.uid);
        let start = hold.and_then(|hold| hold.start).filter(|start| *start > time);
        if job.info.timing.is_late(start.unwrap_or(time)) && !mem::replace(&mut job.is_warned, true)
        {
            at_risk.push((job.info.clone(), start));
        }
        if job.info.timing.is_late(time) && !mem::replace(&mut job.is_late, true) {
            late.extend(queue.get(&job.info.uid).cloned());
        }
    }
    for info in late {
        line.release(&info.uid);
        queue.activate(&info.uid);
        queue.add_or_update(info, now);
    }
    let worded = at_risk.into_iter().filter_map(|(info, start)| {
        let (deadline, latest) = (info.timing.deadline?, info.timing.latest_start()?);
        let message = match start {
            Some(start) => format!("To end by {deadline:.0}, it has to start by {latest:.0}; expected start: {start:.0}"),
            None => format!("To end by {deadline:.0}, it had to start by {latest:.0}"),
        };
        Some((info, message))
    });
    worded.collect()
}
