//! The graph of a map, as a pure function of flows and Pods.
//!
//! A *vertex* stands for all ends with the same [`Key`], and a *link* for all flows from one vertex to another with the
//! same verdict. A vertex without a link is *quiet*. The size is limited to what a person can look through. Denied links
//! come first, then failed ones; within each, links that are already shown, so that they don't flicker at the limit, and
//! then the busiest. Of the quiet vertices the unhealthy ones come first.

use super::end::{End, Key, Level};
use super::filter::Filter;
use super::pod::{Health, Pod};
use flows_api::{Direction, Flow, Protocol, Service, Traffic, Verdict};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

pub(super) const MAX_LINKED_VERTICES: usize = 150;
pub(super) const MAX_QUIET_VERTICES: usize = 60;
pub(super) const MAX_LINKS: usize = 300;
/// Limit of the ports, and of the policies, that a link lists.
pub(super) const MAX_DETAILS: usize = 10;

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Graph {
    pub(super) vertices: Vec<Vertex>,
    pub(super) links: Vec<Link>,
    pub(super) omitted_vertices: usize,
    pub(super) omitted_links: usize,
}

#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Vertex {
    pub(super) id: String,
    /// Worst state of the members; absent if they are not watched.
    pub(super) health: Option<Health>,
    /// Number of Pods or containers that haven't ended.
    pub(super) members: usize,
    pub(super) ready: usize,
    /// Whether the search or focus selects the vertex, and not just its peer.
    pub(super) is_match: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Link {
    pub(super) id: String,
    pub(super) source: String,
    pub(super) destination: String,
    pub(super) verdict: Verdict,
    pub(super) traffic: Traffic,
    pub(super) ports: Vec<Port>,
    pub(super) omitted_ports: usize,
    pub(super) policies: Vec<Policy>,
}

#[derive(Serialize)]
pub(super) struct Port {
    pub(super) protocol: Protocol,
    pub(super) port: Option<u16>,
    pub(super) service: Option<Service>,
    pub(super) traffic: Traffic,
}

#[derive(Serialize)]
pub(super) struct Policy {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) direction: Direction,
}

/// Flows by the ends and the verdict of their link.
type Bundles<'a> = HashMap<([Key<'a>; 2], Verdict), Vec<&'a Flow>>;

/// Builds the successor of `previous`.
pub(super) fn build<'a>(
    flows: &[&'a Flow],
    pods: &'a [Arc<Pod>],
    level: Level,
    filter: &Filter<'a>,
    previous: &Graph,
) -> Graph {
    let (known, mut selected) = inventory(pods, level, filter);
    let mut bundles = Bundles::new();
    for flow in flows {
        let ends = [&flow.edge.source, &flow.edge.destination].map(End::of_peer);
        if filter.hides_flow(&flow.edge, &ends) || !ends.iter().any(|end| filter.selects(end)) {
            continue;
        }
        selected.extend(ends.iter().filter(|end| filter.selects(end)).map(|end| end.key(level)));
        bundles.entry((ends.map(|end| end.key(level)), flow.edge.verdict)).or_default().push(flow);
    }
    let linked: HashSet<Key> = bundles.keys().flat_map(|(keys, _)| *keys).collect();
    let (mut shown, links) = choose_links(&bundles, previous);
    let rank = |key: &Key<'a>| (Reverse(known.get(key).and_then(|vertex| vertex.health)), *key);
    let mut quiet: Vec<_> = selected.difference(&linked).map(rank).collect();
    if quiet.len() > MAX_QUIET_VERTICES {
        quiet.select_nth_unstable(MAX_QUIET_VERTICES);
    }
    shown.extend(quiet.iter().take(MAX_QUIET_VERTICES).map(|(_, key)| *key));
    let vertex = |key: &Key<'a>| Vertex {
        id: key.to_string(),
        is_match: filter.is_narrowed() && selected.contains(key),
        ..known.get(key).cloned().unwrap_or_default()
    };
    Graph {
        vertices: shown.iter().map(vertex).collect(),
        omitted_vertices: linked.len() + quiet.len() - shown.len(),
        omitted_links: bundles.len() - links.len(),
        links,
    }
}

/// Returns the health of all vertices with Pods, and the vertices that are shown even without traffic.
fn inventory<'a>(
    pods: &'a [Arc<Pod>],
    level: Level,
    filter: &Filter<'a>,
) -> (HashMap<Key<'a>, Vertex>, HashSet<Key<'a>>) {
    let (mut known, mut selected) = (HashMap::<Key, Vertex>::new(), HashSet::new());
    // Processes are known only by their connections.
    let has_vertex =
        |pod: &&Arc<Pod>| level != Level::Process && !(level == Level::Host && pod.node.is_empty());
    for pod in pods.iter().filter(has_vertex) {
        for (index, (container, health)) in pod.containers.iter().enumerate() {
            let end = End::of_container(pod, container);
            let health = if level == Level::Container { *health } else { pod.health };
            if level == Level::Container || index == 0 {
                let vertex = known.entry(end.key(level)).or_default();
                vertex.health = vertex.health.max(Some(health));
                vertex.members += usize::from(health != Health::Ended);
                vertex.ready += usize::from(health == Health::Ready);
            }
            let is_hidden = level != Level::Host && filter.hides_pod(&end);
            if health != Health::Ended && !is_hidden && filter.selects(&end) {
                selected.insert(end.key(level));
            }
        }
    }
    (known, selected)
}

/// Returns the links within the limits, sorted by id, and their vertices.
fn choose_links<'a>(bundles: &Bundles<'a>, previous: &Graph) -> (BTreeSet<Key<'a>>, Vec<Link>) {
    let previous: HashSet<&str> = previous.links.iter().map(|link| link.id.as_str()).collect();
    let mut ranked = BTreeMap::new();
    for (&(keys, verdict), flows) in bundles {
        let id = format!("{}>{}>{verdict:?}", keys[0], keys[1]);
        let urgency = (verdict == Verdict::Denied, verdict == Verdict::Failed);
        let rank = Reverse((urgency, previous.contains(id.as_str()), total(flows).weight()));
        ranked.insert((rank, id), (keys, verdict, flows));
    }
    let (mut vertices, mut links) = (BTreeSet::new(), Vec::new());
    for ((_, id), (keys, verdict, flows)) in ranked {
        let added = keys.iter().filter(|key| !vertices.contains(*key)).count();
        if links.len() == MAX_LINKS || vertices.len() + added > MAX_LINKED_VERTICES {
            continue;
        }
        vertices.extend(keys);
        let [source, destination] = keys.map(|key| key.to_string());
        let (traffic, policies, mut ports) = (total(flows), policies(flows), ports(flows));
        let omitted_ports = ports.len().saturating_sub(MAX_DETAILS);
        ports.truncate(MAX_DETAILS);
        links.push(Link {
            id,
            source,
            destination,
            verdict,
            traffic,
            ports,
            omitted_ports,
            policies,
        });
    }
    links.sort_unstable_by(|one, other| one.id.cmp(&other.id));
    (vertices, links)
}

fn total(flows: &[&Flow]) -> Traffic {
    let mut total = Traffic::default();
    flows.iter().for_each(|flow| total.add(&flow.traffic));
    total
}

/// Sums flows by port and Service, in the order of the ports.
fn ports(flows: &[&Flow]) -> Vec<Port> {
    let mut ports = BTreeMap::new();
    for Flow { edge, traffic } in flows {
        let service = edge.service.as_ref().map(|it| (&it.namespace, &it.name, it.port));
        let port = ports.entry((edge.port, edge.protocol as u8, service)).or_insert_with(|| Port {
            protocol: edge.protocol,
            port: edge.port,
            service: edge.service.clone(),
            traffic: Traffic::default(),
        });
        port.traffic.add(traffic);
    }
    ports.into_values().collect()
}

fn policies(flows: &[&Flow]) -> Vec<Policy> {
    let mut policies = BTreeMap::new();
    for Flow { edge, .. } in flows {
        let Some(denial) = &edge.denial else { continue };
        let isolated = match denial.direction {
            Direction::Ingress => &edge.destination,
            Direction::Egress => &edge.source,
        };
        let namespace = isolated.namespace.as_deref().unwrap_or_default();
        policies.extend(denial.policies.iter().map(|name| ((namespace, name), denial.direction)));
    }
    let first = policies.into_iter().take(MAX_DETAILS);
    first
        .map(|((namespace, name), direction)| Policy {
            namespace: namespace.into(),
            name: name.clone(),
            direction,
        })
        .collect()
}
