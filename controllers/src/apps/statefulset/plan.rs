//! Plans the next step of a StatefulSet and its status, as pure functions.

use super::{super::history, identity};
use crate::{
    apps::nonzero,
    intstr::{self, Round},
    pods,
};
use jiff::Timestamp;
use k8s_openapi::api::{
    apps::v1::{StatefulSet, StatefulSetStatus},
    core::v1::Pod,
};
use std::{collections::BTreeMap, sync::Arc};

/// Names of the revisions that an update replaces and creates.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Revisions {
    pub current: String,
    pub update: String,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Change {
    /// Creates the Pod with an ordinal.
    Create {
        ordinal: i32,
        /// Whether its template is that of the current revision, not of the update.
        is_old: bool,
    },
    Delete(Arc<Pod>),
    /// Updates the labels of a Pod.
    Label(Box<Pod>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Plan {
    /// In the order of their execution.
    pub changes: Vec<Change>,
    /// Pods with an ordinal in the range of the set.
    pub kept: Vec<Arc<Pod>>,
    /// Pods beyond the range, to be deleted.
    pub condemned: Vec<Arc<Pod>>,
    counts: Counts,
    /// The counts without these changes.
    before: Counts,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Counts {
    replicas: i32,
    ready: i32,
    available: i32,
    current: i32,
    updated: i32,
}

/// The revision that a Pod was created from.
pub(crate) fn revision(pod: &Pod) -> Option<&str> {
    pod.metadata.labels.as_ref()?.get(history::HASH).map(String::as_str)
}

struct Step<'a> {
    set: &'a StatefulSet,
    names: &'a Revisions,
    now: Timestamp,
    plan: Plan,
}

/// Plans the next step.
pub(crate) fn plan(set: &StatefulSet, all: &[Arc<Pod>], names: &Revisions, now: Timestamp) -> Plan {
    let mut step = Step { set, names, now, plan: Plan::default() };
    step.count(all);
    step.plan.before = step.plan.counts.clone();
    let start = set.spec.ordinals.as_ref().and_then(|one| one.start).unwrap_or(0);
    let end = start + set.spec.replicas.unwrap_or(1);
    let mut slots: BTreeMap<i32, Option<Arc<Pod>>> = (start..end).map(|one| (one, None)).collect();
    let mut condemned: BTreeMap<i32, Arc<Pod>> = BTreeMap::new();
    for pod in all {
        let Some((_, ordinal)) = identity::split(pods::name(pod)) else { continue };
        match slots.get_mut(&ordinal) {
            Some(slot) => *slot = Some(pod.clone()),
            None => {
                condemned.insert(ordinal, pod.clone());
            }
        }
    }
    step.plan.kept = slots.values().flatten().cloned().collect();
    step.plan.condemned = condemned.values().cloned().collect();
    if step.create_missing(&slots, start) && step.scale_down(&slots, &condemned) {
        step.update(&slots, start);
    }
    step.plan
}

impl Step<'_> {
    fn is_ordered(&self) -> bool {
        self.set.spec.pod_management_policy.as_deref() != Some("Parallel")
    }

    fn is_available(&self, pod: &Pod) -> bool {
        let min_ready = self.set.spec.min_ready_seconds.unwrap_or(0);
        pods::phase(pod) == "Running" && pods::is_available(pod, min_ready, self.now)
    }

    fn is_healthy(&self, pod: &Pod) -> bool {
        self.is_available(pod) && !pods::is_terminating(pod)
    }

    fn count(&mut self, all: &[Arc<Pod>]) {
        let (counts, names) = (&mut self.plan.counts, self.names);
        let min_ready = self.set.spec.min_ready_seconds.unwrap_or(0);
        for pod in all {
            counts.replicas += 1;
            let ready = pods::phase(pod) == "Running" && pods::is_ready(pod);
            counts.ready += i32::from(ready);
            let available = ready && pods::is_available(pod, min_ready, self.now);
            counts.available += i32::from(available);
            if !pods::is_terminating(pod) {
                let of = revision(pod);
                counts.current += i32::from(of == Some(names.current.as_str()));
                counts.updated += i32::from(of == Some(names.update.as_str()));
            }
        }
    }

    fn partition(&self) -> i32 {
        let strategy = self.set.spec.update_strategy.as_ref();
        let rolling = strategy.and_then(|strategy| strategy.rolling_update.as_ref());
        rolling.and_then(|rolling| rolling.partition).unwrap_or(0)
    }

    fn is_rolling(&self) -> bool {
        let strategy = self.set.spec.update_strategy.as_ref();
        strategy.and_then(|one| one.type_.as_deref()) != Some("OnDelete")
    }

    fn create(&mut self, ordinal: i32, start: i32) {
        let is_old = self.is_rolling() && ordinal < start + self.partition();
        let (counts, names) = (&mut self.plan.counts, self.names);
        let of = if is_old { &names.current } else { &names.update };
        counts.replicas += 1;
        counts.current += i32::from(*of == names.current);
        counts.updated += i32::from(*of == names.update);
        self.plan.changes.push(Change::Create { ordinal, is_old });
    }

    fn delete(&mut self, pod: &Arc<Pod>) {
        let (counts, names) = (&mut self.plan.counts, self.names);
        let of = revision(pod);
        counts.current -= i32::from(of == Some(names.current.as_str()));
        counts.updated -= i32::from(of == Some(names.update.as_str()));
        self.plan.changes.push(Change::Delete(pod.clone()));
    }

    /// Creates missing Pods and replaces finished ones; returns whether to continue.
    fn create_missing(&mut self, slots: &BTreeMap<i32, Option<Arc<Pod>>>, start: i32) -> bool {
        let ordered = self.is_ordered();
        for (ordinal, slot) in slots {
            let Some(pod) = slot else {
                self.create(*ordinal, start);
                if ordered {
                    return false;
                }
                continue;
            };
            if pods::is_finished(pod) {
                if !pods::is_terminating(pod) {
                    self.delete(pod);
                }
                if ordered {
                    return false;
                }
                continue;
            }
            if ordered && !self.is_healthy(pod) {
                return false;
            }
            let mut labeled = Pod::clone(pod);
            if !pods::is_terminating(pod) && identity::set_labels(&mut labeled) {
                self.plan.changes.push(Change::Label(Box::new(labeled)));
            }
        }
        true
    }

    /// Deletes Pods beyond the range, the highest ordinal first; returns whether to continue.
    fn scale_down(
        &mut self,
        slots: &BTreeMap<i32, Option<Arc<Pod>>>,
        condemned: &BTreeMap<i32, Arc<Pod>>,
    ) -> bool {
        let ordered = self.is_ordered();
        // The first unhealthy Pod may be deleted before its turn, as nothing else could proceed.
        // First means the lowest ordinal (`updateStatefulSet` in upstream's stateful_set_control.go).
        let all = slots.values().flatten().chain(condemned.values());
        let first_unhealthy = all.into_iter().find(|pod| !self.is_healthy(pod)).cloned();
        for pod in condemned.values().rev() {
            if pods::is_terminating(pod) {
                if ordered {
                    return false;
                }
                continue;
            }
            let is_first = first_unhealthy.as_ref().is_some_and(|first| Arc::ptr_eq(first, pod));
            if ordered && !self.is_available(pod) && !is_first {
                return false;
            }
            self.delete(pod);
            if ordered {
                return false;
            }
        }
        true
    }

    /// Replaces Pods of other revisions, from the highest ordinal down to the partition.
    fn update(&mut self, slots: &BTreeMap<i32, Option<Arc<Pod>>>, start: i32) {
        if !self.is_rolling() {
            return;
        }
        let lowest = start + self.partition();
        let strategy = self.set.spec.update_strategy.as_ref();
        let rolling = strategy.and_then(|strategy| strategy.rolling_update.as_ref());
        let total = i32::try_from(slots.len()).unwrap_or(i32::MAX);
        // Rounded down, against the field's description (upstream's `getStatefulSetMaxUnavailable`).
        let max_unavailable = rolling
            .and_then(|rolling| rolling.max_unavailable.as_ref())
            .map_or(1, |value| intstr::scaled(value, total, Round::Down).max(1));
        let outdated = |pod: &Pod| {
            revision(pod) != Some(self.names.update.as_str())
                && !pods::is_terminating(pod)
                && !pods::is_finished(pod)
        };
        let targets = slots.iter().rev().filter(|(ordinal, _)| **ordinal >= lowest);
        let targets = targets.filter_map(|(_, slot)| slot.as_ref()).filter(|pod| outdated(pod));
        let (healthy, unhealthy): (Vec<_>, Vec<_>) = targets.partition(|pod| self.is_healthy(pod));
        let unavailable =
            slots.values().filter(|slot| slot.as_ref().is_none_or(|pod| !self.is_healthy(pod)));
        let allowed =
            usize::try_from(max_unavailable).unwrap_or(1).saturating_sub(unavailable.count());
        // Only a parallel set gets here with unhealthy Pods. Replacing them costs no availability.
        for pod in unhealthy.into_iter().chain(healthy.into_iter().take(allowed)) {
            self.delete(pod);
        }
    }
}

impl Plan {
    /// The status after the plan, which may have been applied or not.
    pub(crate) fn status(
        &self,
        set: &StatefulSet,
        names: &Revisions,
        applied: bool,
    ) -> StatefulSetStatus {
        let counts = if applied { &self.counts } else { &self.before };
        let old = set.status.clone().unwrap_or_default();
        let mut status = StatefulSetStatus {
            observed_generation: set.metadata.generation,
            replicas: counts.replicas,
            ready_replicas: nonzero(counts.ready),
            available_replicas: Some(counts.available),
            current_replicas: nonzero(counts.current.max(0)),
            updated_replicas: nonzero(counts.updated.max(0)),
            current_revision: Some(names.current.clone()),
            update_revision: Some(names.update.clone()),
            collision_count: Some(old.collision_count.unwrap_or(0)),
            conditions: old.conditions,
        };
        let strategy = set.spec.update_strategy.as_ref();
        let rolling = strategy.and_then(|one| one.type_.as_deref()) != Some("OnDelete");
        let all_new = counts.updated == counts.replicas && counts.ready == counts.replicas;
        if rolling && all_new {
            status.current_revision.clone_from(&status.update_revision);
            status.current_replicas = status.updated_replicas;
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{merge, object, pod};
    use serde_json::{Value, json};

    fn set(spec: Value) -> StatefulSet {
        let mut value = json!({"metadata": {"name": "s"}, "spec": {"replicas": 3, "selector": {},
            "template": {"spec": {"containers": []}}}});
        merge(&mut value["spec"], spec);
        object(value)
    }

    fn one(ordinal: i32, revision: &str, ready: bool) -> Arc<Pod> {
        let name = format!("s-{ordinal}");
        let mut pod = pod(
            &name,
            json!({"metadata": {"labels": {history::HASH: revision}},
            "status": {"phase": "Running", "conditions": [
                {"type": "Ready", "status": if ready { "True" } else { "False" }}]}}),
        );
        identity::set_labels(&mut pod);
        Arc::new(pod)
    }

    fn changes(set: &StatefulSet, all: &[Arc<Pod>]) -> Vec<String> {
        let names = Revisions { current: "old".into(), update: "new".into() };
        let plan = plan(set, all, &names, Timestamp::UNIX_EPOCH);
        let show = |change: &Change| match change {
            Change::Create { ordinal, is_old } => {
                format!("+{ordinal}{}", if *is_old { "o" } else { "" })
            }
            Change::Delete(pod) => format!("-{}", pods::name(pod)),
            Change::Label(pod) => format!("={}", pods::name(pod)),
        };
        plan.changes.iter().map(show).collect()
    }

    #[test]
    fn ordered_pods_are_created_one_at_a_time_and_parallel_ones_together() {
        let ordered = set(json!({}));
        assert_eq!(changes(&ordered, &[]), ["+0"]);
        assert_eq!(changes(&ordered, &[one(0, "new", false)]), Vec::<String>::new());
        assert_eq!(changes(&ordered, &[one(0, "new", true)]), ["+1"]);
        let parallel = set(json!({"podManagementPolicy": "Parallel"}));
        assert_eq!(changes(&parallel, &[]), ["+0", "+1", "+2"]);
    }

    #[test]
    fn scaling_down_starts_with_the_highest_ordinal_and_waits_for_unready_pods() {
        let small = set(json!({"replicas": 1}));
        let all = |ready| [one(0, "new", ready), one(1, "new", true), one(2, "new", true)];
        assert_eq!(changes(&small, &all(true)), ["-s-2"]);
        assert_eq!(changes(&small, &all(false)), Vec::<String>::new());
    }

    #[test]
    fn updates_replace_one_pod_at_a_time_down_to_the_partition() {
        let plain = set(json!({}));
        let all =
            |last: &str, ready| [one(0, "old", true), one(1, "old", true), one(2, last, ready)];
        assert_eq!(changes(&plain, &all("old", true)), ["-s-2"]);
        assert_eq!(changes(&plain, &all("new", false)), Vec::<String>::new());
        assert_eq!(changes(&plain, &all("new", true)), ["-s-1"]);
        let strategy = json!({"updateStrategy": {"rollingUpdate": {"partition": 2}}});
        assert_eq!(changes(&set(strategy.clone()), &all("new", true)), Vec::<String>::new());
        assert_eq!(changes(&set(strategy), &all("old", true)[1..]), ["+0o"]);
        let two = json!({"podManagementPolicy": "Parallel",
            "updateStrategy": {"rollingUpdate": {"maxUnavailable": 2}}});
        assert_eq!(changes(&set(two), &all("old", true)), ["-s-2", "-s-1"]);
    }

    #[test]
    fn failed_pods_are_replaced() {
        let failed = Arc::new(pod("s-0", json!({"status": {"phase": "Failed"}})));
        assert_eq!(changes(&set(json!({})), &[failed]), ["-s-0"]);
    }

    #[test]
    fn an_update_is_complete_when_all_pods_are_new_and_ready() {
        let names = Revisions { current: "old".into(), update: "new".into() };
        let set = set(json!({"replicas": 1}));
        let done = plan(&set, &[one(0, "new", true)], &names, Timestamp::UNIX_EPOCH);
        let status = done.status(&set, &names, true);
        assert_eq!(status.current_revision.as_deref(), Some("new"));
        assert_eq!(status.current_replicas, Some(1));
        let going = plan(&set, &[one(0, "new", false)], &names, Timestamp::UNIX_EPOCH);
        assert_eq!(going.status(&set, &names, true).current_revision.as_deref(), Some("old"));
    }

    #[test]
    fn no_surplus_pod_is_deleted_while_a_lower_one_is_unready_too() {
        let empty = set(json!({"replicas": 0}));
        let all = |ready| [one(0, "new", ready), one(1, "new", ready), one(2, "new", false)];
        assert_eq!(changes(&empty, &all(false)), [""; 0]);
        assert_eq!(changes(&empty, &all(true)), ["-s-2"]);
    }

    #[test]
    fn an_update_keeps_two_of_three_pods_available() {
        let all = |first, ready| [one(0, first, ready), one(1, "old", true), one(2, "old", true)];
        let half = set(json!({"updateStrategy": {"rollingUpdate": {"maxUnavailable": "50%"}}}));
        assert_eq!(changes(&half, &all("old", true)), ["-s-2"]);
        let parallel = set(json!({"podManagementPolicy": "Parallel"}));
        assert_eq!(changes(&parallel, &all("new", false)), [""; 0]);
        assert_eq!(changes(&parallel, &all("old", false)), ["-s-0"]);
    }
}
