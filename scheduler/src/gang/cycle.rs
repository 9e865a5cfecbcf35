//! Gangs in the queue, and the scheduling cycle of one.

use super::{
    binding::MAX_PODS,
    groups::{Failure, Group, Groups, NAME},
    placement::{Assignment, Member, Request, Shortfall},
    preemption,
};
use crate::{
    backfill::{line::Line, planner},
    cluster::Cluster,
    event::Event,
    extender::Answers,
    framework::{DisruptionBudget, Listers, Write},
    metrics::METRICS,
    plugins::{data_locality, dynamic_resources, extenders},
    pod_info::PodInfo,
    queue::Queue,
};
use k8s_openapi::api::scheduling::v1beta1::PodGroup;
use std::{collections::HashSet, mem, sync::Arc, time::Duration};
use stdx::task::in_place;
use tokio::time::Instant;

/// Size above which a gang is placed beside the runtime's threads.
const LARGE_GANG: usize = 32;
/// Longest wait of a gang: queueing hints know only one of its members.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// Time after which victims that still run are evicted again.
const EVICTION_RETRY_DELAY: Duration = Duration::from_secs(10);

/// Result of a gang's cycle.
pub(crate) enum Decision {
    /// The members are assumed on their nodes.
    Bind { group: Arc<PodGroup>, members: Vec<Member> },
    /// The gang waits: with Pods to evict, and Pods of lower priority that lose their nomination.
    Wait { victims: Vec<Arc<PodInfo>>, displaced: Vec<Arc<PodInfo>>, writes: Vec<Write> },
}

impl Decision {
    const WAIT: Self =
        Self::Wait { victims: Vec::new(), displaced: Vec::new(), writes: Vec::new() };

    /// Whether a member waits for volumes or devices before its binding.
    pub(crate) fn is_slow(&self) -> bool {
        matches!(self, Self::Bind { members, .. } if members.iter().any(|one| one.reserved.is_slow()))
    }
}

/// Files a Pod with its group; returns whether it has to stay out of the queue.
pub(crate) fn holds_back(cluster: &mut Cluster, pod: &Arc<PodInfo>) -> bool {
    let Some(key) = &pod.group else { return false };
    let is_ours = cluster.profiles.find(pod).is_some_and(|profile| profile.has(NAME));
    let group = cluster.data.get_mut::<Groups>().touch(key);
    let is_new = !group.pending.contains_key(&pod.uid);
    group.set_pod(pod, is_ours);
    let is_held = !group.is_open && group.pending.contains_key(&pod.uid);
    if is_held && is_new {
        // From an earlier leader. Later on, the status follows the cache.
        cluster.cache.nominate(pod, pod.nominated_node());
    }
    is_held
}

/// Brings the queue up to date with the groups.
pub(crate) fn sync(cluster: &mut Cluster, queue: &mut Queue, now: Instant) {
    let changed = mem::take(&mut cluster.data.get_mut::<Groups>().changed);
    let mut seen = HashSet::new();
    for key in changed.iter().filter(|key| seen.insert(*key)) {
        sync_group(cluster, queue, key, now);
    }
}

fn sync_group(cluster: &mut Cluster, queue: &mut Queue, key: &str, now: Instant) {
    let groups = &mut cluster.data.get_mut::<Groups>().all;
    let Some(group) = groups.get_mut(key) else { return };
    let needed = group.needed().ok();
    let is_open = needed == Some(0);
    let has_turned = mem::replace(&mut group.is_open, is_open) != is_open;
    let has_given_up = matches!(needed, None | Some(0)) && group.failure.take().is_some();
    let members: Vec<_> =
        group.pending.values().take_while(|_| has_turned || has_given_up).cloned().collect();
    let is_binding =
        needed > Some(0) && group.pending.keys().any(|uid| cluster.cache.is_placed(uid));
    let stand_in = (needed > Some(0) && !is_binding).then(|| group.stand_in()).flatten();
    let needs_retry = mem::take(&mut group.needs_retry);
    if group.is_empty() {
        groups.remove(key);
    }
    if let Some(stand_in) = stand_in {
        planner::enqueue(cluster, queue, stand_in, now);
        if needs_retry {
            queue.activate(key);
        }
    } else if !is_binding {
        queue.remove_bound(key);
        cluster.data.get_mut::<Line>().leave(key);
    }
    for pod in members {
        if is_open {
            planner::enqueue(cluster, queue, pod, now);
            continue;
        }
        planner::dequeue(cluster, queue, &pod.uid);
        if cluster.cache.nominations().node(&pod.uid).is_some() {
            cluster.cache.nominate(&pod, None);
            queue.handle_event(&Event::PodRemoved(&pod), now);
        }
    }
}

/// The Pods that an entry of the queue stands for.
pub(crate) fn members(cluster: &Cluster, entry: &Arc<PodInfo>) -> Vec<Arc<PodInfo>> {
    match Groups::of(&cluster.data, entry).filter(|_| entry.is_stand_in()) {
        Some(group) => group.pending.values().cloned().collect(),
        None => vec![entry.clone()],
    }
}

/// The cycle of a gang.
pub(crate) struct Cycle<'a> {
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) queue: &'a mut Queue,
    pub(crate) stand_in: &'a Arc<PodInfo>,
    pub(crate) budgets: &'a dyn Fn() -> Vec<DisruptionBudget>,
    pub(crate) now: Instant,
}

impl Cycle<'_> {
    fn group(&self) -> Option<&Group> {
        Groups::of(&self.cluster.data, self.stand_in)
    }

    pub(crate) fn run(mut self, listers: Listers, start: &mut usize) -> Decision {
        let (key, pods) = (&self.stand_in.uid, members(self.cluster, self.stand_in));
        let ready =
            self.group().and_then(|group| Some((group.object.clone()?, group.needed().ok()?)));
        let Some((group, needed)) =
            ready.filter(|_| !pods.iter().any(|one| self.cluster.cache.is_placed(&one.uid)))
        else {
            // The end of the binding, or another change, brings it back.
            planner::dequeue(self.cluster, self.queue, key);
            return Decision::WAIT;
        };
        let mut request = Request { start: *start, ..Request::new(pods, needed, listers) };
        for pod in &request.pods {
            let node = self.cluster.cache.nominations().node(&pod.uid);
            request.hints.extend(node.map(|node| (pod.uid.clone(), node.to_owned())));
            self.cluster.cache.nominate(pod, None);
        }
        let is_large = request.pods.len() > LARGE_GANG;
        let mut place = || request.place(self.cluster, MAX_PODS);
        let placed = if is_large { in_place(place) } else { place() };
        *start = request.start;
        match placed {
            Ok(members) => {
                self.cluster.data.get_mut::<Line>().start(key);
                self.cluster.data.get_mut::<Groups>().touch(key).failure = None;
                Decision::Bind { group, members }
            }
            Err(shortfall) => in_place(|| self.wait(&mut request, &shortfall)),
        }
    }

    /// Preempts or reserves for a gang that doesn't fit, and records the cause.
    fn wait(&mut self, request: &mut Request, shortfall: &Shortfall) -> Decision {
        let Shortfall { pod, message, reasons, plugins, fitting } = shortfall;
        let key = &self.stand_in.uid;
        let delay = {
            let snapshot = self.cluster.snapshot(pod, request.listers);
            let rejecting =
                snapshot.profile.plugins.iter().filter(|one| plugins.contains(&one.name));
            rejecting
                .filter_map(|one| one.plugin.retry_after(pod, &snapshot))
                .fold(RETRY_INTERVAL, Duration::min)
        };
        // Extenders were asked only about nodes that have room now.
        *self.cluster.data.get_mut() = Answers::default();
        let has_room = plugins.contains(&extenders::NAME) || plugins.contains(&data_locality::NAME);
        let was_nominated = !request.hints.is_empty();
        let preemption = if has_room { None } else { self.preempt(request) };
        if was_nominated && preemption.is_none() {
            self.queue.handle_event(&Event::PodRemoved(pod), self.now);
        }
        self.queue.mark_unschedulable(key, &[&plugins[..], &[NAME]].concat(), self.now);
        self.queue.retry_at(key, self.now + delay);
        let remedy = if has_room || preemption.is_some() {
            self.cluster.data.get_mut::<Line>().stand_aside(key, self.now);
            if has_room { String::new() } else { " Pods of lower priority are preempted.".into() }
        } else {
            planner::reserve(self.cluster, self.queue, self.stand_in, request, self.now)
        };
        let (mut victims, nodes) = preemption.unwrap_or_default();
        let displaced = self.nominate(&request.pods, &nodes);
        let (group, needed) = (self.cluster.data.get_mut::<Groups>().touch(key), request.needed);
        let reasons = if reasons.is_empty() {
            "no nodes".into()
        } else {
            Vec::from_iter(reasons.iter().cloned()).join(", ")
        };
        let recent = group
            .failure
            .take()
            .filter(|earlier| self.now < earlier.evicted + EVICTION_RETRY_DELAY);
        group.failure = Some(Failure {
            member: pod.uid.clone(),
            detail: format!(
                "only {fitting} of {needed} Pods fit; for {}, {message}{remedy}",
                pod.name
            ),
            summary: format!(
                "pod group {:?} is unschedulable: {reasons}. Its status has details.",
                group.name()
            ),
            victims: victims.iter().map(|one| one.uid.clone()).collect(),
            evicted: recent.as_ref().map_or(self.now, |earlier| earlier.evicted),
        });
        victims.retain(|one| {
            recent.as_ref().is_none_or(|earlier| !earlier.victims.contains(&one.uid))
        });
        let writes = request
            .pods
            .iter()
            .filter_map(|pod| dynamic_resources::cleanup(&self.cluster.data, pod));
        Decision::Wait { victims, displaced, writes: writes.collect() }
    }

    fn preempt(&mut self, request: &mut Request) -> Option<(Vec<Arc<PodInfo>>, Assignment)> {
        let mut policies = request
            .pods
            .iter()
            .filter_map(|one| one.pod.spec.as_ref()?.preemption_policy.as_deref());
        if policies.any(|policy| policy == "Never")
            || !self.cluster.profiles.of(self.stand_in).has("DefaultPreemption")
        {
            return None;
        }
        let earlier = self.group()?.failure.iter().flat_map(|failure| &failure.victims);
        let earlier: Vec<_> =
            earlier.filter_map(|uid| Some(self.cluster.cache.placed(uid)?.1.clone())).collect();
        if !earlier.is_empty()
            && let Some((_, nodes)) =
                request.fewest_to_leave(self.cluster, std::slice::from_ref(&earlier))
        {
            return Some((earlier, nodes));
        }
        let priority = request.pods.iter().map(|one| one.priority).min()?;
        let (victims, nodes) = preemption::plan(self.cluster, request, priority, self.budgets)?;
        METRICS.preemption_victims.observe(victims.len() as f64);
        Some((victims, nodes))
    }

    /// Keeps the room that preemption frees; returns the Pods that were nominated for it.
    fn nominate(&mut self, pods: &[Arc<PodInfo>], nodes: &Assignment) -> Vec<Arc<PodInfo>> {
        let (cache, mut displaced) = (&mut self.cluster.cache, Vec::new());
        for (pod, node) in pods.iter().filter_map(|pod| Some((pod, nodes.get(&pod.uid)?))) {
            for other in cache.nominations().of_lower_priority(pod, node) {
                cache.nominate(&other, None);
                displaced.push(other);
            }
            cache.nominate(pod, Some(node));
        }
        displaced
    }
}
