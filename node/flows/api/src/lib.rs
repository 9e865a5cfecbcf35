//! Types of the API group `flows.trireme.dev`, and of the [reports](report) from which the API server computes it.

pub mod report;
mod traffic;

pub use traffic::{Denial, Direction, Protocol, Traffic};

use serde::{Deserialize, Serialize};
use std::net::IpAddr;

pub const GROUP: &str = "flows.trireme.dev";

/// Path of the flows with an end in a namespace, or of all.
pub fn path(namespace: Option<&str>) -> String {
    match namespace {
        Some(namespace) => format!("/apis/{GROUP}/v1/namespaces/{namespace}/flows"),
        None => format!("/apis/{GROUP}/v1/flows"),
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FlowList {
    pub api_version: String,
    pub kind: String,
    /// Denied flows first, then the busiest.
    pub items: Vec<Flow>,
    /// Number of flows beyond the limit of a response.
    pub omitted: usize,
    /// Number of nodes that have reported.
    pub reporting_nodes: usize,
    pub problems: Vec<Problem>,
}

/// Nodes whose flows are missing or incomplete for the same reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// `NotReady`, `Unreachable`, `Unsupported`, `Failed`, `Pending`, `Skipped` or `Incomplete`.
    pub reason: String,
    pub message: String,
    pub count: usize,
    /// Names of the first nodes.
    pub nodes: Vec<String>,
}

/// All connections along one edge.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Flow {
    #[serde(flatten)]
    pub edge: Edge,
    #[serde(flatten)]
    pub traffic: Traffic,
}

/// Identity of a flow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Edge {
    /// The end that opens the connections.
    pub source: Peer,
    pub destination: Peer,
    pub protocol: Protocol,
    /// Port of the destination, unless that is hidden.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// Service to which the source has connected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<Service>,
    pub verdict: Verdict,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub denial: Option<Denial>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Verdict {
    #[default]
    Allowed,
    /// Dropped by network policies.
    Denied,
    /// Refused or not answered.
    Failed,
}

/// One end of a flow. A missing field is unknown, or not for this user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Peer {
    pub kind: PeerKind,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workload: Option<Workload>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub process: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// Whether an external address is that of a master without a Node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub master: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PeerKind {
    Pod,
    /// A node itself.
    Host,
    External,
    /// Anything in a namespace that the user may not see.
    Hidden,
    /// An address of the cluster without a known owner.
    #[default]
    Unknown,
}

/// Controller of a Pod, with a Deployment in place of its ReplicaSet; the Pod itself if it has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Workload {
    /// With its API group unless that is built in, as kubectl takes it: `StatefulSet.apps.kruise.io`.
    pub kind: String,
    pub name: String,
}

impl Workload {
    /// Takes a Pod's name, `apiVersion`, kind and name of its controller, and its label `pod-template-hash`.
    pub fn of(pod: &str, controller: Option<[&str; 3]>, template_hash: Option<&str>) -> Self {
        if let Some([api_version, kind, name]) = controller
            && let Some((group, _)) = api_version.split_once('/')
            && !matches!(group, "apps" | "batch")
        {
            return Self { kind: format!("{kind}.{group}"), name: name.into() };
        }
        let (kind, name) = match controller.map(|[_, kind, name]| (kind, name)) {
            None | Some(("Node", _)) => ("Pod", pod),
            // The Deployment controller appends the hash to the names of its ReplicaSets.
            Some(("ReplicaSet", name)) => template_hash
                .and_then(|hash| name.strip_suffix(hash)?.strip_suffix('-'))
                .map_or(("ReplicaSet", name), |name| ("Deployment", name)),
            Some(other) => other,
        };
        Self { kind: kind.into(), name: name.into() }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Service {
    pub namespace: String,
    pub name: String,
    pub port: u16,
}
