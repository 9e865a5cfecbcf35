//! Topology domains: the values of a node label, as numbers that scheduling cycles look up by a node's id.

use crate::node_info::NodeInfo;
use client::selector::{NodeTerm, Selector};
use std::collections::HashMap;

/// A node label, and the nodes whose Pods count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Topology {
    /// Node label whose values are the domains.
    pub(crate) label: String,
    /// Nodes without one of these labels are ignored.
    pub(crate) required: Vec<String>,
    /// Nodes that don't match are ignored.
    pub(crate) node_selector: Selector,
    /// Nodes that match none of these terms are ignored.
    pub(crate) node_terms: Option<Vec<NodeTerm>>,
}

impl Topology {
    /// The domains of a label on all nodes.
    pub(crate) fn of(label: &str) -> Self {
        Self { label: label.to_owned(), ..Self::default() }
    }

    fn includes(&self, node: &NodeInfo) -> bool {
        let matches = |terms: &Vec<NodeTerm>| terms.iter().any(|term| term.matches(node.object()));
        self.required.iter().all(|label| node.label(label).is_some())
            && self.node_selector.matches(node.labels())
            && self.node_terms.as_ref().is_none_or(matches)
    }
}

/// Place of a node in a topology.
#[derive(Clone, Copy)]
struct Place {
    domain: u32,
    /// Whether the node's Pods count.
    is_included: bool,
}

/// The domains of a topology.
pub(super) struct Domains {
    /// Places by node id; `None` for a node without the label.
    places: Vec<Option<Place>>,
    /// Number of domains.
    count: usize,
    /// Domains with a node whose Pods count.
    included: Vec<usize>,
}

impl Domains {
    /// Numbers the domains of nodes. Nodes that `filter` rejects are ignored.
    pub(super) fn new<'n>(
        topology: &Topology,
        nodes: impl Iterator<Item = &'n NodeInfo>,
        filter: impl Fn(&NodeInfo) -> bool,
    ) -> Self {
        let mut numbers: HashMap<&str, u32> = HashMap::new();
        let (mut places, mut included) = (Vec::new(), Vec::new());
        for node in nodes {
            let Some(value) = node.label(&topology.label) else { continue };
            let next = u32::try_from(numbers.len()).expect("nodes fit into memory");
            let domain = *numbers.entry(value).or_insert(next);
            let is_included = topology.includes(node) && filter(node);
            places.resize(places.len().max(node.id + 1), None);
            places[node.id] = Some(Place { domain, is_included });
            included.extend(is_included.then_some(domain as usize));
        }
        included.sort_unstable();
        included.dedup();
        Self { places, count: numbers.len(), included }
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn included(&self) -> &[usize] {
        &self.included
    }

    /// Domain of a node; `None` if it doesn't have the label.
    pub(super) fn of(&self, node: &NodeInfo) -> Option<usize> {
        self.place(node).map(|place| place.domain as usize)
    }

    /// Domain in which the Pods of a node count.
    pub(super) fn counted_in(&self, node: &NodeInfo) -> Option<usize> {
        self.place(node).filter(|place| place.is_included).map(|place| place.domain as usize)
    }

    fn place(&self, node: &NodeInfo) -> Option<Place> {
        self.places.get(node.id).copied().flatten()
    }
}
