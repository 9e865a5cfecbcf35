//! Counts of Pods by topology domain (zone, host or any other node label), updated as Pods are
//! added and removed: the cost of a scheduling cycle doesn't depend on the number of Pods.
//!
//! [`CountedPods`] selects the Pods, [`Topology`] the domains. The first count visits the nodes that an
//! [index](pod_index) has for these Pods; then every added or removed Pod updates the cached count. A new or relabelled
//! node and a relabelled namespace clear the cache, but not the index. For a hypothetical state of a node the cached
//! count is corrected by the difference on that node.

mod domains;
mod pod_index;

pub(crate) use self::domains::Topology;
use self::{domains::Domains, pod_index::PodIndex};
use crate::{
    node_info::{NodeInfo, Nodes},
    pod_info::{AffinityTerm, Namespaces, PodInfo},
};
use client::selector::Selector;
use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    sync::Arc,
};

/// Number of cached counts; the least recently used is dropped first.
const MAX_CACHED_COUNTS: usize = 256;
/// Number of cached topologies; all are dropped when there are more.
const MAX_CACHED_TOPOLOGIES: usize = 256;

/// Kind of terms in the affinity of Pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TermKind {
    RequiredAnti,
    Required,
    /// Preferred affinity and anti-affinity.
    Preferred,
}

impl TermKind {
    /// A Pod's terms of this kind.
    pub(crate) fn terms(self, pod: &PodInfo) -> impl Iterator<Item = &AffinityTerm> {
        let affinity = &pod.affinity;
        let (first, second) = match self {
            Self::RequiredAnti => (&affinity.required_anti, None),
            Self::Required => (&affinity.required, None),
            Self::Preferred => (&affinity.preferred, Some(&affinity.preferred_anti)),
        };
        first.iter().chain(second.into_iter().flatten())
    }
}

/// Selects the Pods to count.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum CountedPods {
    /// Pods of a namespace that match a selector and are not terminating.
    Selected { namespace: String, selector: Selector },
    /// Pods that all these terms match.
    MatchedBy(Vec<AffinityTerm>),
    /// Pods that have this term.
    WithTerm(TermKind, AffinityTerm),
}

impl CountedPods {
    /// Number of times that a Pod counts: as often as it has the term, or once.
    fn weight(&self, pod: &PodInfo, namespaces: &Namespaces) -> i64 {
        match self {
            Self::Selected { namespace, selector } => i64::from(
                !pod.terminating
                    && pod.namespace == *namespace
                    && selector.matches(pod.pod.metadata.labels.as_ref()),
            ),
            Self::MatchedBy(terms) => {
                i64::from(terms.iter().all(|term| term.matches(pod, namespaces)))
            }
            Self::WithTerm(kind, term) => {
                let same = kind.terms(pod).filter(|one| *one == term);
                i64::try_from(same.count()).unwrap_or(i64::MAX)
            }
        }
    }

    /// Count on one node.
    fn sum(&self, node: &NodeInfo, namespaces: &Namespaces) -> i64 {
        node.pods.iter().map(|pod| self.weight(pod, namespaces)).sum()
    }
}

/// Key of a cached count.
type Key = (CountedPods, Topology);

/// Counts by domain.
#[derive(Clone)]
struct DomainCounts {
    domains: Arc<Domains>,
    counts: Vec<i64>,
    total: i64,
}

impl DomainCounts {
    fn build<'n>(
        pods: &CountedPods,
        domains: Arc<Domains>,
        nodes: impl Iterator<Item = &'n NodeInfo>,
        namespaces: &Namespaces,
    ) -> Self {
        let mut counts = Self { counts: vec![0; domains.count()], domains, total: 0 };
        for node in nodes {
            if let Some(domain) = counts.domains.counted_in(node) {
                counts.add(domain, pods.sum(node, namespaces));
            }
        }
        counts
    }

    fn add(&mut self, domain: usize, amount: i64) {
        self.total += amount;
        self.counts[domain] += amount;
    }
}

struct CachedCounts {
    counts: Arc<DomainCounts>,
    /// Value of the cache's clock at the last use.
    used: u64,
}

/// Cached counts over the nodes and Pods of the scheduler's cache.
#[derive(Default)]
pub(crate) struct CountCache {
    cached: RefCell<HashMap<Key, CachedCounts>>,
    topologies: RefCell<HashMap<Topology, Arc<Domains>>>,
    index: PodIndex,
    clock: Cell<u64>,
    /// Number of Pods that have a term, by kind and term.
    terms: HashMap<TermKind, HashMap<AffinityTerm, usize>>,
    /// Number of nodes that have an image.
    images: HashMap<String, usize>,
}

const TERM_KINDS: [TermKind; 3] = [TermKind::RequiredAnti, TermKind::Required, TermKind::Preferred];

impl CountCache {
    /// Clears all counts: labels of nodes or namespaces changed, or a node was added or removed.
    pub(crate) fn clear(&mut self) {
        self.cached.get_mut().clear();
        self.topologies.get_mut().clear();
    }

    pub(crate) fn pod_added(&mut self, node: &NodeInfo, pod: &PodInfo, namespaces: &Namespaces) {
        self.change(node, pod, namespaces, 1);
        self.index.add(node.id, pod);
        for kind in TERM_KINDS {
            for term in kind.terms(pod) {
                *self.terms.entry(kind).or_default().entry(term.clone()).or_default() += 1;
            }
        }
    }

    pub(crate) fn pod_removed(&mut self, node: &NodeInfo, pod: &PodInfo, namespaces: &Namespaces) {
        self.change(node, pod, namespaces, -1);
        self.index.remove(node.id, pod);
        for kind in TERM_KINDS {
            for term in kind.terms(pod) {
                let Some(all) = self.terms.get_mut(&kind) else { continue };
                let Some(count) = all.get_mut(term) else { continue };
                *count -= 1;
                if *count == 0 {
                    all.remove(term);
                }
            }
        }
    }

    fn change(&mut self, node: &NodeInfo, pod: &PodInfo, namespaces: &Namespaces, sign: i64) {
        if node.node.is_none() {
            return;
        }
        for ((pods, _), cached) in self.cached.get_mut() {
            let weight = pods.weight(pod, namespaces);
            if weight != 0
                && let Some(domain) = cached.counts.domains.counted_in(node)
            {
                Arc::make_mut(&mut cached.counts).add(domain, sign * weight);
            }
        }
    }

    pub(crate) fn images_changed(
        &mut self,
        old: &HashMap<String, i64>,
        new: &HashMap<String, i64>,
    ) {
        for image in old.keys() {
            if let Some(count) = self.images.get_mut(image) {
                *count -= 1;
                if *count == 0 {
                    self.images.remove(image);
                }
            }
        }
        for image in new.keys() {
            *self.images.entry(image.clone()).or_default() += 1;
        }
    }

    pub(crate) fn nodes_with_image(&self, image: &str) -> usize {
        self.images.get(image).copied().unwrap_or(0)
    }

    /// Terms of one kind that Pods have.
    pub(crate) fn terms(&self, kind: TermKind) -> impl Iterator<Item = &AffinityTerm> {
        self.terms.get(&kind).into_iter().flat_map(HashMap::keys)
    }

    /// Returns the cached count, or counts.
    fn get(&self, key: &Key, scope: &CountScope) -> Arc<DomainCounts> {
        let now = self.clock.get() + 1;
        self.clock.set(now);
        let mut all = self.cached.borrow_mut();
        if let Some(cached) = all.get_mut(key) {
            cached.used = now;
            return cached.counts.clone();
        }
        if all.len() >= MAX_CACHED_COUNTS {
            let oldest = all.values().map(|one| one.used).min();
            all.retain(|_, one| Some(one.used) != oldest);
        }
        let counts = Arc::new(scope.count(&key.0, self.domains(&key.1, scope.nodes)));
        all.insert(key.clone(), CachedCounts { counts: counts.clone(), used: now });
        counts
    }

    fn domains(&self, topology: &Topology, nodes: &Nodes) -> Arc<Domains> {
        let mut all = self.topologies.borrow_mut();
        if all.len() >= MAX_CACHED_TOPOLOGIES {
            all.clear();
        }
        let number = || Arc::new(Domains::new(topology, nodes.iter(), |_| true));
        all.entry(topology.clone()).or_insert_with(number).clone()
    }
}

/// Nodes that Pods are counted on.
pub(crate) struct CountScope<'a> {
    pub(crate) nodes: &'a Nodes<'a>,
    /// A node, and the hypothetical state that replaces it.
    pub(crate) swapped: Option<(&'a NodeInfo, &'a NodeInfo)>,
    pub(crate) namespaces: &'a Namespaces,
    /// Cached counts over these nodes, and all nodes by id.
    pub(crate) cache: Option<(&'a CountCache, &'a [NodeInfo])>,
}

impl CountScope<'_> {
    /// Counts without the hypothetical state.
    fn count(&self, pods: &CountedPods, domains: Arc<Domains>) -> DomainCounts {
        let indexed = self.cache.and_then(|(cache, by_id)| {
            Some(cache.index.nodes_with(pods)?.into_iter().map(|id| &by_id[id]))
        });
        match indexed {
            Some(nodes) => DomainCounts::build(pods, domains, nodes, self.namespaces),
            None => DomainCounts::build(pods, domains, self.nodes.iter(), self.namespaces),
        }
    }
}

/// Counts of Pods by topology domain.
pub(crate) struct TopologyCounts {
    counts: Arc<DomainCounts>,
    /// Domain of the replaced node, and the difference that its hypothetical state makes.
    correction: Option<(usize, i64)>,
}

impl TopologyCounts {
    pub(crate) fn new(scope: &CountScope, pods: CountedPods, topology: Topology) -> Self {
        let Some((cache, _)) = scope.cache else {
            return Self::filtered(scope, &pods, &topology, |_| true);
        };
        let key = (pods, topology);
        Self::corrected(cache.get(&key, scope), scope, &key.0)
    }

    /// As [`Self::new`], on nodes that `filter` accepts; not cached.
    pub(crate) fn filtered(
        scope: &CountScope,
        pods: &CountedPods,
        topology: &Topology,
        filter: impl Fn(&NodeInfo) -> bool,
    ) -> Self {
        let domains = Arc::new(Domains::new(topology, scope.nodes.iter(), filter));
        Self::corrected(Arc::new(scope.count(pods, domains)), scope, pods)
    }

    fn corrected(counts: Arc<DomainCounts>, scope: &CountScope, pods: &CountedPods) -> Self {
        let correction = scope.swapped.and_then(|(old, new)| {
            let amount = pods.sum(new, scope.namespaces) - pods.sum(old, scope.namespaces);
            Some((counts.domains.counted_in(old)?, amount))
        });
        Self { counts, correction }
    }

    /// Number of a node's domain; `None` if the node doesn't have the label.
    pub(crate) fn domain_of(&self, node: &NodeInfo) -> Option<usize> {
        self.counts.domains.of(node)
    }

    /// Count of a node's domain; 0 without domain.
    pub(crate) fn at(&self, node: &NodeInfo) -> i64 {
        self.domain_of(node).map_or(0, |domain| self.domain(domain))
    }

    pub(crate) fn domain(&self, domain: usize) -> i64 {
        let corrected = self.correction.filter(|(corrected, _)| *corrected == domain);
        self.counts.counts[domain] + corrected.map_or(0, |(_, amount)| amount)
    }

    /// Sum over all domains.
    pub(crate) fn total(&self) -> i64 {
        self.counts.total + self.correction.map_or(0, |(_, amount)| amount)
    }

    /// Number of domains with nodes whose Pods count.
    pub(crate) fn domains(&self) -> usize {
        self.counts.domains.included().len()
    }

    /// Number of domains that these nodes are in.
    pub(crate) fn domains_among<'n>(&self, nodes: impl Iterator<Item = &'n NodeInfo>) -> usize {
        let mut is_seen = vec![false; self.counts.domains.count()];
        let domains = nodes.filter_map(|node| self.domain_of(node));
        domains.filter(|domain| !std::mem::replace(&mut is_seen[*domain], true)).count()
    }

    /// Lowest count of a domain.
    pub(crate) fn lowest(&self) -> i64 {
        let domains = self.counts.domains.included().iter();
        domains.map(|domain| self.domain(*domain)).min().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests;
