//! Totals and rates by edge, within fixed limits.

use flows_api::report::{Key, Outcome, PodName, Record, Report};
use flows_api::{Protocol, Traffic};
use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::time::Duration;

const MAX_EDGES: usize = 5000;
/// Limit per Pod in the second half of the table, so that a scan or a public server can't displace the other Pods.
const FAIR_SHARE: usize = 100;
/// Number of ticks over which rates are averaged.
const WINDOW_TICKS: usize = 10;
/// Number of ticks for which idle edges and losses are reported.
const RETENTION_TICKS: usize = 60;

/// Cause of uncounted connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Loss {
    Events,
    Denials,
    Connections,
    Edges,
}

impl Loss {
    fn message(self) -> &'static str {
        match self {
            Self::Events => "connections begin faster than they are read; some are not counted",
            Self::Denials => "packets are denied faster than they are read; some are not counted",
            Self::Connections => "too many open connections; some are not counted",
            Self::Edges => "too many different peers and ports; some are left out",
        }
    }
}

/// Connections, sent bytes and received bytes.
type Totals = [u64; 3];

/// Handle of an edge. Each open connection holds one.
#[derive(Clone, Default)]
pub(crate) struct Counter(Rc<Cell<Totals>>);

impl Counter {
    pub(crate) fn add(&self, connections: u64, [sent, received]: [u64; 2]) {
        let old = self.0.get();
        self.0.set([old[0] + connections, old[1] + sent, old[2] + received]);
    }
}

#[derive(Default)]
struct Edge {
    counter: Counter,
    /// Ring of the totals at earlier ticks.
    history: [Totals; WINDOW_TICKS],
    idle_ticks: usize,
}

#[derive(Default)]
pub(crate) struct Edges {
    all: HashMap<Key, Edge>,
    /// Number of edges by [`payer`].
    shares: HashMap<Option<PodName>, usize>,
    /// Tick of the latest loss of each kind.
    losses: BTreeMap<Loss, usize>,
    /// Ring of the lengths of ticks.
    lengths: [Duration; WINDOW_TICKS],
    ticks: usize,
}

/// The local Pod whose share an edge takes.
fn payer(key: &Key) -> Option<PodName> {
    key.client.iter().chain(&key.server).find_map(|owner| owner.pod.clone())
}

/// A denial outlasts the unanswered attempt at the source's node, which it explains.
fn retention_ticks(key: &Key) -> usize {
    match key.outcome {
        Outcome::Answered => RETENTION_TICKS,
        Outcome::Unanswered => RETENTION_TICKS / 2,
        Outcome::Denied(_) => 2 * RETENTION_TICKS,
    }
}

impl Edges {
    /// Finds or adds an edge; `None` if there is no room.
    pub(crate) fn counter(&mut self, key: Key) -> Option<Counter> {
        if let Some(edge) = self.all.get_mut(&key) {
            edge.idle_ticks = 0;
            return Some(edge.counter.clone());
        }
        let share = self.shares.entry(payer(&key)).or_default();
        if self.all.len() >= if *share < FAIR_SHARE { MAX_EDGES } else { MAX_EDGES / 2 } {
            self.lose(Loss::Edges);
            return None;
        }
        *share += 1;
        Some(self.all.entry(key).or_default().counter.clone())
    }

    pub(crate) fn lose(&mut self, loss: Loss) {
        self.losses.insert(loss, self.ticks);
    }

    /// Ends a tick of this length.
    pub(crate) fn tick(&mut self, length: Duration) -> Report {
        self.ticks += 1;
        let slot = self.ticks % WINDOW_TICKS;
        self.lengths[slot] = length;
        let seconds = self.lengths.iter().sum::<Duration>().as_secs_f64().max(1.0);
        for (key, _) in self.all.extract_if(|key, edge| edge.idle_ticks >= retention_ticks(key)) {
            self.shares.entry(payer(&key)).and_modify(|share| *share -= 1);
        }
        self.shares.retain(|_, share| *share > 0);
        self.losses.retain(|_, tick| self.ticks - *tick <= RETENTION_TICKS);
        let mut records = Vec::with_capacity(self.all.len());
        for (key, edge) in &mut self.all {
            let (now, holders) = (edge.counter.0.get(), Rc::strong_count(&edge.counter.0) - 1);
            let before = std::mem::replace(&mut edge.history[slot], now);
            edge.idle_ticks = if holders == 0 { edge.idle_ticks + 1 } else { 0 };
            let rate = |at: usize| (now[at] - before[at]) as f64 / seconds;
            let traffic = Traffic {
                connections: now[0],
                open: if key.original.protocol == Protocol::Udp { 0 } else { holders as u64 },
                sent_bytes: now[1],
                received_bytes: now[2],
                connections_per_second: rate(0),
                sent_bytes_per_second: rate(1),
                received_bytes_per_second: rate(2),
            };
            records.push(Record { key: key.clone(), traffic });
        }
        records.sort_by_cached_key(|one| {
            Reverse((matches!(one.key.outcome, Outcome::Denied(_)), one.traffic.weight()))
        });
        Report { records, warnings: self.losses.keys().map(|loss| loss.message().into()).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flows_api::report::{Owner, Route};

    fn key(pod: &str, port: usize) -> Key {
        let destination = ([10, 0, 0, 2], port as u16).into();
        let route = Route { protocol: Protocol::Tcp, source: [10, 0, 0, 1].into(), destination };
        let pod = Some(PodName { namespace: "a".into(), name: pod.into() });
        let client = Some(Owner { pod, ..Owner::default() }.into());
        Key { original: route, translated: route, client, server: None, outcome: Outcome::Answered }
    }

    fn after(edges: &mut Edges, ticks: usize) -> Report {
        (1..ticks).for_each(|_| drop(edges.tick(Duration::from_secs(1))));
        edges.tick(Duration::from_secs(1))
    }

    #[test]
    fn rates_cover_the_window_and_totals_everything() {
        let mut edges = Edges::default();
        edges.counter(key("a", 80)).unwrap().add(20, [100, 200]);
        assert_eq!(after(&mut edges, 2).records[0].traffic.connections_per_second, 10.0);
        assert_eq!(after(&mut edges, 8).records[0].traffic.received_bytes_per_second, 20.0);
        let idle =
            Traffic { connections: 20, sent_bytes: 100, received_bytes: 200, ..Traffic::default() };
        assert_eq!(after(&mut edges, 1).records[0].traffic, idle);
    }

    #[test]
    fn an_edge_stays_while_a_connection_is_open() {
        let mut edges = Edges::default();
        let open = edges.counter(key("a", 80));
        assert_eq!(after(&mut edges, 2 * RETENTION_TICKS).records[0].traffic.open, 1);
        drop(open);
        assert_eq!(after(&mut edges, RETENTION_TICKS).records[0].traffic.open, 0);
        assert!(after(&mut edges, 1).records.is_empty() && edges.shares.is_empty());
    }

    #[test]
    fn a_port_scan_leaves_room_for_other_pods_and_is_reported() {
        let mut edges = Edges::default();
        (0..MAX_EDGES).for_each(|port| drop(edges.counter(key("scanner", port))));
        assert!(edges.counter(key("other", 80)).is_some());
        (0..MAX_EDGES).for_each(|pod| drop(edges.counter(key(&pod.to_string(), 80))));
        let report = after(&mut edges, 1);
        assert_eq!(report.records.len(), MAX_EDGES);
        assert_eq!(report.warnings, [Loss::Edges.message()]);
    }
}
