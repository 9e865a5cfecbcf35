//! Joins the records of nodes to flows.
//!
//! A connection between two nodes has a record on each: a *departure*, whose translated route is the original route of
//! the *arrival*. One of them is counted, and the other adds the owner of its end:
//!
//! | case | counted |
//! |---|---|
//! | normally | the departure, which knows the Service |
//! | the source's node has not reported it | the arrival |
//! | the arrival is denied, and so the departure unanswered | the arrival |
//! | the arrival is translated again, as a node port or host port | the arrival |
//!
//! A node's record counts only if one end is its own, or if the destination's node confirms that it has
//! relayed the connection.
//!
//! Not handled: if masquerading makes several Pods of a node look alike at another node's node port, their connections
//! count twice: from the Pods to that node, and from their node to the endpoint.

use flows_api::report::{Key, Outcome, Owner, Report, Route};
use flows_api::{Direction, Edge, Flow, Peer, PeerKind, Protocol, Verdict};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::directory::Directory;

/// Limit of the records with one route that are compared, which keeps the join linear.
const MAX_MATCHES: usize = 64;

/// Records by node and route.
#[derive(Default)]
struct Index<'a>(HashMap<&'a str, HashMap<Route, Vec<&'a Key>>>);

impl<'a> Index<'a> {
    fn add(&mut self, node: &'a str, route: Route, key: &'a Key) {
        let keys = self.0.entry(node).or_default().entry(route).or_default();
        if keys.len() < MAX_MATCHES {
            keys.push(key);
        }
    }

    fn get(&self, node: Option<&str>, route: &Route) -> &[&'a Key] {
        node.and_then(|node| self.0.get(node)?.get(route)).map_or(&[], Vec::as_slice)
    }
}

struct Join<'a> {
    directory: &'a Directory,
    departures: Index<'a>,
    arrivals: Index<'a>,
}

/// Flows with an end in a namespace, or all. Several may have the same edge.
pub(super) fn flows(
    directory: &Directory,
    reports: &[(String, Arc<Report>)],
    namespace: Option<&str>,
) -> Vec<Flow> {
    let mut join = Join { directory, departures: Index::default(), arrivals: Index::default() };
    let records = || {
        reports.iter().flat_map(|(node, report)| report.records.iter().map(move |one| (node, one)))
    };
    for (node, record) in records() {
        join.arrivals.add(node, record.key.original, &record.key);
        if !is_denied(&record.key) {
            join.departures.add(node, record.key.translated, &record.key);
        }
    }
    let is_wanted = |peer: &Peer| namespace.is_none() || peer.namespace.as_deref() == namespace;
    records()
        .filter_map(|(node, one)| {
            Some(Flow { edge: join.edge(node, &one.key)?, traffic: one.traffic })
        })
        .filter(|flow| is_wanted(&flow.edge.source) || is_wanted(&flow.edge.destination))
        .collect()
}

/// Nodes of the ends of flows.
pub(super) fn nodes_of(flows: &[Flow]) -> BTreeSet<String> {
    let peers = flows.iter().flat_map(|flow| [&flow.edge.source, &flow.edge.destination]);
    peers.filter_map(|peer| peer.node.clone()).collect()
}

impl Join<'_> {
    /// Returns `None` for a record that is not counted.
    fn edge(&self, node: &str, key: &Key) -> Option<Edge> {
        let (from, to) = (key.original.source, key.translated.destination);
        let peer = |owner: &Option<Arc<Owner>>, address| match owner {
            Some(owner) => self.directory.local_peer(node, owner, address),
            None => Some(self.directory.peer(address)),
        };
        let (source, destination) = (peer(&key.client, from)?, peer(&key.server, to.ip())?);
        let ends = [source.node.as_deref(), destination.node.as_deref()];
        let [owns_source, owns_destination] = ends.map(|end| end == Some(node));
        let [previous, next] = ends.map(|end| end.filter(|end| *end != node));
        let departed = self.departures.get(previous, &key.original);
        let arrived = self.arrivals.get(next, &key.translated);
        let is_relayed =
            || self.directory.peer(key.translated.source).node.as_deref() == Some(node);
        let is_counted = match &key.outcome {
            Outcome::Denied(denial) if denial.direction == Direction::Egress => owns_source,
            Outcome::Denied(_) => owns_destination,
            _ => {
                (owns_source || owns_destination || (!arrived.is_empty() && is_relayed()))
                    && (departed.is_empty() || is_translated(key))
                    && !self.is_counted_at_arrival(node, key, arrived)
            }
        };
        if !is_counted {
            return None;
        }
        let remote = |node: Option<&str>, owner: Option<Owner>, address| {
            self.directory.local_peer(node?, &owner?, address)
        };
        let remote_source = departed
            .first()
            .and_then(|first| remote(previous, client(departed), first.original.source));
        let remote_destination = remote(next, server(arrived, &key.outcome), to.ip());
        let (verdict, denial) = match &key.outcome {
            Outcome::Denied(denial) => (Verdict::Denied, Some(denial.clone())),
            Outcome::Unanswered if key.original.protocol != Protocol::Udp => {
                (Verdict::Failed, None)
            }
            _ => (Verdict::Allowed, None),
        };
        let service = departed.first().filter(|_| denial.is_some()).and_then(|first| {
            let is_same =
                departed.iter().all(|one| one.original.destination == first.original.destination);
            self.directory.service(first).filter(|_| is_same)
        });
        let service = service.or_else(|| self.directory.service(key));
        let mut destination = remote_destination.unwrap_or(destination);
        // The endpoint of an unknown Service may be the secret of any namespace.
        if is_translated(key) && service.is_none() && destination.kind != PeerKind::Pod {
            destination = Peer { address: Some(to.ip()), ..Peer::default() };
        }
        Some(Edge {
            source: remote_source.unwrap_or(source),
            destination,
            protocol: key.original.protocol,
            port: Some(to.port()),
            service,
            verdict,
            denial,
        })
    }

    fn is_counted_at_arrival(&self, node: &str, key: &Key, arrived: &[&Key]) -> bool {
        let was_denied = key.outcome == Outcome::Unanswered
            && arrived.iter().any(|one| is_denied(one))
            && arrived.iter().all(|one| one.outcome != Outcome::Unanswered);
        let is_forwarded = arrived.iter().any(|one| is_translated(one));
        was_denied
            || (is_forwarded && client(self.departures.get(Some(node), &key.translated)).is_some())
    }
}

fn is_denied(key: &Key) -> bool {
    matches!(key.outcome, Outcome::Denied(_))
}

fn is_translated(key: &Key) -> bool {
    key.original.destination != key.translated.destination
}

fn client(departed: &[&Key]) -> Option<Owner> {
    common(&departed.iter().map(|one| one.client.as_deref()).collect::<Option<Vec<_>>>()?)
}

/// All arrivals have one listener, even if it was not found for some.
fn server(arrived: &[&Key], outcome: &Outcome) -> Option<Owner> {
    let owners = arrived
        .iter()
        .filter(|one| !is_translated(one) && one.outcome == *outcome)
        .filter_map(|one| one.server.as_deref());
    let (known, unknown): (Vec<_>, Vec<_>) = owners.partition(|owner| owner.process.is_some());
    common(if known.is_empty() { &unknown } else { &known })
}

/// The fields on which owners agree; `None` unless they agree on the Pod.
fn common(owners: &[&Owner]) -> Option<Owner> {
    let mut common = Owner::clone(owners.first()?);
    for owner in owners {
        common.container.take_if(|name| Some(&*name) != owner.container.as_ref());
        common.process.take_if(|name| Some(&*name) != owner.process.as_ref());
    }
    owners.iter().all(|owner| owner.pod == common.pod).then_some(common)
}
