//! Explains the wait for a gang, and the place in the line of waiting jobs.

use super::report::{Explanation, Status};
use crate::{
    backfill::{
        line::{Line, rank},
        planner,
    },
    cluster::Cluster,
    framework::{Finding, Fix, Listers},
    gang::{
        self,
        groups::{Groups, NAME},
        placement::Request,
    },
    pod_info::PodInfo,
    state::State,
};
use jiff::Timestamp;
use std::sync::Arc;
use tokio::time::Instant;

/// Number of waiting jobs among which the one with the hold is looked for.
const MAX_JOBS: usize = 50;

fn request<'a>(cluster: &Cluster, job: &Arc<PodInfo>, listers: Listers<'a>) -> Option<Request<'a>> {
    let needed =
        if job.is_stand_in() { Groups::of(&cluster.data, job)?.needed().ok()? } else { 1 };
    let pods = gang::cycle::members(cluster, job);
    // A trial would end their nominations.
    let is_preempting = pods.iter().any(|one| one.nominated_node().is_some());
    (!is_preempting).then(|| Request::new(pods, needed, listers))
}

/// Plans the hold as the scheduler does, which stores it nowhere.
pub(super) fn plan_hold(state: &mut State, listers: Listers) {
    let (State { cluster, queue, .. }, now, time) = (state, Instant::now(), Timestamp::now());
    gang::cycle::sync(cluster, queue, now);
    let mut jobs =
        Vec::from_iter(cluster.data.get_mut::<Line>().jobs.values().map(|job| job.info.clone()));
    jobs.retain(|job| job.pod.spec.iter().all(|spec| spec.scheduling_gates.is_none()));
    jobs.sort_by_cached_key(|job| (rank(job, time), job.name.clone()));
    let hold = jobs.iter().take(MAX_JOBS).find_map(|job| {
        let mut request = request(cluster, job, listers)?;
        request.trial(cluster).err()?;
        planner::plan(cluster, job, &mut request, now)
    });
    cluster.data.get_mut::<Line>().hold = hold;
}

/// The reason for which a Pod's gang can't start.
pub(super) fn obstacle(cluster: &mut Cluster, listers: Listers, pod: &PodInfo) -> Option<Finding> {
    let finding =
        |message, advice| Some(Finding { source: NAME, message, fix: Some(Fix::advice(advice)) });
    let group =
        Groups::of(&cluster.data, pod).filter(|group| group.pending.contains_key(&pod.uid))?;
    let (name, started, pending) = (group.name().to_owned(), group.started(), group.pending.len());
    let lower =
        |count: usize| format!("lower minCount of the PodGroup {name} to {}", started + count);
    let needed = match group.needed() {
        Ok(0) => return None,
        Ok(needed) => needed,
        Err(cause) if group.object.is_none() => {
            return finding(cause, format!("create the PodGroup {name}"));
        }
        Err(cause) => {
            return finding(cause, format!("create the missing Pods, or {}", lower(pending)));
        }
    };
    let Some(mut request) = request(cluster, &group.stand_in()?, listers) else {
        return finding(
            format!("pod group {name:?} preempts other Pods"),
            "wait until they have ended".into(),
        );
    };
    let shortfall = request.trial(cluster).err()?;
    let (fitting, other, cause) = (shortfall.fitting, &shortfall.pod.name, &shortfall.message);
    let advice = if fitting > 0 { lower(fitting) } else { format!("make room for {needed} Pods") };
    finding(
        format!("only {fitting} of {needed} Pods of pod group {name:?} fit; for {other}, {cause}"),
        advice,
    )
}

pub(super) fn add_notes(cluster: &Cluster, pod: &PodInfo, explanation: &mut Explanation) {
    let (notes, now) = (&mut explanation.notes, Timestamp::now());
    let is_member =
        Groups::of(&cluster.data, pod).is_some_and(|group| group.pending.contains_key(&pod.uid));
    if let Some(key) = pod.group.as_ref().filter(|_| !is_member) {
        notes.push(format!("It also needs the PodGroup {key}, and room for its minCount."));
    }
    let timing = Groups::timing(&cluster.data, pod);
    if let Some((deadline, latest)) = timing.deadline.zip(timing.latest_start()) {
        notes.push(format!("Deadline: {deadline:.0}; latest start: {latest:.0}."));
    }
    let Some(line) = cluster.data.get::<Line>().filter(|_| explanation.status != Status::Fits)
    else {
        return;
    };
    let Some(own) = pod.group.iter().chain([&pod.uid]).find_map(|uid| line.jobs.get(uid)) else {
        return;
    };
    let ahead =
        line.jobs.values().filter(|job| rank(&job.info, now) < rank(&own.info, now)).count();
    let hold = line.hold.as_ref().filter(|hold| hold.job.uid == own.info.uid);
    notes.push(format!(
        "Waiting jobs ahead of it: {ahead}.{}",
        hold.map(|hold| hold.note()).unwrap_or_default()
    ));
}
