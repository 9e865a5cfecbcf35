//! The answer of `trireme why`.

use crate::framework::{Finding, Fix};
use serde::Serialize;
use std::collections::BTreeMap;

/// The answer about a Pod or a workload.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    pub kind: String,
    pub namespace: String,
    pub name: String,
    /// Reasons for which Pods are not created.
    pub findings: Vec<Finding>,
    pub notes: Vec<String>,
    pub pods: Vec<Explanation>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub enum Status {
    /// The Pod has a node.
    Bound,
    Fits,
    /// An obstacle applies to all nodes.
    Blocked,
    #[default]
    Unschedulable,
}

/// The answer about one Pod.
#[derive(Debug, Default, Serialize)]
pub struct Explanation {
    pub name: String,
    pub status: Status,
    /// The node that the Pod has, or that scores best.
    pub node: Option<String>,
    /// Obstacles that no choice of a node avoids.
    pub findings: Vec<Finding>,
    /// All nodes: those that fit by score, then the others by the size of the change that they need.
    pub nodes: Vec<NodeReport>,
    pub suggestion: Option<Suggestion>,
    pub notes: Vec<String>,
}

#[derive(Debug, Default, Serialize)]
pub struct NodeReport {
    pub name: String,
    /// Empty if the Pod fits.
    pub findings: Vec<Finding>,
    /// Weighted scores of a node that fits, by plugin.
    pub scores: BTreeMap<&'static str, i64>,
}

/// The smallest change that was found.
#[derive(Debug, Serialize)]
pub struct Suggestion {
    pub node: String,
    #[serde(flatten)]
    pub fix: Fix,
    /// Whether the Pod passes all filters on the node after the patches.
    pub verified: bool,
}
