//! Index of the nodes that have Pods with a label or an affinity term. A first count visits only these nodes.

use super::{CountedPods, TERM_KINDS};
use crate::pod_info::PodInfo;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

#[derive(Default)]
pub(super) struct PodIndex {
    /// Number of Pods by hash of a label or term, and node id. A collision only adds nodes to visit.
    pods: BTreeMap<(u64, usize), u32>,
    hasher: RandomState,
}

impl PodIndex {
    pub(super) fn add(&mut self, node: usize, pod: &PodInfo) {
        for hash in self.hashes(pod) {
            *self.pods.entry((hash, node)).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, node: usize, pod: &PodInfo) {
        for hash in self.hashes(pod) {
            let Some(count) = self.pods.get_mut(&(hash, node)) else { continue };
            *count -= 1;
            if *count == 0 {
                self.pods.remove(&(hash, node));
            }
        }
    }

    fn hashes(&self, pod: &PodInfo) -> Vec<u64> {
        let labels = pod.pod.metadata.labels.iter().flatten();
        let labels =
            labels.map(|(key, value)| self.hasher.hash_one((key.as_str(), value.as_str())));
        let terms =
            TERM_KINDS.iter().flat_map(|kind| kind.terms(pod).map(move |term| (kind, term)));
        labels.chain(terms.map(|term| self.hasher.hash_one(term))).collect()
    }

    /// Ids of the nodes that may have such Pods; `None` if any node may.
    pub(super) fn nodes_with(&self, pods: &CountedPods) -> Option<Vec<usize>> {
        let hash = |label: (&str, &str)| self.hasher.hash_one(label);
        let hashes: Vec<u64> = match pods {
            CountedPods::Selected { selector, .. } => selector.exact_labels().map(hash).collect(),
            CountedPods::MatchedBy(terms) => {
                terms.iter().flat_map(|term| term.selector.exact_labels()).map(hash).collect()
            }
            CountedPods::WithTerm(kind, term) => vec![self.hasher.hash_one((kind, term))],
        };
        let nodes =
            |hash: u64| self.pods.range((hash, 0)..=(hash, usize::MAX)).map(|((_, id), _)| *id);
        hashes.into_iter().min_by_key(|hash| nodes(*hash).count()).map(|hash| nodes(hash).collect())
    }
}
