//! Pod with precomputed values that plugins need repeatedly.

use crate::resources::{self, Resources};
use crate::timing::{self, Timing};
use client::{
    pod::{Claim, claims},
    selector::{Labels, NodeTerm, Selector},
};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Pod, PodAffinityTerm, PodSpec, Toleration};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use std::{collections::HashMap, sync::Arc};

/// Labels by namespace.
pub(crate) type Namespaces = HashMap<String, Labels>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostPort {
    /// Host address; empty for all.
    pub(crate) ip: String,
    /// `TCP`, `UDP` or `SCTP`.
    pub(crate) protocol: String,
    pub(crate) port: i32,
}

impl HostPort {
    /// Whether both can't be in use on one node.
    pub(crate) fn conflicts(&self, other: &Self) -> bool {
        let all = |ip: &str| ip.is_empty() || ip == "0.0.0.0";
        self.port == other.port
            && self.protocol == other.protocol
            && (all(&self.ip) || all(&other.ip) || self.ip == other.ip)
    }
}

/// Compiled term of Pod affinity or anti-affinity.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct AffinityTerm {
    /// Selects Pods.
    pub(crate) selector: Selector,
    /// Names of the Pods' namespaces.
    pub(crate) namespaces: Vec<String>,
    /// Selects further namespaces by label.
    pub(crate) namespace_selector: Option<Selector>,
    /// Node label whose values are the topology domains.
    pub(crate) topology_key: String,
    /// Weight of a preference; 0 for a requirement.
    pub(crate) weight: i64,
}

impl AffinityTerm {
    fn compile(term: &PodAffinityTerm, namespace: &str, weight: i32) -> Self {
        let mut namespaces = term.namespaces.clone().unwrap_or_default();
        if namespaces.is_empty() && term.namespace_selector.is_none() {
            namespaces.push(namespace.to_owned());
        }
        Self {
            selector: Selector::compile(term.label_selector.as_ref()),
            namespaces,
            namespace_selector: term
                .namespace_selector
                .as_ref()
                .map(|selector| Selector::compile(Some(selector))),
            topology_key: term.topology_key.clone(),
            weight: i64::from(weight),
        }
    }

    /// Whether the term may match a Pod; doesn't need the labels of namespaces.
    pub(crate) fn may_match(&self, pod: &PodInfo) -> bool {
        let named = self.namespaces.contains(&pod.namespace);
        (named || self.namespace_selector.is_some())
            && self.selector.matches(pod.pod.metadata.labels.as_ref())
    }

    pub(crate) fn matches(&self, pod: &PodInfo, namespaces: &Namespaces) -> bool {
        let listed = self.namespaces.contains(&pod.namespace);
        let selected = || {
            self.namespace_selector.as_ref().is_some_and(|selector| {
                selector.is_everything() || selector.matches(namespaces.get(&pod.namespace))
            })
        };
        (listed || selected()) && self.selector.matches(pod.pod.metadata.labels.as_ref())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Affinity {
    pub(crate) required: Vec<AffinityTerm>,
    pub(crate) required_anti: Vec<AffinityTerm>,
    /// Weights are positive.
    pub(crate) preferred: Vec<AffinityTerm>,
    /// Weights are negative.
    pub(crate) preferred_anti: Vec<AffinityTerm>,
}

impl Affinity {
    fn compile(spec: &PodSpec, namespace: &str) -> Self {
        let Some(affinity) = &spec.affinity else { return Self::default() };
        let mut all = Self::default();
        if let Some(near) = &affinity.pod_affinity {
            for term in near.required_during_scheduling_ignored_during_execution.iter().flatten() {
                all.required.push(AffinityTerm::compile(term, namespace, 0));
            }
            for one in near.preferred_during_scheduling_ignored_during_execution.iter().flatten() {
                let term = AffinityTerm::compile(&one.pod_affinity_term, namespace, one.weight);
                all.preferred.push(term);
            }
        }
        if let Some(far) = &affinity.pod_anti_affinity {
            for term in far.required_during_scheduling_ignored_during_execution.iter().flatten() {
                all.required_anti.push(AffinityTerm::compile(term, namespace, 0));
            }
            for one in far.preferred_during_scheduling_ignored_during_execution.iter().flatten() {
                let term = AffinityTerm::compile(&one.pod_affinity_term, namespace, -one.weight);
                all.preferred_anti.push(term);
            }
        }
        all
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.required.is_empty()
            && self.required_anti.is_empty()
            && self.preferred.is_empty()
            && self.preferred_anti.is_empty()
    }
}

#[derive(Clone, Debug)]
pub struct PodInfo {
    pub(crate) pod: Arc<Pod>,
    pub uid: String,
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// `spec.priority`; 0 if unset.
    pub(crate) priority: i32,
    pub(crate) requests: Resources,
    /// Cpu (milli) and memory, with defaults for containers without requests.
    pub(crate) scoring: (i64, i64),
    pub(crate) ports: Vec<HostPort>,
    pub(crate) affinity: Affinity,
    /// `spec.nodeSelector`.
    pub(crate) node_selector: Selector,
    /// Required node affinity, of which one term must match; `None` without.
    pub(crate) node_terms: Option<Vec<NodeTerm>>,
    pub(crate) claims: Vec<Claim>,
    pub(crate) tolerations: Vec<Toleration>,
    /// Whether the Pod has a deletion timestamp.
    pub(crate) terminating: bool,
    pub(crate) created: Timestamp,
    /// `namespace/name` of its PodGroup.
    pub(crate) group: Option<String>,
    pub(crate) timing: Timing,
}

impl PodInfo {
    pub(crate) fn new(pod: Arc<Pod>) -> Self {
        let empty = PodSpec::default();
        let spec = pod.spec.as_ref().unwrap_or(&empty);
        let meta = &pod.metadata;
        let namespace = meta.namespace.clone().unwrap_or_default();
        let required = spec
            .affinity
            .as_ref()
            .and_then(|affinity| affinity.node_affinity.as_ref())
            .and_then(|node| node.required_during_scheduling_ignored_during_execution.as_ref());
        Self {
            uid: meta.uid.clone().unwrap_or_default(),
            name: meta.name.clone().unwrap_or_default(),
            priority: spec.priority.unwrap_or(0),
            requests: resources::requests(&pod),
            scoring: resources::scoring_requests(&pod),
            ports: host_ports(spec),
            affinity: Affinity::compile(spec, &namespace),
            node_selector: Selector::from_map(spec.node_selector.iter().flatten()),
            node_terms: required.map(|selector| {
                selector.node_selector_terms.iter().map(NodeTerm::compile).collect()
            }),
            claims: claims(&pod),
            tolerations: spec.tolerations.clone().unwrap_or_default(),
            created: timing::created(meta),
            group: spec
                .scheduling_group
                .as_ref()
                .and_then(|group| group.pod_group_name.as_ref())
                .map(|name| format!("{namespace}/{name}")),
            timing: Timing::of(meta),
            terminating: meta.deletion_timestamp.is_some(),
            namespace,
            pod,
        }
    }

    /// Whether another version of this Pod leaves all sums of its node unchanged.
    pub(crate) fn counts_like(&self, other: &Self) -> bool {
        self.terminating == other.terminating
            && self.priority == other.priority
            && self.requests == other.requests
            && self.scoring == other.scoring
            && self.pod.metadata.labels == other.pod.metadata.labels
            && self.affinity == other.affinity
    }

    /// Name of the Pod's profile.
    pub(crate) fn scheduler_name(&self) -> &str {
        let name = self.pod.spec.as_ref().and_then(|spec| spec.scheduler_name.as_deref());
        name.unwrap_or("default-scheduler")
    }

    /// Whether this is no Pod, but the entry of a gang in the queue.
    pub(crate) fn is_stand_in(&self) -> bool {
        self.group.as_ref() == Some(&self.uid)
    }

    pub(crate) fn controller(&self) -> Option<&OwnerReference> {
        self.pod
            .metadata
            .owner_references
            .iter()
            .flatten()
            .find(|owner| owner.controller == Some(true))
    }

    /// Whether the Pod was evicted by preemption.
    pub(crate) fn was_preempted(&self) -> bool {
        let conditions = self.pod.status.as_ref().and_then(|status| status.conditions.as_ref());
        conditions.into_iter().flatten().any(|one| {
            one.type_ == "DisruptionTarget"
                && one.status == "True"
                && one.reason.as_deref() == Some("PreemptionByScheduler")
        })
    }

    /// `namespace/name`.
    pub(crate) fn key(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// The node that the Pod is bound to.
    pub(crate) fn node_name(&self) -> Option<&str> {
        let name = self.pod.spec.as_ref()?.node_name.as_deref()?;
        (!name.is_empty()).then_some(name)
    }

    /// The node that preemption has nominated the Pod for.
    pub(crate) fn nominated_node(&self) -> Option<&str> {
        let name = self.pod.status.as_ref()?.nominated_node_name.as_deref()?;
        (!name.is_empty()).then_some(name)
    }

    /// Whether the Pod has terminated and uses no resources any more.
    pub(crate) fn is_finished(&self) -> bool {
        let phase = self.pod.status.as_ref().and_then(|status| status.phase.as_deref());
        matches!(phase, Some("Succeeded" | "Failed"))
    }
}

/// Host ports of containers and sidecars.
fn host_ports(spec: &PodSpec) -> Vec<HostPort> {
    let sidecars = spec
        .init_containers
        .iter()
        .flatten()
        .filter(|container| container.restart_policy.as_deref() == Some("Always"));
    spec.containers
        .iter()
        .chain(sidecars)
        .flat_map(|container| container.ports.iter().flatten())
        .filter_map(|port| {
            Some(HostPort {
                ip: port.host_ip.clone().unwrap_or_default(),
                protocol: port.protocol.clone().unwrap_or_else(|| "TCP".into()),
                port: port.host_port.filter(|port| *port > 0)?,
            })
        })
        .collect()
}
