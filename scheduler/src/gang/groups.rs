//! PodGroups with their members.

use crate::{
    framework::{PluginData, Snapshot},
    plugins::dynamic_resources::lacks_claims,
    pod_info::PodInfo,
    timing::{Timing, created},
};
use client::Change;
use k8s_openapi::api::scheduling::v1beta1::PodGroup;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};
use tokio::time::Instant;

/// Name of the plugin.
pub(crate) const NAME: &str = "GangScheduling";

/// Groups by `namespace/name`, including those of which only Pods are known.
#[derive(Default)]
pub(crate) struct Groups {
    pub(crate) all: HashMap<String, Group>,
    /// Groups whose entries in the queue may be outdated, in the order of their changes.
    pub(crate) changed: Vec<String>,
    /// Groups whose status may be outdated, and whether they changed since the last report.
    pub(crate) unreported: HashMap<String, bool>,
}

#[derive(Default)]
pub(crate) struct Group {
    name: String,
    pub(crate) object: Option<Arc<PodGroup>>,
    timing: Timing,
    /// This scheduler's members without node and scheduling gates, by uid.
    pub(crate) pending: BTreeMap<String, Arc<PodInfo>>,
    /// Bound members that have not ended and are not being deleted.
    pub(crate) running: HashMap<String, Arc<PodInfo>>,
    succeeded: HashMap<String, Arc<PodInfo>>,
    /// Any member of this scheduler; without one, the status is another scheduler's.
    pub(crate) sample: Option<Arc<PodInfo>>,
    /// The pending members are in the queue.
    pub(crate) is_open: bool,
    /// Something changed that the last cycle depended on.
    pub(crate) needs_retry: bool,
    pub(crate) failure: Option<Failure>,
    /// It was preempted as a whole, and has not started again.
    pub(crate) is_preempted: bool,
}

/// Result of a gang's last cycle.
pub(crate) struct Failure {
    /// Uid of the first member that didn't fit.
    pub(crate) member: String,
    /// Message for the PodGroup.
    pub(crate) detail: String,
    /// Message for the members. It has no counts, as each change costs a write for each member.
    pub(crate) summary: String,
    /// Uids of the Pods that were preempted for the gang.
    pub(crate) victims: HashSet<String>,
    /// Time at which their evictions began.
    pub(crate) evicted: Instant,
}

impl Groups {
    pub(crate) fn of<'a>(data: &'a PluginData, pod: &PodInfo) -> Option<&'a Group> {
        let key = pod.group.as_ref()?;
        data.get::<Self>()?.all.get(key)
    }

    /// A Pod's own timing, completed by that of its group.
    pub(crate) fn timing(data: &PluginData, pod: &PodInfo) -> Timing {
        Self::of(data, pod).map_or(pod.timing, |group| pod.timing.or(group.timing))
    }

    /// The group of a Pod, if preemption has to take all of it along.
    fn indivisible<'a>(data: &'a PluginData, pod: &PodInfo) -> Option<&'a Group> {
        Self::of(data, pod).filter(|group| group.is_indivisible() && !pod.terminating)
    }

    /// Adds the other members of those groups that are preempted only as a whole, also those that are being bound.
    pub(crate) fn complete_victims(
        snapshot: &Snapshot,
        priority: i32,
        victims: &mut Vec<Arc<PodInfo>>,
    ) {
        let groups: BTreeMap<_, _> = victims
            .iter()
            .filter_map(|one| Some((one.group.clone()?, Self::indivisible(snapshot.data, one)?)))
            .collect();
        for group in groups.into_values() {
            let known: HashSet<String> = victims.iter().map(|one| one.uid.clone()).collect();
            let assumed = group.pending.values().filter(|one| snapshot.node_of(one).is_some());
            let members = group.running.values().chain(assumed);
            victims.extend(
                members.filter(|one| one.priority < priority && !known.contains(&one.uid)).cloned(),
            );
        }
    }

    /// Divides Pods into those that are evicted together. A group takes the place of its first member.
    pub(crate) fn units(
        data: &PluginData,
        pods: impl Iterator<Item = Arc<PodInfo>>,
    ) -> Vec<Vec<Arc<PodInfo>>> {
        let (mut units, mut index_by_group) = (Vec::<Vec<_>>::new(), HashMap::new());
        for pod in pods {
            let at = match Self::indivisible(data, &pod) {
                Some(_) => *index_by_group.entry(pod.group.clone()).or_insert(units.len()),
                None => units.len(),
            };
            match units.get_mut(at) {
                Some(unit) => unit.push(pod),
                None => units.push(vec![pod]),
            }
        }
        units
    }

    /// Returns a group for a change.
    pub(crate) fn touch(&mut self, key: &str) -> &mut Group {
        if self.changed.last().is_none_or(|last| last != key) {
            self.changed.push(key.to_owned());
        }
        self.unreported.insert(key.to_owned(), true);
        let name = key.split_once('/').map_or(key, |(_, name)| name);
        self.all
            .entry(key.to_owned())
            .or_insert_with(|| Group { name: name.to_owned(), ..Group::default() })
    }

    pub(crate) fn apply(&mut self, change: Change<PodGroup>) {
        let (object, exists) = match change {
            Change::Added(new) | Change::Updated { new, .. } => (new, true),
            Change::Deleted(old) => (old, false),
        };
        let [namespace, name] = [&object.metadata.namespace, &object.metadata.name]
            .map(|part| part.as_deref().unwrap_or_default());
        let (group, timing) =
            (self.touch(&format!("{namespace}/{name}")), Timing::of(&object.metadata));
        if group.timing != timing || group.object.as_ref().is_none_or(|old| old.spec != object.spec)
        {
            group.needs_retry = true;
        }
        (group.object, group.timing) = (exists.then_some(object), timing);
    }
}

impl Group {
    /// Files a version of a member.
    pub(crate) fn set_pod(&mut self, pod: &Arc<PodInfo>, is_ours: bool) {
        let sizes =
            |group: &Self| [group.pending.len(), group.running.len(), group.succeeded.len()];
        let (before, old) = (sizes(self), self.take(&pod.uid));
        let phase = pod.pod.status.as_ref().and_then(|status| status.phase.as_deref());
        let gates = pod.pod.spec.as_ref().and_then(|spec| spec.scheduling_gates.as_ref());
        let (uid, new) = (pod.uid.clone(), pod.clone());
        if pod.terminating {
            self.is_preempted |=
                self.running.len() < before[1] && self.is_indivisible() && pod.was_preempted();
        } else if pod.is_finished() {
            self.succeeded.extend((phase == Some("Succeeded")).then_some((uid, new)));
        } else if pod.node_name().is_some() {
            self.is_preempted &= old.is_none();
            self.running.insert(uid, new);
        } else if is_ours && gates.is_none_or(Vec::is_empty) && !lacks_claims(pod) {
            self.pending.insert(uid, new);
        }
        if is_ours {
            self.sample = Some(pod.clone());
        }
        self.needs_retry |=
            before != sizes(self) || old.is_some_and(|old| asks_otherwise(&old, pod));
    }

    pub(crate) fn remove_pod(&mut self, uid: &str) {
        self.take(uid);
        self.needs_retry = true;
    }

    /// Removes a member; returns it if it was pending.
    fn take(&mut self, uid: &str) -> Option<Arc<PodInfo>> {
        self.running.remove(uid);
        self.succeeded.remove(uid);
        self.pending.remove(uid)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.object.is_none()
            && self.pending.is_empty()
            && self.running.is_empty()
            && self.succeeded.is_empty()
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// 0 under the basic policy.
    pub(crate) fn min_count(&self) -> usize {
        let gang =
            self.object.as_ref().and_then(|object| object.spec.scheduling_policy.gang.as_ref());
        gang.and_then(|gang| usize::try_from(gang.min_count).ok()).unwrap_or(0)
    }

    pub(crate) fn is_indivisible(&self) -> bool {
        let mode = self.object.as_ref().and_then(|object| object.spec.disruption_mode.as_ref());
        mode.is_some_and(|mode| mode.all.is_some())
    }

    /// Members that count towards `minCount`. Succeeded ones do, or the replacement of a failed member would wait
    /// forever. Not so those of an earlier Job, once nothing runs: the next Job starts as a whole.
    pub(crate) fn started(&self) -> usize {
        match self.pending.values().next().filter(|_| self.running.is_empty()) {
            Some(next) => {
                self.succeeded.values().filter(|one| one.controller() == next.controller()).count()
            }
            None => self.running.len() + self.succeeded.len(),
        }
    }

    /// Number of members that have to start together; 0 if the group is open. `Err` says why none can start.
    pub(crate) fn needed(&self) -> Result<usize, String> {
        let (name, min_count, started) = (&self.name, self.min_count(), self.started());
        if self.object.is_none() {
            return Err(format!("pod group {name:?} does not exist"));
        }
        match started + self.pending.len() {
            count if count < min_count => {
                Err(format!("pod group {name:?} has {count} of {min_count} Pods (minCount)"))
            }
            _ => Ok(min_count.saturating_sub(started)),
        }
    }

    /// Checks a member as upstream's `validatePodGroup` does.
    pub(crate) fn check(&self, pod: &PodInfo) -> Result<(), String> {
        let priority = self.object.as_ref().and_then(|object| object.spec.priority);
        match priority.filter(|priority| *priority != pod.priority) {
            Some(priority) => Err(format!(
                "all pods in a single pod group should have the same priority as the pod group's priority, got {} and {priority}",
                pod.priority
            )),
            None => Ok(()),
        }
    }

    /// The gang in the queue: a copy of the member that didn't fit, for the queueing hints. It is as old as the oldest
    /// member and as urgent as the most urgent one.
    pub(crate) fn stand_in(&self) -> Option<Arc<PodInfo>> {
        let oldest = self.pending.values().min_by_key(|one| one.created)?;
        let member = self
            .failure
            .as_ref()
            .and_then(|failure| self.pending.get(&failure.member))
            .unwrap_or(oldest);
        let timings = self.pending.values().map(|one| one.timing.or(self.timing));
        let timing =
            timings.min_by_key(|timing| (timing.deadline.is_none(), timing.latest_start()))?;
        let created = oldest.created.max(created(&self.object.as_ref()?.metadata));
        Some(Arc::new(PodInfo {
            uid: member.group.clone()?,
            timing,
            created,
            ..(**member).clone()
        }))
    }
}

/// Whether more has changed than the status that the scheduler writes.
fn asks_otherwise(old: &PodInfo, new: &PodInfo) -> bool {
    let [old, new] = [&old.pod, &new.pod].map(|pod| {
        let claims = pod.status.as_ref().and_then(|status| status.resource_claim_statuses.as_ref());
        (pod.metadata.generation, &pod.metadata.labels, &pod.metadata.annotations, claims)
    });
    old != new
}
