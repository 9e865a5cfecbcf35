//! The share of the machine that Pods get, as in upstream's `cm/node_container_manager_linux.go`.
//!
//! ```text
//! capacity − reserved                   = limit of the cgroup of all Pods
//! capacity − reserved − hard threshold  = allocatable, which Pods can request
//! ```
//!
//! So Pods are evicted before they reach the limit, unless they grow faster than they are observed.

use super::machine::Machine;
use crate::resource_config::{Reservation, ResourceConfig};
use crate::threshold::Signal;

fn signed(amount: u64) -> i64 {
    i64::try_from(amount).unwrap_or(i64::MAX)
}

/// Capacity less a reservation. Huge pages are no memory that ordinary processes can use.
fn remainder(machine: &Machine, reserved: Reservation) -> Reservation {
    let memory = machine.memory_bytes.saturating_sub(machine.huge_pages.values().sum());
    Reservation {
        milli_cpus: signed(machine.cpus as u64 * 1000) - reserved.milli_cpus,
        memory_bytes: signed(memory) - reserved.memory_bytes,
        disk_bytes: signed(machine.disk_bytes) - reserved.disk_bytes,
        pids: signed(machine.pids) - reserved.pids,
    }
}

/// Limits of the cgroup of all Pods.
pub(crate) fn pods_limit(config: &ResourceConfig, machine: &Machine) -> Reservation {
    let reserved = Some(config.reserved).filter(|_| config.enforces_allocatable);
    remainder(machine, reserved.unwrap_or_default())
}

/// Reservations and hard thresholds together, for a capacity of memory and of disk space.
pub(crate) fn withheld(config: &ResourceConfig, memory_bytes: i64, disk_bytes: i64) -> Reservation {
    let hard = config.eviction.hard(false);
    let threshold = |signal: Signal, capacity: i64| {
        hard.get(&signal).map_or(0, |threshold| signed(threshold.of(capacity.unsigned_abs())))
    };
    config.reserved.plus(Reservation {
        memory_bytes: threshold(Signal::Memory, memory_bytes),
        disk_bytes: threshold(Signal::NodeFs, disk_bytes),
        ..Reservation::default()
    })
}

/// Rejects settings that leave nothing for Pods, which would all be evicted.
pub(crate) fn validate(config: &ResourceConfig, machine: &Machine) -> Result<(), String> {
    let (all, reserved) = (remainder(machine, Reservation::default()), config.reserved);
    let memory = withheld(config, signed(machine.memory_bytes), 0).memory_bytes;
    for (name, unit, reserved, capacity) in [
        ("cpu", "m", reserved.milli_cpus, all.milli_cpus),
        ("memory", "Mi", memory >> 20, all.memory_bytes >> 20),
        ("ephemeral-storage", "Mi", reserved.disk_bytes >> 20, all.disk_bytes >> 20),
        ("pid", "", reserved.pids, all.pids),
    ] {
        if capacity > 0 && reserved >= capacity {
            return Err(format!(
                "resource {name:?} has a reservation of {reserved}{unit} but a capacity of \
                 {capacity}{unit}: lower --system-reserved, --kube-reserved or --eviction-hard"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_are_limited_to_what_reservations_and_huge_pages_leave() {
        let huge_pages = [(2 << 20, 128 << 20)].into();
        let machine =
            Machine { cpus: 2, memory_bytes: 1 << 30, disk_bytes: 0, pids: 1000, huge_pages };
        let reserved = "cpu=500m,memory=256Mi,pid=100".parse().unwrap();
        let mut config = ResourceConfig { reserved, ..ResourceConfig::default() };
        assert_eq!(pods_limit(&config, &machine), "cpu=2,memory=896Mi,pid=1k".parse().unwrap());
        config.enforces_allocatable = true;
        assert_eq!(pods_limit(&config, &machine), "cpu=1.5,memory=640Mi,pid=900".parse().unwrap());
        assert_eq!(validate(&config, &machine), Ok(()));
        config.reserved.memory_bytes = 800 << 20;
        let error = validate(&config, &machine).unwrap_err();
        assert!(error.contains("\"memory\" has a reservation of 900Mi but a capacity of 896Mi"));
    }
}
