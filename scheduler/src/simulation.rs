//! A scheduler whose decisions take effect at once, for tests of several cycles.

use crate::{
    gang::{cycle::Decision, groups::Groups},
    state::{Outcome, State},
    testing::{Fixed, asking, config, fixed, sized},
};
use client::Change;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{DeepMerge, api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::Time};
use serde_json::{Value, from_value, json};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

pub(crate) struct Simulation {
    pub(crate) state: State,
    pub(crate) now: Instant,
    /// Time of creation of the next object.
    pub(crate) created: Timestamp,
    pods: BTreeMap<String, Pod>,
    /// Last message by Pod.
    pub(crate) messages: BTreeMap<String, String>,
}

impl Simulation {
    /// With nodes `n0`, `n1` … of so many CPUs.
    pub(crate) fn new(cpus: &[u32]) -> Self {
        let (mut state, now) = (State::new(config()), Instant::now());
        for (at, cpus) in cpus.iter().enumerate() {
            let allocatable = json!({"cpu": cpus.to_string(), "memory": "64Gi", "pods": "110"});
            state.set_node(sized(&format!("n{at}"), json!({}), json!({}), allocatable), now);
        }
        Self {
            state,
            now,
            created: Timestamp::now(),
            pods: BTreeMap::new(),
            messages: BTreeMap::new(),
        }
    }

    pub(crate) fn group(&mut self, name: &str, min_count: usize, mut object: Value) {
        object["metadata"].merge_from(
            json!({"name": name, "namespace": "ns", "creationTimestamp": Time(self.created)}),
        );
        object["spec"]["schedulingPolicy"] = if min_count == 0 {
            json!({"basic": {}})
        } else {
            json!({"gang": {"minCount": min_count}})
        };
        let object = Arc::new(from_value(object).expect("a PodGroup"));
        self.state.cluster.data.get_mut::<Groups>().apply(Change::Added(object));
    }

    /// Adds Pods that end at some time. `g-1` is a member of the group `g`.
    pub(crate) fn add(&mut self, names: &str, cpus: u32, patch: &Value) {
        for name in names.split(' ') {
            let group = name.split_once('-').map(|(group, _)| json!({"podGroupName": group}));
            let spec = json!({"restartPolicy": "Never", "schedulingGroup": group});
            let mut pod = Arc::unwrap_or_clone(asking(name, &cpus.to_string(), spec));
            self.created += SignedDuration::from_secs(1);
            pod.metadata.creation_timestamp = Some(Time(self.created));
            self.pods.insert(name.into(), pod);
            self.patch(name, patch);
        }
    }

    pub(crate) fn patch(&mut self, name: &str, patch: &Value) {
        let mut pod = json!(self.pods[name]);
        pod.merge_from(patch.clone());
        self.pods.insert(name.into(), from_value(pod).expect("a Pod"));
        self.state.set_pod(Arc::new(self.pods[name].clone()), self.now);
    }

    pub(crate) fn remove(&mut self, names: &str) {
        for name in names.split(' ') {
            self.state.remove_pod(Arc::new(self.pods.remove(name).expect("a Pod")), self.now);
        }
    }

    /// Runs cycles until none is due. Returns their writes: `a+b` is one binding, and `!c` an eviction.
    pub(crate) fn run(&mut self) -> String {
        self.now += Duration::from_millis(300);
        let mut writes = Vec::new();
        for _ in 0..1000 {
            let (mut bound, mut victims) =
                match self.state.schedule_one(fixed(&Fixed(None)), &Vec::new, self.now) {
                    Some(Outcome::Bind { info, node, .. }) => {
                        (vec![(info.name.clone(), node)], vec![])
                    }
                    Some(Outcome::Gang { decision: Decision::Bind { members, .. }, .. }) => (
                        members.into_iter().map(|one| (one.info.name.clone(), one.node)).collect(),
                        vec![],
                    ),
                    Some(Outcome::Gang { decision: Decision::Wait { victims, .. }, .. }) => {
                        (vec![], victims)
                    }
                    Some(Outcome::Unschedulable { info, message, victims, .. }) => {
                        self.messages.insert(info.name.clone(), message);
                        (vec![], victims)
                    }
                    _ => return writes.join(" "),
                };
            let time = Time(Timestamp::now());
            bound.sort();
            for (name, node) in &bound {
                self.patch(
                    name,
                    &json!({"spec": {"nodeName": node}, "status": {"startTime": time}}),
                );
            }
            writes.extend(
                bound.into_iter().map(|(name, _)| name).reduce(|all, name| format!("{all}+{name}")),
            );
            victims.sort_by_key(|one| one.name.clone());
            for victim in victims.iter().filter(|one| !one.terminating) {
                self.patch(&victim.name, &json!({"metadata": {"deletionTimestamp": time}}));
                writes.push(format!("!{}", victim.name));
            }
        }
        panic!("the scheduler never rests: {writes:?}");
    }
}
