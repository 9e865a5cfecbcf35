//! Settings of a node's resources: reservations, limits of cgroups, and eviction.

use crate::threshold::{Amount, Signal};
use api::quantity::Quantity;
use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

/// Upstream's `DefaultEvictionHard`, and one for process ids.
const DEFAULT_HARD: [(Signal, Amount); 6] = [
    (Signal::Memory, Amount::Quantity(100 << 20)),
    (Signal::NodeFs, Amount::Percent(10.0)),
    (Signal::NodeFsInodes, Amount::Percent(5.0)),
    (Signal::ImageFs, Amount::Percent(15.0)),
    (Signal::ImageFsInodes, Amount::Percent(5.0)),
    (Signal::Pids, Amount::Percent(5.0)),
];

#[derive(Clone, Debug, Default)]
pub struct ResourceConfig {
    /// Cgroup of all Pods; `None` if Pods have no cgroups.
    pub cgroup_parent: Option<String>,
    /// Resources of the system, the agent and a master, which are not allocatable.
    pub reserved: Reservation,
    /// Whether the cgroup of all Pods keeps them from using what is reserved.
    pub enforces_allocatable: bool,
    /// Existing cgroups that are limited to a reservation.
    pub reserved_cgroups: Vec<(String, Reservation)>,
    /// Maximum number of processes and threads of a Pod.
    pub pod_max_pids: Option<i64>,
    pub eviction: EvictionConfig,
}

/// Amounts of resources, written as `cpu=200m,memory=500Mi,ephemeral-storage=1Gi,pid=1000`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reservation {
    pub milli_cpus: i64,
    pub memory_bytes: i64,
    pub disk_bytes: i64,
    pub pids: i64,
}

impl Reservation {
    pub fn plus(self, other: Self) -> Self {
        Self {
            milli_cpus: self.milli_cpus.saturating_add(other.milli_cpus),
            memory_bytes: self.memory_bytes.saturating_add(other.memory_bytes),
            disk_bytes: self.disk_bytes.saturating_add(other.disk_bytes),
            pids: self.pids.saturating_add(other.pids),
        }
    }
}

impl FromStr for Reservation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut reserved = Self::default();
        for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            let (name, value) = item.split_once('=').unwrap_or((item, ""));
            let quantity = value.trim().parse::<Quantity>().ok().filter(|one| one.sign() >= 0);
            let Some(quantity) = quantity else {
                return Err(format!("{item:?} is not RESOURCE=QUANTITY with a positive quantity"));
            };
            match name.trim() {
                "cpu" => reserved.milli_cpus = quantity.milli_value(),
                "memory" => reserved.memory_bytes = quantity.value(),
                "ephemeral-storage" => reserved.disk_bytes = quantity.value(),
                "pid" => reserved.pids = quantity.value(),
                _ => {
                    let known = "cpu, memory, ephemeral-storage and pid";
                    return Err(format!("cannot reserve {name:?} resource, only {known}"));
                }
            }
        }
        Ok(reserved)
    }
}

#[derive(Clone, Debug, Default)]
pub struct EvictionConfig {
    /// Thresholds in place of the default ones of their signals. An empty list turns all off.
    pub hard: Option<BTreeMap<Signal, Amount>>,
    /// Thresholds with the time for which they may be crossed.
    pub soft: BTreeMap<Signal, (Amount, Duration)>,
    /// Amounts beyond a threshold that are freed once it has led to an eviction.
    pub minimum_reclaim: BTreeMap<Signal, Amount>,
    /// Maximum grace period of a Pod that a soft threshold evicts; `None` for the Pod's own.
    pub max_pod_grace: Option<Duration>,
    /// Time for which a condition outlasts its cause.
    pub transition_period: Duration,
}

impl EvictionConfig {
    /// Sets the hard threshold of a signal, unless it has one or all are off.
    pub(crate) fn set_default(&mut self, signal: Signal, threshold: Amount) {
        if !self.hard.as_ref().is_some_and(BTreeMap::is_empty) {
            self.hard.get_or_insert_default().entry(signal).or_insert(threshold);
        }
    }

    /// All hard thresholds. The defaults for images need a file system of their own: on the node's
    /// they would override a lower threshold for `nodefs`.
    pub(crate) fn hard(&self, has_image_fs: bool) -> BTreeMap<Signal, Amount> {
        let is_off = self.hard.as_ref().is_some_and(BTreeMap::is_empty);
        let mut all = BTreeMap::from(DEFAULT_HARD);
        all.retain(|signal, _| !is_off && (has_image_fs || !signal.is_image_fs()));
        all.extend(self.hard.clone().unwrap_or_default());
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_without_a_threshold_keep_their_default() {
        let hard = Some([(Signal::NodeFs, Amount::Quantity(1))].into());
        let mut config = EvictionConfig { hard, ..EvictionConfig::default() };
        let amounts = |config: &EvictionConfig, has_image_fs| -> Vec<u64> {
            config.hard(has_image_fs).values().map(|threshold| threshold.of(100)).collect()
        };
        assert_eq!(amounts(&config, false), [100 << 20, 1, 5, 5]);
        assert_eq!(amounts(&config, true), [100 << 20, 1, 5, 15, 5, 5]);
        config.hard = Some(BTreeMap::new());
        assert!(amounts(&config, true).is_empty());
    }
}
