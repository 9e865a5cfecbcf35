//! Full disks and the database quota.
//!
//! A full disk must cost neither acknowledged writes nor the cluster. So a member stops taking
//! writes long before its disk is full, while there is still space for what makes more: deletions,
//! compactions, and the Raft log that carries them.
//!
//! # Definitions
//!
//! * The *quota* limits the size of the database on each member (`--quota-backend-bytes`).
//! * A disk is *short of space* when less than [64 MiB](free_space::MIN_FREE_BYTES) of it is free,
//!   or an eighth of a disk that is smaller than 512 MiB.
//! * The *reserve* is a file next to the log whose only purpose is to be deleted when the disk is
//!   full, so that the log can continue (see [`consensus::Reserve`]). While it is incomplete, the
//!   disk counts as short unless there is space to complete it.
//! * The *NOSPACE alarm* is part of the replicated state. While it is active for any member, all
//!   members reject requests that grow the database, and serve everything else.
//! * A member *steps back* when its disk is short while a majority of the voters has space: it
//!   doesn't lead and raises no alarm (see [`consensus::Handle::yields_leadership`]).
//!
//! # As a disk fills up
//!
//! ```text
//! free space
//!   plenty  │ all requests are served
//!   64 MiB ─┤ short: the NOSPACE alarm is raised, or the member steps back
//!           │        deletions, compactions and reads are served
//!        0 ─┤ full:  the log deletes the reserve and continues in its space
//!           │        RocksDB refuses the state's writes: they are deferred in memory
//!           │ reserve used up: the log waits; this member rejects writes, reads continue
//!           ▼
//! space returns: the log and the deferred writes continue, the reserve is completed, the alarm is
//! disarmed
//! ```
//!
//! Each member watches its own disk all the time, because other members' writes and other programs
//! fill it too. The quota is checked when a request arrives, as in etcd.
//!
//! # Disarming the alarm
//!
//! By default an operator disarms it (`etcdctl alarm disarm`), as with etcd; a member whose disk is
//! still short raises it again. With [`Config::auto_disarm`], which is for a store under an API
//! server, the cluster recovers by itself:
//!
//! * A member steps back instead of raising the alarm. Only if that has been impossible for
//!   [`ALARM_AFTER_CHECKS`] checks does it raise the alarm: another member's restart must not.
//! * A member disarms its own alarm once it has space again, or a majority has. The leader does so
//!   for disconnected members; one that returns without space raises its alarm again.
//!
//! # Example
//!
//! With a quota of 2 GiB the database of m2 reaches 2 GiB. The next put that m2 receives fails with
//! `etcdserver: mvcc: database space exceeded`, and m2 raises the alarm, so that m1 and m3 reject
//! puts too. A client deletes old keys and compacts. Each member then [rewrites its
//! files](reclaim), which brings m2 down to 1.2 GiB. That is below [90 % of the
//! quota](DISARM_BELOW_PERCENT): with `auto_disarm` m2 disarms its alarm, and puts succeed again on
//! all members.
//!
//! # Not handled
//!
//! Nothing is deleted to make space: without deletions and compactions the alarm stays. A write
//! that fails for any other reason than a full disk ends the process, and so does RocksDB if it
//! can't continue for a minute after space has returned.

mod free_space;
pub(crate) mod reclaim;

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
    time::Duration,
};

use consensus::Reserve;
use proto::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};
use stdx::FailureLog;
use tokio::{
    sync::watch,
    time::{Interval, MissedTickBehavior},
};

use crate::{
    Config, Error,
    proposals::Proposer,
    state::{CurrentState, State},
};
use free_space::FreeSpace;
pub(crate) use free_space::create_reserve;

/// Interval between measurements of the database and its disk.
const MEASURE_INTERVAL: Duration = Duration::from_millis(500);

/// Consecutive checks that must find neither space nor a majority with space before a member that
/// may step back raises the alarm.
const ALARM_AFTER_CHECKS: u32 = 4;

/// Percentage of the quota below which the alarm is disarmed. At the quota itself, the next write
/// would raise it again.
const DISARM_BELOW_PERCENT: i64 = 90;

/// Measures the database and its disk, and raises and disarms the NOSPACE alarm of this member.
pub(crate) struct SpaceMonitor {
    current: Arc<CurrentState>,
    consensus: consensus::Handle,
    proposer: Arc<Proposer>,
    leading: watch::Receiver<bool>,
    data_dir: PathBuf,
    quota: Option<i64>,
    /// Overrides [`free_space::MIN_FREE_BYTES`].
    min_free_bytes: Option<u64>,
    auto_disarm: bool,
    reserve: Reserve,
    /// Size of the database in bytes, with memory that will be written to files.
    total_bytes: AtomicI64,
    /// Bytes of it that hold data.
    in_use_bytes: AtomicI64,
    is_short: AtomicBool,
    /// Whether the disk has been measured since the start of the process.
    is_measured: AtomicBool,
}

impl SpaceMonitor {
    pub(crate) fn new(
        config: &Config,
        current: Arc<CurrentState>,
        consensus: consensus::Handle,
        proposer: Arc<Proposer>,
        leading: watch::Receiver<bool>,
    ) -> Self {
        Self {
            current,
            consensus,
            proposer,
            leading,
            data_dir: config.data_dir.clone(),
            quota: config.quota(),
            min_free_bytes: config.min_free_bytes,
            auto_disarm: config.auto_disarm,
            reserve: config.reserve.clone(),
            total_bytes: AtomicI64::default(),
            in_use_bytes: AtomicI64::default(),
            is_short: AtomicBool::default(),
            is_measured: AtomicBool::default(),
        }
    }

    /// Size of the database in bytes.
    pub(crate) fn total_bytes(&self) -> i64 {
        self.total_bytes.load(Ordering::Relaxed)
    }

    /// Bytes of the database that hold data.
    pub(crate) fn in_use_bytes(&self) -> i64 {
        self.in_use_bytes.load(Ordering::Relaxed)
    }

    /// Measures the database and its disk until the task is aborted.
    pub(crate) async fn measure(self: Arc<Self>) {
        let mut ticks = ticks();
        let mut failures = FailureLog::new("measurement of free disk space");
        loop {
            ticks.tick().await;
            let state = self.current.load();
            if let Err(error) = state.disk.retry_deferred() {
                self.consensus.fail(format!("deferred writes of the state failed: {error}"));
            }
            self.measure_database(&state);
            drop(state);
            match free_space::check(&self.data_dir, self.min_free_bytes, &self.reserve) {
                Ok(is_short) => {
                    failures.succeeded();
                    self.is_short.store(is_short, Ordering::Relaxed);
                    self.is_measured.store(true, Ordering::Release);
                }
                Err(error) => failures.failed(error),
            }
        }
    }

    pub(crate) fn measure_database(&self, state: &State) {
        let (total, in_use) = state.disk.sizes();
        self.total_bytes.store(total, Ordering::Relaxed);
        self.in_use_bytes.store(in_use, Ordering::Relaxed);
    }

    pub(crate) fn is_disk_short(&self) -> bool {
        self.is_short.load(Ordering::Relaxed)
            || self.reserve.is_waiting()
            || self.current.load().disk.is_deferring()
    }

    /// Whether the disk is short of space and the member can't step back.
    fn needs_alarm(&self) -> bool {
        self.is_disk_short() && !self.consensus.yields_leadership()
    }

    /// Raises this member's alarm, or steps back and disarms alarms, until the task is aborted.
    pub(crate) async fn maintain_alarm(self: Arc<Self>) {
        let mut ticks = ticks();
        let id = self.consensus.id();
        let alarm_after = if self.auto_disarm { ALARM_AFTER_CHECKS } else { 1 };
        let mut short_checks = 0;
        let mut failures = FailureLog::new("update of the NOSPACE alarm");
        loop {
            ticks.tick().await;
            if self.auto_disarm {
                self.consensus.set_short_of_space(self.is_disk_short());
            }
            short_checks = if self.needs_alarm() { short_checks + 1 } else { 0 };
            let is_active = self.current.load().alarms.read().is_active_for(AlarmType::Nospace, id);
            if is_active || short_checks < alarm_after {
                if self.auto_disarm {
                    self.disarm(&mut failures).await;
                }
                continue;
            }
            let raised = self.proposer.activate_alarm(AlarmType::Nospace, id).await;
            failures.record(&raised);
            if raised.is_ok() {
                tracing::warn!("disk short of space, NOSPACE alarm raised");
            }
        }
    }

    /// Disarms this member's alarm if it has space again, and as leader those of disconnected
    /// members.
    async fn disarm(&self, failures: &mut FailureLog) {
        let state = self.current.load();
        let alarms = state.alarms.read().list(AlarmType::Nospace);
        if alarms.is_empty() || !self.is_measured.load(Ordering::Acquire) {
            return;
        }
        self.measure_database(&state);
        drop(state);
        let total = self.total_bytes();
        if self.needs_alarm() || !is_below_quota(total, self.quota) {
            return;
        }
        let leads = *self.leading.borrow();
        for alarm in alarms {
            let id = alarm.member_id;
            let is_disconnected = || leads && self.consensus.connected_for(id).is_none();
            if id != self.consensus.id() && !is_disconnected() {
                continue;
            }
            let action = AlarmAction::Deactivate.into();
            let request = AlarmRequest { action, member_id: id, alarm: alarm.alarm };
            let disarmed = self.proposer.alarm(request).await;
            failures.record(&disarmed);
            if disarmed.is_ok() {
                tracing::info!(member = id, total, "NOSPACE alarm disarmed");
            }
        }
    }

    /// Rejects a request that may grow the database by `bytes`, if there is no space for it.
    /// Requests that don't grow it always pass.
    pub(crate) async fn check(&self, bytes: usize) -> Result<(), Error> {
        if bytes == 0 {
            return Ok(());
        }
        // A member that may step back leaves the decision to the alarm, unless its log is stuck.
        let is_rejected =
            if self.auto_disarm { self.reserve.is_waiting() } else { self.is_disk_short() };
        if is_rejected {
            return Err(Error::NoSpace);
        }
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let exceeds = |quota: &i64| self.total_bytes().saturating_add(bytes) >= *quota;
        let Some(quota) = self.quota.filter(exceeds) else { return Ok(()) };
        // A compaction may have made space since the last measurement.
        self.measure_database(&self.current.load());
        if !exceeds(&quota) {
            return Ok(());
        }
        // As in etcd, each member that rejects a request raises an alarm of its own.
        let own = self.consensus.id();
        if !self.current.load().alarms.read().is_active_for(AlarmType::Nospace, own) {
            tracing::warn!(quota, "database quota exceeded, raising the NOSPACE alarm");
            self.proposer.activate_alarm(AlarmType::Nospace, own).await?;
        }
        Err(Error::NoSpace)
    }
}

fn ticks() -> Interval {
    let mut ticks = tokio::time::interval(MEASURE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Whether a database is far enough below its quota for the alarm to be disarmed.
fn is_below_quota(total: i64, quota: Option<i64>) -> bool {
    quota.is_none_or(|quota| total <= quota / 100 * DISARM_BELOW_PERCENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_alarm_is_disarmed_below_ninety_percent_of_the_quota() {
        assert!(is_below_quota(i64::MAX, None));
        assert!(is_below_quota(900, Some(1000)) && !is_below_quota(901, Some(1000)));
    }
}
