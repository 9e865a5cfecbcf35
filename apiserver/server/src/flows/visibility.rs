//! Permissions for flows, and the removal of everything that a user may not see.

use api::status::Status;
use flows_api::{Direction, Edge, Flow, GROUP, Peer, PeerKind, Traffic};
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use crate::access::Access;
use crate::attributes::Attributes;
use crate::identity::UserInfo;

fn wanted<'a>(
    verb: &'a str,
    resource: &'a str,
    subresource: &'a str,
    namespace: &'a str,
) -> Attributes<'a> {
    Attributes {
        verb,
        is_resource: true,
        version: "v1",
        resource,
        subresource,
        namespace,
        ..Attributes::default()
    }
}

/// Checks the access to the flows of a namespace; to all if it is empty.
///
/// The roles `view`, `edit` and `admin` are upstream's and don't name flows, so the right to Pods and their logs implies
/// it. Pods alone would be too wide: most controllers list them.
pub(super) async fn authorize(
    access: &Access,
    user: &UserInfo,
    namespace: &str,
) -> Result<(), Status> {
    let flows = Attributes { group: GROUP, ..wanted("list", "flows", "", namespace) };
    let verdict = access.decide(user, &flows).await;
    let is_allowed = verdict.allowed
        || (!verdict.denied
            && access.decide(user, &wanted("list", "pods", "", namespace)).await.allowed
            && access.decide(user, &wanted("get", "pods", "log", namespace)).await.allowed);
    if is_allowed { Ok(()) } else { access.check(user, &flows).await }
}

pub(super) struct Visibility {
    /// `None` for all.
    pub namespaces: Option<HashSet<String>>,
    pub host_processes: bool,
}

impl Visibility {
    /// Asks for each namespace that the flows name.
    pub(super) async fn of(access: &Access, user: &UserInfo, flows: &[Flow]) -> Self {
        let host_processes =
            access.decide(user, &wanted("get", "nodes", "proxy", "")).await.allowed;
        if authorize(access, user, "").await.is_ok() {
            return Self { namespaces: None, host_processes };
        }
        let (mut named, mut visible) = (HashSet::new(), HashSet::new());
        for Flow { edge, .. } in flows {
            named.extend(edge.source.namespace.iter().chain(&edge.destination.namespace));
            named.extend(edge.service.as_ref().map(|service| &service.namespace));
        }
        for namespace in named {
            if authorize(access, user, namespace).await.is_ok() {
                visible.insert(namespace.clone());
            }
        }
        Self { namespaces: Some(visible), host_processes }
    }

    /// Hides, then merges equal edges, so that their number tells nothing either. Denied and busy flows come first.
    pub(super) fn apply(&self, flows: Vec<Flow>) -> Vec<Flow> {
        let mut merged = HashMap::<Edge, Traffic>::new();
        for Flow { mut edge, traffic } in flows {
            self.hide(&mut edge);
            merged.entry(edge).or_default().add(&traffic);
        }
        let mut flows: Vec<_> =
            merged.into_iter().map(|(edge, traffic)| Flow { edge, traffic }).collect();
        flows.sort_by_cached_key(|flow| {
            Reverse((flow.edge.denial.is_some(), flow.traffic.weight()))
        });
        flows
    }

    fn hide(&self, edge: &mut Edge) {
        for peer in [&mut edge.source, &mut edge.destination] {
            if peer.kind == PeerKind::Host && !self.host_processes {
                (peer.container, peer.process) = (None, None);
            }
        }
        let Some(visible) = &self.namespaces else { return };
        let hidden = || Peer { kind: PeerKind::Hidden, ..Peer::default() };
        for peer in [&mut edge.source, &mut edge.destination] {
            // An unknown address may be that of a Pod or Service in any namespace.
            if peer.kind == PeerKind::Unknown
                || peer.namespace.as_ref().is_some_and(|name| !visible.contains(name))
            {
                *peer = hidden();
            }
        }
        // The endpoints of a Service belong to its namespace, also those outside the cluster.
        if edge.service.take_if(|service| !visible.contains(&service.namespace)).is_some()
            && edge.destination.kind != PeerKind::Pod
        {
            edge.destination = hidden();
        }
        if edge.destination.kind == PeerKind::Hidden {
            (edge.port, edge.service) = (None, None);
        }
        if let Some(denial) = &mut edge.denial {
            let isolated = if denial.direction == Direction::Egress {
                &edge.source
            } else {
                &edge.destination
            };
            if isolated.kind != PeerKind::Pod {
                denial.policies.clear();
            }
        }
    }
}
