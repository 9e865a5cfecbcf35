//! Plugin interface of the scheduler. A plugin may keep a Pod out of the queue (PreEnqueue), filter
//! nodes, score nodes, and decide which events may make a rejected Pod schedulable (queueing
//! hints).
//!
//! Plugins are stateless. The values that a plugin computes for a Pod are in the boxed [`Filter`]
//! or [`Scorer`] that it returns. So preemption can run the same plugins on a hypothetical
//! [`Snapshot`] in which a node lacks some of its Pods.

use crate::{
    cache::Cache,
    config::Config,
    event::Event,
    node_info::{NodeInfo, Nodes},
    pod_info::{AffinityTerm, Namespaces, PodInfo},
    topology_counts::{CountScope, CountedPods, TermKind, Topology, TopologyCounts},
    volumes::{AssumedVolumes, Volumes},
    workloads::Workloads,
};
use std::borrow::Cow;

pub(crate) const MAX_SCORE: i64 = 100;

/// Reason for a rejection, in upstream's wording.
pub(crate) type Reason = Cow<'static, str>;

/// Result of filtering a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The Pod fits.
    Pass,
    /// The Pod doesn't fit, but preemption may help.
    Unschedulable(Vec<Reason>),
    /// The Pod doesn't fit, and preemption can't help (upstream: `UnschedulableAndUnresolvable`).
    Unresolvable(Vec<Reason>),
}

impl Verdict {
    pub(crate) fn unschedulable(reason: &'static str) -> Self {
        Self::Unschedulable(vec![Cow::Borrowed(reason)])
    }

    pub(crate) fn unresolvable(reason: &'static str) -> Self {
        Self::Unresolvable(vec![Cow::Borrowed(reason)])
    }

    pub(crate) fn reasons(&self) -> &[Reason] {
        match self {
            Self::Pass => &[],
            Self::Unschedulable(reasons) | Self::Unresolvable(reasons) => reasons,
        }
    }
}

/// The cluster as plugins see it during a scheduling cycle.
#[derive(Clone)]
pub(crate) struct Snapshot<'a> {
    /// Nodes whose object is known.
    nodes: Nodes<'a>,
    /// A node, and the hypothetical state that replaces it.
    swapped: Option<(&'a NodeInfo, &'a NodeInfo)>,
    /// The cache that all these nodes come from: finds nodes by name and keeps counts of Pods.
    cache: Option<&'a Cache>,
    pub(crate) namespaces: &'a Namespaces,
    /// Selectors for default topology spreading.
    pub(crate) workloads: &'a dyn Workloads,
    pub(crate) volumes: &'a dyn Volumes,
    pub(crate) assumed_volumes: &'a AssumedVolumes,
    pub(crate) config: &'a Config,
}

/// Access to objects other than nodes and Pods.
#[derive(Clone, Copy)]
pub struct Listers<'a> {
    pub workloads: &'a dyn Workloads,
    pub volumes: &'a dyn Volumes,
}

impl<'a> Snapshot<'a> {
    pub(crate) fn new(
        nodes: Nodes<'a>,
        namespaces: &'a Namespaces,
        assumed_volumes: &'a AssumedVolumes,
        listers: Listers<'a>,
        config: &'a Config,
    ) -> Self {
        let Listers { workloads, volumes } = listers;
        let (swapped, cache) = (None, None);
        Snapshot { nodes, swapped, cache, namespaces, workloads, volumes, assumed_volumes, config }
    }

    /// A snapshot of all nodes of a cache.
    pub(crate) fn of(
        cache: &'a Cache,
        assumed_volumes: &'a AssumedVolumes,
        listers: Listers<'a>,
        config: &'a Config,
    ) -> Self {
        let nodes = cache.nodes();
        Snapshot {
            cache: Some(cache),
            ..Self::new(nodes, cache.namespaces(), assumed_volumes, listers, config)
        }
    }

    /// Number of nodes.
    pub(crate) fn total(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &'a NodeInfo> {
        (0..self.nodes.len()).map(|at| self.node(at))
    }

    pub(crate) fn node(&self, at: usize) -> &'a NodeInfo {
        match self.swapped {
            Some((old, new)) if std::ptr::eq(self.nodes.at(at), old) => new,
            _ => self.nodes.at(at),
        }
    }

    pub(crate) fn named(&self, name: &str) -> Option<&'a NodeInfo> {
        let Some(cache) = self.cache else { return self.nodes().find(|node| node.name == name) };
        let found = cache.node(name)?;
        match self.swapped {
            Some((old, new)) if std::ptr::eq(found, old) => Some(new),
            _ => Some(found),
        }
    }

    /// Replaces a node by a hypothetical state of it.
    pub(crate) fn with(&self, old: &'a NodeInfo, new: &'a NodeInfo) -> Snapshot<'a> {
        match self.swapped {
            None => Snapshot { swapped: Some((old, new)), ..self.clone() },
            Some((first, second)) if std::ptr::eq(second, old) => {
                Snapshot { swapped: Some((first, new)), ..self.clone() }
            }
            // Cached counts can be corrected for one replaced node only.
            Some(_) => {
                let nodes = Nodes::Listed(self.nodes().collect());
                Snapshot { nodes, swapped: Some((old, new)), cache: None, ..self.clone() }
            }
        }
    }

    fn scope(&self) -> CountScope<'_> {
        CountScope {
            nodes: &self.nodes,
            swapped: self.swapped,
            namespaces: self.namespaces,
            cache: self.cache.map(|cache| (cache.topology_counts(), cache.nodes_by_id())),
        }
    }

    /// Counts Pods by topology domain.
    pub(crate) fn count(&self, pods: CountedPods, topology: Topology) -> TopologyCounts {
        TopologyCounts::new(&self.scope(), pods, topology)
    }

    /// As [`Self::count`], on nodes that `filter` accepts. Visits all nodes.
    pub(crate) fn count_filtered(
        &self,
        pods: &CountedPods,
        topology: &Topology,
        filter: impl Fn(&NodeInfo) -> bool,
    ) -> TopologyCounts {
        TopologyCounts::filtered(&self.scope(), pods, topology, filter)
    }

    /// Distinct terms of one kind that the cluster's Pods have and that match `pod`.
    pub(crate) fn terms_matching(&self, kind: TermKind, pod: &PodInfo) -> Vec<AffinityTerm> {
        let mut found: Vec<AffinityTerm> = Vec::new();
        let mut add = |term: &AffinityTerm| {
            if term.matches(pod, self.namespaces) && !found.contains(term) {
                found.push(term.clone());
            }
        };
        let remaining: Vec<&NodeInfo> = match (self.cache.map(Cache::topology_counts), self.swapped)
        {
            (None, _) => self.nodes().collect(),
            (Some(counts), swapped) => {
                counts.terms(kind).for_each(&mut add);
                swapped.map(|(_, new)| new).into_iter().collect()
            }
        };
        for node in remaining.into_iter().filter(|node| node.with_affinity > 0) {
            node.pods.iter().flat_map(|pod| kind.terms(pod)).for_each(&mut add);
        }
        found
    }

    /// Number of nodes that have an image.
    pub(crate) fn nodes_with_image(&self, image: &str) -> usize {
        match self.cache {
            Some(cache) => cache.topology_counts().nodes_with_image(image),
            None => self.nodes().filter(|node| node.images.contains_key(image)).count(),
        }
    }
}

/// Result of a plugin's PreFilter stage.
pub(crate) enum PreFilter<'a> {
    /// The plugin doesn't apply to the Pod.
    Skip,
    /// No node is possible.
    Reject(Verdict),
    /// Every node has to be filtered.
    Check(Box<dyn Filter + 'a>),
    /// Only these nodes are possible, and have to be filtered.
    CheckOnly(Vec<String>, Box<dyn Filter + 'a>),
}

/// Filters nodes for one Pod.
pub(crate) trait Filter {
    fn check(&self, node: &NodeInfo) -> Verdict;
}

impl<F: Fn(&NodeInfo) -> Verdict> Filter for F {
    fn check(&self, node: &NodeInfo) -> Verdict {
        self(node)
    }
}

/// Scores nodes for one Pod.
pub(crate) trait Scorer {
    /// Raw score, on any scale.
    fn score(&self, node: &NodeInfo) -> i64;

    /// Converts raw scores to 0..=100. `scores` is in the order of the feasible nodes.
    fn normalize(&self, _scores: &mut [i64]) {}
}

/// A scheduling plugin.
pub(crate) trait Plugin: Send + Sync {
    /// Name in upstream's configuration.
    fn name(&self) -> &'static str;

    /// Weight of the score; 0 for plugins that don't score.
    fn weight(&self) -> i64 {
        0
    }

    /// PreEnqueue: whether the Pod must not be scheduled yet.
    fn is_gated(&self, _pod: &PodInfo) -> bool {
        false
    }

    fn pre_filter<'a>(&self, _pod: &'a PodInfo, _view: &Snapshot<'a>) -> PreFilter<'a> {
        PreFilter::Skip
    }

    /// `None` if all nodes would get the same score.
    fn pre_score<'a>(
        &self,
        _pod: &'a PodInfo,
        _view: &Snapshot<'a>,
        _feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        None
    }

    /// Whether an event may make any Pod schedulable that this plugin rejected. Called once per
    /// event, before the queueing hints for single Pods.
    fn is_registered_for(&self, _event: &Event) -> bool {
        true
    }

    /// Whether an event may make a Pod schedulable that this plugin rejected.
    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool;
}

/// Scales scores so that the highest becomes 100, or 0 if `reverse`.
pub(crate) fn normalize_by_highest(scores: &mut [i64], reverse: bool) {
    let highest = scores.iter().copied().max().unwrap_or(0);
    for score in scores {
        let scaled = if highest == 0 { 0 } else { MAX_SCORE * *score / highest };
        *score = if reverse { MAX_SCORE - scaled } else { scaled };
    }
}
