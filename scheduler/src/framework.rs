//! Plugin interface of the scheduler, with upstream's stages:
//!
//! ```text
//! PreEnqueue, QueueSort → Filter → Score → Reserve, Permit → PreBind → Bind
//!                            └ no node: PostFilter           (a task, outside the lock)
//! ```
//!
//! A [`Profile`] has an instance of every plugin, built from its arguments, and lists those of each
//! stage. Instances never change. The values that a plugin computes for a Pod are in the boxed
//! [`Filter`], [`Scorer`] or [`Reservation`] that it returns. So preemption and `trireme why` can run
//! the same plugins on a hypothetical [`Snapshot`]. State that outlives a cycle is in [`PluginData`],
//! which all profiles share and a plugin's [`Feeds`] fill.

mod args;
mod data;
mod feeds;
mod finding;
mod stages;

pub(crate) use crate::verdict::{Reason, Verdict};
pub(crate) use args::Args;
pub(crate) use data::PluginData;
pub(crate) use feeds::{Feeds, Handle};
pub use finding::{Finding, Fix};
pub(crate) use stages::{
    DisruptionBudget, Failure, Nomination, Remedy, Reservation, Reserved, SortKey, Stage, Write,
};

use crate::{
    cache::Cache,
    event::Event,
    node_info::{NodeInfo, Nodes},
    pod_info::{AffinityTerm, Namespaces, PodInfo},
    topology_counts::{CountScope, CountedPods, TermKind, Topology, TopologyCounts},
    volumes::Volumes,
    workloads::Workloads,
};
use futures::future::BoxFuture;
use jiff::Timestamp;
use std::time::Duration;

pub(crate) const MAX_SCORE: i64 = 100;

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
    pub(crate) data: &'a PluginData,
    pub(crate) profile: &'a Profile,
    /// Wall-clock time of the cycle.
    pub(crate) now: Timestamp,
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
        data: &'a PluginData,
        listers: Listers<'a>,
        profile: &'a Profile,
    ) -> Self {
        let Listers { workloads, volumes } = listers;
        let (swapped, cache, now) = (None, None, Timestamp::now());
        Snapshot { nodes, swapped, cache, namespaces, workloads, volumes, data, profile, now }
    }

    /// A snapshot of all nodes of a cache.
    pub(crate) fn of(
        cache: &'a Cache,
        data: &'a PluginData,
        listers: Listers<'a>,
        profile: &'a Profile,
    ) -> Self {
        let nodes = cache.nodes();
        Snapshot {
            cache: Some(cache),
            ..Self::new(nodes, cache.namespaces(), data, listers, profile)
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

    /// The node that a Pod is bound to or assumed on.
    pub(crate) fn node_of(&self, pod: &PodInfo) -> Option<&'a str> {
        Some(self.cache?.placed(&pod.uid)?.0)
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

    /// Whether a node is replaced, as during preemption.
    pub(crate) fn is_hypothetical(&self) -> bool {
        self.swapped.is_some()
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

/// A scheduling plugin. Its row in `plugins::REGISTRY` has its name, stages and weight.
pub(crate) trait Plugin: Send + Sync {
    /// QueueSort: Pods with lower keys are scheduled first, those with equal keys by their time.
    fn sort_key(&self, _pod: &PodInfo) -> SortKey {
        SortKey::default()
    }

    /// PreEnqueue: whether the Pod must not be scheduled yet.
    fn is_gated(&self, _pod: &PodInfo) -> bool {
        false
    }

    fn pre_filter<'a>(&self, _pod: &'a PodInfo, _view: &Snapshot<'a>) -> PreFilter<'a> {
        PreFilter::Skip
    }

    /// PostFilter: no node fits. The first plugin with a remedy ends the stage.
    fn post_filter(&self, _pod: &PodInfo, _view: &Snapshot, _failure: &Failure) -> Option<Remedy> {
        None
    }

    /// Whether so few nodes score well that a sample of a large cluster would miss them.
    fn scores_all_nodes(&self, _pod: &PodInfo, _view: &Snapshot) -> bool {
        false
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

    /// Reserve: plans what the Pod takes on the selected node, besides its requests.
    fn reserve(
        &self,
        _pod: &PodInfo,
        _view: &Snapshot,
        _node: &NodeInfo,
    ) -> Result<Option<Box<dyn Reservation>>, Verdict> {
        Ok(None)
    }

    /// Permit: may reject the selected node, without PostFilter.
    fn permit(&self, _pod: &PodInfo, _view: &Snapshot, _node: &NodeInfo) -> Verdict {
        Verdict::Pass
    }

    /// Bind: `None` leaves the Pod to the next plugin.
    fn bind<'a>(
        &self,
        _handle: &'a Handle,
        _pod: &'a PodInfo,
        _node: &'a str,
    ) -> Option<BoxFuture<'a, Result<(), client::Error>>> {
        None
    }

    /// Time after which a Pod that this plugin rejected is tried again without any event.
    fn retry_after(&self, _pod: &PodInfo, _view: &Snapshot) -> Option<Duration> {
        None
    }

    /// Details of this plugin's rejection of a node, for `trireme why`; empty if the verdict says all.
    fn explain_node(&self, _pod: &PodInfo, _view: &Snapshot, _node: &NodeInfo) -> Vec<Finding> {
        Vec::new()
    }

    /// Obstacles that no choice of a node avoids, for `trireme why`. Asked about every Pod; any
    /// finding replaces the reasons of [`PreFilter::Reject`].
    fn explain_pod(&self, _pod: &PodInfo, _view: &Snapshot) -> Vec<Finding> {
        Vec::new()
    }

    /// Whether an event may make any Pod schedulable that this plugin rejected. Called once per
    /// event, before the queueing hints for single Pods, on the instance of any profile.
    fn is_registered_for(&self, _event: &Event) -> bool {
        true
    }

    /// Whether an event may make a Pod schedulable that this plugin rejected.
    fn queueing_hint(&self, _event: &Event, _pod: &PodInfo) -> bool {
        false
    }
}

/// A plugin in a profile.
pub(crate) struct Instance {
    pub(crate) name: &'static str,
    /// Weight of its score.
    pub(crate) weight: i64,
    pub(crate) plugin: Box<dyn Plugin>,
}

/// The plugins for Pods of one `spec.schedulerName`.
pub(crate) struct Profile {
    pub(crate) name: String,
    /// 0 adapts it to the size of the cluster.
    pub(crate) percentage_of_nodes_to_score: u8,
    /// All plugins, enabled or not, in the order of the registry.
    pub(crate) plugins: Vec<Instance>,
    /// Indexes of the enabled plugins, by stage.
    pub(crate) stages: [Vec<usize>; Stage::ALL.len()],
}

impl Profile {
    /// Enabled plugins of a stage, in their order.
    pub(crate) fn at(&self, stage: Stage) -> impl Iterator<Item = &Instance> {
        self.stages[stage as usize].iter().map(|at| &self.plugins[*at])
    }

    /// Whether a plugin is enabled at any stage.
    pub(crate) fn has(&self, plugin: &str) -> bool {
        self.stages.iter().flatten().any(|at| self.plugins[*at].name == plugin)
    }
}

/// Scales scores so that the highest becomes 100, or 0 if `reverse`.
pub(crate) fn normalize_by_highest(scores: &mut [i64], reverse: bool) {
    let highest = scores.iter().copied().max().unwrap_or(0);
    for score in scores {
        let scaled = if highest == 0 { 0 } else { MAX_SCORE * *score / highest };
        *score = if reverse { MAX_SCORE - scaled } else { scaled };
    }
}
