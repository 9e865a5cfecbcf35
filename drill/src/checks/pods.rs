//! Checks of Pods: none runs twice, and none is evicted from a node that had no fault.

use crate::report::{Check, CheckReport};
use crate::{impact::node_of, masters::full_name, probe_pod::Caller};
use k8s_openapi::api::core::v1::Pod;
use std::collections::{BTreeMap, BTreeSet};

/// Reasons of the condition `DisruptionTarget` with which controllers react to a lost node.
const EVICTIONS: [&str; 2] = ["DeletionByTaintManager", "DeletionByPodGC"];
/// Overlap of two processes that the delay of their calls may explain.
const TOLERANCE_MS: i64 = 1000;

#[derive(Default)]
pub(crate) struct PodLog {
    /// Nodes that were Ready at the start, except those of the current fault.
    pub spared: BTreeSet<String>,
    /// Node of each bound Pod, by UID.
    nodes: BTreeMap<String, String>,
    /// UIDs of evicted Pods; each is judged once.
    evicted: BTreeSet<String>,
    processes: BTreeSet<u32>,
    duplicates: BTreeSet<String>,
    false_evictions: Vec<String>,
    /// Name of a Pod whose event will show that the watch has caught up.
    pub awaited: Option<String>,
    pub doubt: Option<String>,
}

impl PodLog {
    pub(crate) fn observe(&mut self, pod: &Pod) {
        let name = full_name(&pod.metadata);
        self.awaited.take_if(|awaited| *awaited == name);
        let (Some(node), Some(uid)) = (node_of(pod), &pod.metadata.uid) else { return };
        if let Some(other) =
            self.nodes.insert(uid.clone(), node.clone()).filter(|other| other != node)
        {
            self.duplicates.insert(format!("Pod {name} was bound to {other} and to {node}"));
        }
        let conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
        let mut reasons = conditions
            .filter(|one| one.type_ == "DisruptionTarget" && one.status == "True")
            .flat_map(|one| &one.reason);
        if let Some(reason) = reasons.find(|reason| EVICTIONS.contains(&reason.as_str()))
            && self.evicted.insert(uid.clone())
            && self.spared.contains(node)
        {
            self.false_evictions
                .push(format!("Pod {name} was evicted from {node}, which had no fault ({reason})"));
        }
    }

    /// Adds the processes that have called one of the drill's Pods.
    pub(crate) fn add_callers(&mut self, callers: &BTreeMap<u32, Caller>) {
        self.processes.extend(callers.keys());
        let end = |caller: &Caller| caller.started + i64::from(caller.age);
        for (process, one) in callers {
            let mut twins = callers
                .range(..process)
                .map(|(_, other)| other)
                .filter(|other| other.pod == one.pod);
            if twins.any(|other| {
                end(one).min(end(other)) - one.started.max(other.started) > TOLERANCE_MS
            }) {
                self.duplicates.insert(format!(
                    "two processes of the StatefulSet's Pod {} ran at the same time",
                    one.pod
                ));
            }
        }
    }

    pub(crate) fn reports(&self) -> [CheckReport; 2] {
        let (pods, processes) = (self.nodes.len(), self.processes.len());
        if pods == 0 {
            return [Check::PodTwice, Check::FalseEviction]
                .map(|check| CheckReport::skipped(check, "no Pod is on a node"));
        }
        let once = match processes {
            0 => format!("{pods} Pods bound once; no containers observed"),
            _ => format!("{pods} Pods bound once, {processes} processes of a StatefulSet observed"),
        };
        let kept = format!("{pods} Pods watched, {} evicted from failed nodes", self.evicted.len());
        [
            CheckReport::new(Check::PodTwice, once, self.duplicates.clone()),
            CheckReport::new(Check::FalseEviction, kept, self.false_evictions.clone()),
        ]
        .map(|report| report.doubted(self.doubt.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(uid: &str, node: &str, reason: &str) -> Pod {
        let status = json!({"conditions": [{"type": "DisruptionTarget", "status": "True", "reason": reason}]});
        serde_json::from_value(
            json!({"metadata": {"uid": uid}, "spec": {"nodeName": node}, "status": status}),
        )
        .unwrap()
    }

    #[test]
    fn only_evictions_by_controllers_from_spared_nodes_are_false() {
        let mut log = PodLog { spared: ["a".to_owned()].into(), ..PodLog::default() };
        log.observe(&pod("1", "a", "EvictionByEvictionAPI"));
        log.observe(&pod("2", "b", "DeletionByTaintManager"));
        log.spared.insert("b".into());
        log.observe(&pod("2", "b", "DeletionByTaintManager"));
        assert!(log.false_evictions.is_empty());
        log.observe(&pod("3", "a", "DeletionByTaintManager"));
        assert_eq!(log.reports().map(|one| one.violations.len()), [0, 1]);
    }

    #[test]
    fn overlapping_processes_and_second_bindings_are_duplicates() {
        let mut log = PodLog::default();
        let caller = |pod: &str, started| Caller { pod: pod.into(), started, age: 5000 };
        log.add_callers(
            &[(1, caller("a", -100)), (2, caller("a", 5000)), (3, caller("b", 0))].into(),
        );
        log.observe(&pod("1", "a", ""));
        assert!(log.duplicates.is_empty());
        log.add_callers(&[(1, caller("a", -100)), (2, caller("a", 3000))].into());
        log.observe(&pod("1", "b", ""));
        assert_eq!(log.reports().map(|one| one.violations.len()), [2, 0]);
    }
}
