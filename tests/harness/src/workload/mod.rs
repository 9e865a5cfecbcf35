//! Concurrent clients of a store during faults, and a record of their requests and responses:
//! single keys as registers, transactions on two keys, ranges, leases and watches, through all
//! members.
//!
//! [`Workload::finish`] checks these properties:
//!
//! | subject | property |
//! |---|---|
//! | registers | all responses are linearizable ([`linearizable`]) |
//! | acknowledged changes | each is in the history once, at the revision of its response |
//! | revisions | a request sent after a response creates higher revisions, and observes at least that one |
//! | ranges | the response is the state at the revision in its header, also for serializable ranges |
//! | transactions on two keys | both change at one revision |
//! | leases | all keys are deleted at one revision, not before the lease expires |
//! | watches | every event comes once, in order, and with its whole revision, across reconnections |
//! | members | equal hashes, equal histories, no unexpected exit |
//!
//! The history is taken from the first watcher's events. In the end, all members' histories since
//! the last compaction must be equal to it.
//!
//! [`linearizable`]: crate::linearizable

mod audit;
mod clients;
mod leases;
mod ranges;
mod watches;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stdx::Shutdown;
use tokio::task::JoinHandle;
use tonic::transport::Channel;

use crate::history::{Action, Operation, Outcome};
use crate::registers::Registers;
use crate::store::{MEMBERS, Members};
use crate::{until, until_some};
use leases::LeaseRecord;
use ranges::{Pair, Snapshot};
use watches::Watcher;

/// Clients of registers.
const CLIENTS: usize = 6;
/// Registers that all clients share.
const KEYS: usize = 4;
/// Clients of leases.
const LEASE_CLIENTS: usize = 2;
/// Timeout of a client's request.
pub const REQUEST_TIMEOUT: Duration = Duration::from_millis(600);
/// Delay after a failed request, as a refused connection fails immediately.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Change of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) key: String,
    /// New value; `None` for a deletion.
    pub(crate) value: Option<String>,
    pub(crate) lease: i64,
    pub(crate) create: i64,
    pub(crate) version: i64,
}

/// Changes by revision.
pub(crate) type History = BTreeMap<i64, Vec<Change>>;

/// Recorded requests and responses of all clients.
#[derive(Debug, Default)]
struct Record {
    operations: Vec<Operation>,
    pairs: Vec<Pair>,
    snapshots: Vec<Snapshot>,
    leases: Vec<LeaseRecord>,
    refused_for_space: usize,
}

/// Handle with which clients record their requests and responses.
#[derive(Clone)]
pub(crate) struct Recorder {
    started: Instant,
    record: Arc<Mutex<Record>>,
    stop: Shutdown,
}

impl Recorder {
    /// Nanoseconds since the start of the workload.
    fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn is_over(&self) -> bool {
        self.stop.is_triggered()
    }

    /// Counts requests that failed because of a full disk.
    fn see(&self, status: &tonic::Status) {
        if status.code() == tonic::Code::ResourceExhausted {
            self.record.lock().refused_for_space += 1;
        }
    }
}

/// Connections to all members.
fn channels(members: &Members) -> Vec<Channel> {
    (0..MEMBERS).map(|at| members.channel(at)).collect()
}

/// Tolerance of the checks for skewed clocks.
#[derive(Debug, Clone, Copy)]
pub struct Tolerance {
    /// Percentage of its time to live after which a lease may expire.
    pub lease_percent: u64,
}

impl Default for Tolerance {
    fn default() -> Self {
        Self { lease_percent: 100 }
    }
}

/// Result of a run.
#[derive(Debug, Default)]
pub struct Report {
    /// Number of operations on registers.
    pub operations: usize,
    /// Operations on registers without a response.
    pub unknown: usize,
    /// Number of ranges, transactions and leases.
    pub others: usize,
    pub revisions: usize,
    /// Requests that failed because of a full disk.
    pub refused_for_space: usize,
    /// Number of times that a watcher resumed at another member.
    pub resumed: usize,
    /// Violations.
    pub violations: Vec<String>,
}

/// Running clients.
pub struct Workload {
    recorder: Recorder,
    tasks: Vec<JoinHandle<()>>,
    watchers: Vec<Watcher>,
}

impl Workload {
    /// Starts all clients.
    pub fn start(members: &Members, seed: u64) -> Self {
        let recorder =
            Recorder { started: Instant::now(), record: Arc::default(), stop: Shutdown::new() };
        let watchers = (0..MEMBERS)
            .map(|at| Watcher::start(at, channels(members), recorder.clone()))
            .collect();
        let mut tasks = Vec::new();
        for client in 0..CLIENTS {
            let work = clients::work(client, channels(members), seed, recorder.clone());
            tasks.push(tokio::spawn(work));
        }
        for client in 0..LEASE_CLIENTS {
            let work = leases::work(client, channels(members), seed, recorder.clone());
            tasks.push(tokio::spawn(work));
        }
        tasks.push(tokio::spawn(ranges::read(channels(members), seed, recorder.clone())));
        tasks.push(tokio::spawn(ranges::write(channels(members), seed, recorder.clone())));
        Self { recorder, tasks, watchers }
    }

    /// Revision up to which the first watcher has all events.
    pub fn watched(&self) -> i64 {
        self.watchers[0].position()
    }

    /// Number of requests that failed because of a full disk.
    pub fn refused_for_space(&self) -> usize {
        self.recorder.record.lock().refused_for_space
    }

    /// Waits until every client of registers has got a new response.
    pub async fn until_all_respond(&self) {
        let healed = self.recorder.now();
        until("clients get responses again", || {
            let record = self.recorder.record.lock();
            let enough = (0..CLIENTS).all(|client| {
                let mut own = record.operations.iter().filter(|one| one.client == client);
                own.any(|one| one.called > healed && one.outcome != Outcome::Unknown)
            });
            async move { enough }
        })
        .await;
    }

    /// Stops the clients and checks their responses. All members must be running.
    pub async fn finish(self, members: &mut Members, tolerance: Tolerance) -> Result<Report> {
        self.until_all_respond().await;
        self.recorder.stop.trigger();
        for task in self.tasks {
            task.await.context("a client panicked")?;
        }
        leases::all_end(&channels(members)).await;
        let last = last_write(members).await;
        let ended = members.exited();
        ensure!(ended.is_empty(), "members {ended:?} have exited by themselves");
        let hashes = audit::hashes(members, last).await;
        for watcher in &self.watchers {
            until("a watcher has seen the last write", || async { watcher.position() >= last })
                .await;
        }
        let seen = self.watchers.into_iter().map(|watcher| watcher.end(last)).collect::<Vec<_>>();
        let compacted = hashes.iter().map(|hash| hash.compact_revision).max().unwrap_or(-1);
        let mut remembered = Vec::new();
        for channel in channels(members) {
            remembered.push(watches::history(channel, compacted + 1, last).await?);
        }
        let mut violations = audit::members(&hashes, &remembered);
        let record = std::mem::take(&mut *self.recorder.record.lock());
        let report = Report {
            operations: record.operations.len(),
            unknown: record.operations.iter().filter(|o| o.outcome == Outcome::Unknown).count(),
            others: record.pairs.len() + record.snapshots.len() + record.leases.len(),
            revisions: seen[0].history.len(),
            refused_for_space: record.refused_for_space,
            resumed: seen.iter().map(|seen| seen.resumed).sum(),
            violations: Vec::new(),
        };
        let judging = move || {
            violations.extend(audit::watches(&seen, &remembered[0], compacted));
            violations.extend(audit::clients(record, &seen, tolerance));
            violations
        };
        let violations = tokio::task::spawn_blocking(judging).await?;
        Ok(Report { violations, ..report })
    }
}

/// Revision of a final write.
async fn last_write(members: &Members) -> i64 {
    let mut tries = 0;
    until_some("a last write is done", || {
        tries += 1;
        let channel = members.channel(tries % MEMBERS);
        async move {
            let mut registers = Registers::new(channel, REQUEST_TIMEOUT);
            registers.perform("z", Action::Put(tries as u64)).await.revision()
        }
    })
    .await
}
