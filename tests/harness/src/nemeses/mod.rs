//! Nemeses: kinds of faults for store members, with a file and a row each. [`run`] applies one to
//! three real processes under a [workload](crate::workload), with a schedule that depends on a
//! seed, then repairs everything and checks the responses of clients.

mod clock;
mod compact;
mod failing_fsync;
mod freeze;
mod full_disk;
mod kill;
mod partition;
mod power;
mod replace;
mod slow_fsync;

use anyhow::{Result, ensure};
use futures::future::BoxFuture;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use requirements::Requirement;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

use crate::store::{Isolation, MEMBERS, Members};
use crate::workload::{Report, Tolerance, Workload};
use crate::{Load, Slot, until_some};

/// Factor by which a run may exceed its time until all required faults have occurred.
const LIMIT: u32 = 20;

/// Time for clients to get responses again before the next turn.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(5);

/// A kind of faults.
pub struct Nemesis {
    /// Name for `make faults ONLY=`.
    pub name: &'static str,
    /// Description for the log.
    pub description: &'static str,
    /// Requirements on the machine.
    pub needs: &'static [Requirement],
    /// Isolation that the faults need.
    isolation: Isolation,
    /// Tolerance for skewed clocks.
    tolerance: Tolerance,
    /// Injects and repairs a fault; all members run afterwards.
    turn: for<'a> fn(&'a mut Stage<'_>) -> BoxFuture<'a, Result<()>>,
    /// Faults that each run must contain.
    required: &'static [&'static str],
}

pub const NEMESES: &[&Nemesis] = &[
    &kill::NEMESIS,
    &freeze::NEMESIS,
    &partition::NEMESIS,
    &slow_fsync::NEMESIS,
    &failing_fsync::NEMESIS,
    &full_disk::NEMESIS,
    &power::NEMESIS,
    &replace::NEMESIS,
    &compact::NEMESIS,
    &clock::NEMESIS,
];

/// Context of a nemesis during a run.
pub(crate) struct Stage<'a> {
    pub(crate) members: &'a mut Members,
    pub(crate) workload: &'a Workload,
    pub(crate) random: StdRng,
    /// Number of turns so far.
    pub(crate) turn: u32,
    done: BTreeMap<&'static str, usize>,
}

impl Stage<'_> {
    /// Counts a fault.
    pub(crate) fn count(&mut self, kind: &'static str) {
        *self.done.entry(kind).or_default() += 1;
    }

    /// Sleeps for a random time in milliseconds.
    pub(crate) async fn pause(&mut self, from: u64, to: u64) {
        sleep(Duration::from_millis(self.random.random_range(from..to))).await;
    }

    /// Waits for a leader.
    pub(crate) async fn leader(&self) -> usize {
        until_some("there is a leader", || self.members.leader()).await
    }

    /// The leader with a probability of 70 %, else another member.
    pub(crate) async fn leader_mostly(&mut self) -> usize {
        let leader = self.leader().await;
        if self.random.random_bool(0.7) { leader } else { self.other(leader) }
    }

    /// A random other member.
    pub(crate) fn other(&mut self, than: usize) -> usize {
        (than + self.random.random_range(1..MEMBERS)) % MEMBERS
    }
}

/// Result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// Number of faults by kind.
    pub done: BTreeMap<&'static str, usize>,
    /// Result of the workload's check.
    pub report: Report,
}

/// Runs a nemesis for `time`, and on until every required fault has occurred.
pub async fn run(nemesis: &Nemesis, seed: u64, time: Duration) -> Result<Outcome> {
    // The clients take all processor time that they get, and members are named after this process.
    let _slot = Slot::take(Load::Exclusive).await?;
    let mut members = Members::with(nemesis.isolation).await?;
    let workload = Workload::start(&members, seed);
    let done = turns(nemesis, &mut members, &workload, seed, time).await;
    if done.is_err() {
        members.keep();
    }
    let done = done?;
    let report = workload.finish(&mut members, nemesis.tolerance).await;
    if report.as_ref().map_or(true, |report| !report.violations.is_empty()) {
        members.keep();
    }
    Ok(Outcome { done, report: report? })
}

async fn turns(
    nemesis: &Nemesis,
    members: &mut Members,
    workload: &Workload,
    seed: u64,
    time: Duration,
) -> Result<BTreeMap<&'static str, usize>> {
    let random = StdRng::seed_from_u64(!seed);
    let mut stage = Stage { members, workload, random, turn: 0, done: BTreeMap::new() };
    stage.turn = stage.random.random_range(0..2);
    let began = Instant::now();
    let all_kinds =
        |stage: &Stage| nemesis.required.iter().all(|kind| stage.done.contains_key(kind));
    while began.elapsed() < time || !all_kinds(&stage) {
        ensure!(
            began.elapsed() < LIMIT * time,
            "missing faults, required {:?}: {:?}",
            nemesis.required,
            stage.done
        );
        stage.pause(300, 1000).await;
        let turn = tokio::time::timeout(2 * crate::WAIT_TIMEOUT, (nemesis.turn)(&mut stage));
        turn.await??;
        stage.turn += 1;
        // In the other cases, the next fault hits a cluster that hasn't recovered.
        if stage.random.random_bool(0.7) {
            let _ = tokio::time::timeout(RECOVERY_TIMEOUT, workload.until_all_respond()).await;
        }
    }
    Ok(stage.done)
}
