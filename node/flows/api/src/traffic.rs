//! Properties of connections that reports and flows share.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Protocol {
    #[default]
    Tcp = 6,
    Udp = 17,
    Sctp = 132,
}

impl Protocol {
    /// Converts the number in an IP header.
    pub fn from_number(number: u8) -> Option<Self> {
        [Self::Tcp, Self::Udp, Self::Sctp].into_iter().find(|one| *one as u8 == number)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Direction {
    Ingress,
    Egress,
}

/// Cause of a denied flow.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Denial {
    pub direction: Direction,
    /// NetworkPolicies that isolate the destination (ingress) or the source (egress), in the namespace of that Pod.
    pub policies: Vec<String>,
}

/// Totals since a flow has appeared, and rates of the last seconds. The source sends and receives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Traffic {
    /// Connections or attempts that have begun during the collection.
    pub connections: u64,
    /// Connections that are open now, also older ones. UDP has none.
    pub open: u64,
    pub sent_bytes: u64,
    pub received_bytes: u64,
    pub connections_per_second: f64,
    pub sent_bytes_per_second: f64,
    pub received_bytes_per_second: f64,
}

impl Traffic {
    /// Adds without overflow, whatever a node has reported.
    pub fn add(&mut self, other: &Self) {
        self.connections = self.connections.saturating_add(other.connections);
        self.open = self.open.saturating_add(other.open);
        self.sent_bytes = self.sent_bytes.saturating_add(other.sent_bytes);
        self.received_bytes = self.received_bytes.saturating_add(other.received_bytes);
        let bounded = |rate: f64| rate.clamp(0.0, u64::MAX as f64);
        self.connections_per_second += bounded(other.connections_per_second);
        self.sent_bytes_per_second += bounded(other.sent_bytes_per_second);
        self.received_bytes_per_second += bounded(other.received_bytes_per_second);
    }

    /// Rank among flows when some must be left out. A connection weighs as much as a kilobyte.
    pub fn weight(&self) -> u64 {
        let connections = self.connections_per_second + self.open as f64;
        (connections * 1000.0 + self.sent_bytes_per_second + self.received_bytes_per_second) as u64
    }
}
