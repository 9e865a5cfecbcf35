//! The meaning of a NetworkPolicy, as upstream's `k8s.io/api/networking/v1/types.go` defines it.
//!
//! A peer or port that can't be parsed allows nothing.

use crate::endpoint::{Endpoint, Party, Protocol};
use client::selector::Selector;
use ipnet::IpNet;
use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde::{Deserialize, Serialize, Serializer};
use std::net::IpAddr;
use std::ops::RangeInclusive;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Direction {
    Egress,
    Ingress,
}

impl Direction {
    /// In the order in which a connection meets them.
    pub const BOTH: [Self; 2] = [Self::Egress, Self::Ingress];

    /// Name of the field with its rules.
    pub fn name(self) -> &'static str {
        match self {
            Self::Egress => "egress",
            Self::Ingress => "ingress",
        }
    }
}

/// A NetworkPolicy with parsed selectors and addresses.
#[derive(Debug, Deserialize)]
#[serde(from = "NetworkPolicy")]
pub struct Policy {
    object: NetworkPolicy,
    subjects: Selector,
    egress: Option<Vec<Rule>>,
    ingress: Option<Vec<Rule>>,
}

/// Allows any of its peers with any of its ports. A missing list means all.
#[derive(Debug)]
pub(crate) struct Rule {
    pub(crate) peers: Option<Vec<Peer>>,
    pub(crate) ports: Option<Vec<Port>>,
}

#[derive(Debug)]
pub(crate) enum Peer {
    Pods(PodSelection),
    Block { range: IpNet, except: Vec<IpNet> },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PodSelection {
    namespaces: Namespaces,
    pods: Selector,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Namespaces {
    Named(String),
    Selected(Selector),
}

#[derive(Debug)]
pub(crate) enum Port {
    Numbers(Protocol, RangeInclusive<u16>),
    /// A port of the destination Pod.
    Named(Protocol, String),
}

impl From<NetworkPolicy> for Policy {
    fn from(mut object: NetworkPolicy) -> Self {
        (object.metadata.managed_fields, object.metadata.annotations) = (None, None);
        let spec = object.spec.clone().unwrap_or_default();
        let namespace = object.metadata.namespace.as_deref().unwrap_or_default();
        // The API server has set the default.
        let has = |name: &str| spec.policy_types.iter().flatten().any(|one| one == name);
        let egress =
            spec.egress.into_iter().flatten().map(|one| Rule::new(namespace, one.to, one.ports));
        let ingress =
            spec.ingress.into_iter().flatten().map(|one| Rule::new(namespace, one.from, one.ports));
        let egress = has("Egress").then(|| egress.collect());
        let ingress = has("Ingress").then(|| ingress.collect());
        let subjects = Selector::compile(Some(&spec.pod_selector.unwrap_or_default()));
        Self { object, subjects, egress, ingress }
    }
}

impl Serialize for Policy {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.object.serialize(serializer)
    }
}

impl Policy {
    pub fn namespace(&self) -> &str {
        self.object.metadata.namespace.as_deref().unwrap_or_default()
    }

    pub fn name(&self) -> &str {
        self.object.metadata.name.as_deref().unwrap_or_default()
    }

    pub(crate) fn uid(&self) -> &str {
        self.object.metadata.uid.as_deref().unwrap_or_default()
    }

    pub(crate) fn revision(&self) -> Option<u64> {
        self.object.metadata.resource_version.as_deref()?.parse().ok()
    }

    /// Rules for a Pod, if this policy isolates it.
    pub(crate) fn rules_for(&self, pod: &Endpoint, direction: Direction) -> Option<&[Rule]> {
        let rules = match direction {
            Direction::Egress => self.egress.as_deref(),
            Direction::Ingress => self.ingress.as_deref(),
        };
        rules.filter(|_| {
            pod.namespace == self.namespace() && self.subjects.matches(Some(&pod.labels))
        })
    }
}

impl Rule {
    fn new(
        namespace: &str,
        peers: Option<Vec<NetworkPolicyPeer>>,
        ports: Option<Vec<NetworkPolicyPort>>,
    ) -> Self {
        let (peers, ports) =
            (peers.filter(|all| !all.is_empty()), ports.filter(|all| !all.is_empty()));
        Self {
            peers: peers
                .map(|all| all.into_iter().filter_map(|one| Peer::new(namespace, one)).collect()),
            ports: ports.map(|all| all.into_iter().filter_map(Port::new).collect()),
        }
    }

    fn allows(&self, peer: Party, connection: &Connection) -> bool {
        self.peers.as_ref().is_none_or(|all| all.iter().any(|one| one.matches(peer)))
            && self.ports.as_ref().is_none_or(|all| all.iter().any(|one| one.matches(connection)))
    }
}

impl Peer {
    fn new(namespace: &str, peer: NetworkPolicyPeer) -> Option<Self> {
        if let Some(block) = peer.ip_block {
            let except = block.except.iter().flatten().map(|one| one.parse().ok());
            return Some(Self::Block {
                range: block.cidr.parse().ok()?,
                except: except.collect::<Option<_>>()?,
            });
        }
        let namespaces = match &peer.namespace_selector {
            Some(selector) => Namespaces::Selected(Selector::compile(Some(selector))),
            None if peer.pod_selector.is_some() => Namespaces::Named(namespace.to_owned()),
            None => return None,
        };
        let pods = Selector::compile(Some(&peer.pod_selector.unwrap_or_default()));
        Some(Self::Pods(PodSelection { namespaces, pods }))
    }

    fn matches(&self, party: Party) -> bool {
        let address: &IpAddr = &party.address;
        match self {
            Self::Pods(selection) => selection.matches(party),
            Self::Block { range, except } => {
                range.contains(address) && !except.iter().any(|one| one.contains(address))
            }
        }
    }
}

impl PodSelection {
    pub(crate) fn matches(&self, party: Party) -> bool {
        let Some(pod) = party.pod else { return false };
        let is_in_namespace = match (&self.namespaces, party.namespace_labels) {
            (Namespaces::Named(name), _) => *name == pod.namespace,
            // A namespace that the watch has not delivered yet would match every `NotIn`.
            (Namespaces::Selected(selector), None) => selector.is_everything(),
            (Namespaces::Selected(selector), labels) => selector.matches(labels),
        };
        is_in_namespace && self.pods.matches(Some(&pod.labels))
    }
}

impl Port {
    fn new(port: NetworkPolicyPort) -> Option<Self> {
        let protocol = Protocol::parse(port.protocol.as_deref())?;
        Some(match port.port {
            None => Self::Numbers(protocol, 0..=u16::MAX),
            Some(IntOrString::String(name)) => Self::Named(protocol, name),
            Some(IntOrString::Int(first)) => {
                let last = port.end_port.unwrap_or(first);
                Self::Numbers(protocol, first.try_into().ok()?..=last.try_into().ok()?)
            }
        })
    }

    fn matches(&self, connection: &Connection) -> bool {
        let Connection { to, protocol, port, .. } = *connection;
        match self {
            Self::Numbers(own, numbers) => *own == protocol && numbers.contains(&port),
            Self::Named(own, name) => {
                *own == protocol && to.pod.and_then(|pod| pod.port(name, protocol)) == Some(port)
            }
        }
    }
}

/// A connection, after the translation of a Service's address.
#[derive(Clone, Copy, Debug)]
pub struct Connection<'a> {
    pub from: Party<'a>,
    pub to: Party<'a>,
    pub protocol: Protocol,
    pub port: u16,
}

impl<'a> Connection<'a> {
    /// The party whose policies count in a direction, and its peer.
    pub fn sides(&self, direction: Direction) -> (Party<'a>, Party<'a>) {
        match direction {
            Direction::Egress => (self.from, self.to),
            Direction::Ingress => (self.to, self.from),
        }
    }
}

/// Result of the policies of one direction.
#[derive(Debug)]
pub enum Decision<'a> {
    NotIsolated,
    /// A Pod can always reach itself.
    SamePod,
    /// Policies that allow the connection, each with the index of its first rule that does.
    Allowed(Vec<(&'a Policy, usize)>),
    /// Policies that isolate the Pod.
    Denied(Vec<&'a Policy>),
}

/// Applies policies to one direction of a connection.
pub fn decide<'a>(
    policies: impl IntoIterator<Item = &'a Policy>,
    connection: &Connection,
    direction: Direction,
) -> Decision<'a> {
    let (subject, peer) = connection.sides(direction);
    let Some(pod) = subject.pod else { return Decision::NotIsolated };
    if subject.address == peer.address {
        return Decision::SamePod;
    }
    let (mut allowing, mut others) = (Vec::new(), Vec::new());
    for policy in policies {
        let Some(rules) = policy.rules_for(pod, direction) else { continue };
        match rules.iter().position(|rule| rule.allows(peer, connection)) {
            Some(index) => allowing.push((policy, index)),
            None => others.push(policy),
        }
    }
    match (allowing.is_empty(), others.is_empty()) {
        (false, _) => Decision::Allowed(allowing),
        (true, false) => Decision::Denied(others),
        (true, true) => Decision::NotIsolated,
    }
}
