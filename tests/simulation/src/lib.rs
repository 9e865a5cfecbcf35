//! Deterministic simulation of whole clusters: on one thread, in virtual time, over a network that
//! loses packets and disks that lose writes, all from one seed.
//!
//! The members run the production code of the store and everything below it: the state machine on
//! RocksDB, watches, leases, openraft, the log's writer, the peer protocol over HTTP/2, snapshots.
//! Replaced are, through [`consensus::Environment`] and [`stdx::simulated`], the [`net`]work
//! between members, the [`disk`] under the log, threads and random numbers. Each [`member`] has a
//! runtime with a clock of its own, which advances in steps of a millisecond.
//!
//! A [run](run()) follows a [`schedule`] of faults that is derived from the seed in advance.
//! [`INVARIANTS`] then judge the [observations](evidence). They are pure functions, so each is also
//! tested with observations that violate it.
//!
//! Not covered here, but by other tests: the log's files, real sockets, TLS, and the client
//! ports.
//!
//! A seed always gives the same schedule, and nearly the same run. Two things differ: tokio wakes
//! the waiters of a `watch` channel in a random order that can be seeded only with `--cfg
//! tokio_unstable`, and RocksDB compacts in threads of its own. Therefore the report on a failed
//! run contains all its events, and reproducing it may take a few attempts.

mod clients;
mod cluster;
mod disk;
pub mod evidence;
mod invariants;
mod member;
mod net;
pub mod schedule;

pub use invariants::{INVARIANTS, Invariant};

use std::fmt;

use cluster::Cluster;
use evidence::Evidence;
use schedule::Schedule;

/// Default time with faults, in virtual milliseconds.
pub const DEFAULT_FAULT_MS: u64 = 5_000;

/// Result of a run.
#[derive(Debug)]
pub struct Report {
    pub seed: u64,
    pub schedule: Schedule,
    /// All events, one per line.
    pub log: Vec<String>,
    pub evidence: Evidence,
    /// Violated invariants, with details.
    pub violations: Vec<String>,
}

/// Simulates a cluster with faults for `fault_ms` virtual milliseconds, and checks all invariants.
pub fn run(seed: u64, fault_ms: u64) -> Report {
    let _simulated = stdx::simulated::begin(seed);
    let schedule = Schedule::of(seed, fault_ms);
    let (evidence, log) = Cluster::new(seed, schedule.clone()).run();
    let mut violations: Vec<String> =
        evidence.liveness_failures.iter().map(|what| format!("liveness: {what}")).collect();
    for invariant in INVARIANTS {
        let found = (invariant.violations)(&evidence);
        violations.extend(found.into_iter().map(|what| format!("{}: {what}", invariant.name)));
    }
    Report { seed, schedule, log, evidence, violations }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}", self.seed)?;
        write!(f, "{}", self.schedule)?;
        writeln!(f, "events:")?;
        self.log.iter().try_for_each(|line| writeln!(f, "{line}"))?;
        writeln!(f, "violations:")?;
        self.violations.iter().try_for_each(|line| writeln!(f, "  {line}"))?;
        write!(f, "reproduce with: make sim SEEDS=1 FROM={}", self.seed)
    }
}
