//! Automatic compaction (`--auto-compaction-mode`, `--auto-compaction-retention`): removes history
//! older than a period, or all but a number of revisions. Every member keeps the schedule; only the
//! leader compacts.
//!
//! ```text
//! periodic, 5 m:   the revision is sampled every 30 s; the sample of 5 m ago is compacted
//! revision, 1000:  every 5 m, all but the newest 1000 revisions are compacted
//! ```

use std::{collections::VecDeque, sync::Arc, time::Duration};

use proto::etcdserverpb::{CompactionRequest, InternalRaftRequest};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval},
};

use crate::{Error, proposals::Proposer, state::CurrentState};

/// Interval between checks in revision mode.
const REVISION_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// Longest time between two compactions in periodic mode.
const MAX_INTERVAL: Duration = Duration::from_secs(3600);
/// Revision samples between two compactions in periodic mode.
const SAMPLES_PER_INTERVAL: u32 = 10;

/// Which history is compacted automatically.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AutoCompaction {
    #[default]
    Off,
    /// History older than this.
    Periodic(Duration),
    /// All but this many of the newest revisions.
    Revisions(i64),
}

/// Decides when to compact which revision. The caller passes the time.
struct Schedule {
    mode: AutoCompaction,
    /// Revision samples, oldest first.
    samples: VecDeque<i64>,
    /// Time of the last successful compaction, or of the start.
    last: Instant,
    /// Least time between `last` and the next compaction.
    min_interval: Duration,
    /// Revision of the last successful compaction.
    compacted: Option<i64>,
}

impl Schedule {
    fn new(mode: AutoCompaction, now: Instant) -> Self {
        let min_interval = match mode {
            AutoCompaction::Periodic(period) => period,
            AutoCompaction::Off | AutoCompaction::Revisions(_) => Duration::ZERO,
        };
        Self { mode, samples: VecDeque::new(), last: now, min_interval, compacted: None }
    }

    fn check_interval(&self) -> Duration {
        match self.mode {
            AutoCompaction::Periodic(period) => period.min(MAX_INTERVAL) / SAMPLES_PER_INTERVAL,
            AutoCompaction::Off | AutoCompaction::Revisions(_) => REVISION_CHECK_INTERVAL,
        }
    }

    /// Samples the current revision; returns the revision to compact now, if there is one.
    fn due(&mut self, now: Instant, revision: i64) -> Option<i64> {
        let due = match self.mode {
            AutoCompaction::Off => return None,
            AutoCompaction::Revisions(kept) => revision - kept,
            AutoCompaction::Periodic(period) => {
                let interval = self.check_interval().as_nanos().max(1);
                let kept = period.as_nanos().div_ceil(interval) + 1;
                self.samples.push_back(revision);
                while self.samples.len() as u128 > kept {
                    self.samples.pop_front();
                }
                if now.duration_since(self.last) < self.min_interval {
                    return None;
                }
                *self.samples.front()?
            }
        };
        (due > 0 && Some(due) != self.compacted).then_some(due)
    }

    fn succeeded(&mut self, now: Instant, revision: i64) {
        (self.compacted, self.last) = (Some(revision), now);
        self.min_interval = self.min_interval.min(MAX_INTERVAL);
    }
}

fn compaction(revision: i64) -> InternalRaftRequest {
    let compaction = Some(CompactionRequest { revision, physical: false });
    InternalRaftRequest { compaction, ..InternalRaftRequest::default() }
}

/// Compacts by the schedule while this member leads, until the task is aborted.
pub(crate) async fn run(
    mode: AutoCompaction,
    current: Arc<CurrentState>,
    proposer: Arc<Proposer>,
    leading: watch::Receiver<bool>,
) {
    let mut schedule = Schedule::new(mode, Instant::now());
    let mut checks = interval(schedule.check_interval().max(Duration::from_millis(1)));
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut failures = stdx::FailureLog::new("auto-compaction");
    loop {
        checks.tick().await;
        let due = schedule.due(Instant::now(), current.load().revision());
        let Some(revision) = due.filter(|_| *leading.borrow()) else { continue };
        match proposer.propose(compaction(revision)).await {
            Ok(_) | Err(Error::Compacted) => {
                failures.succeeded();
                tracing::info!(revision, "auto-compaction done");
                schedule.succeeded(Instant::now(), revision);
            }
            Err(error) => failures.failed(error),
        }
    }
}

#[cfg(test)]
mod month_tests;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periodic_mode_compacts_the_revision_of_one_period_ago() {
        let start = Instant::now();
        let period = Duration::from_secs(600);
        let mut schedule = Schedule::new(AutoCompaction::Periodic(period), start);
        let after = |minutes: u32| start + minutes * Duration::from_secs(60);
        assert_eq!(schedule.check_interval(), Duration::from_secs(60));
        for minute in 0..10 {
            assert_eq!(schedule.due(after(minute), 100 + i64::from(minute)), None);
        }
        assert_eq!(schedule.due(after(10), 110), Some(100));
        schedule.succeeded(after(10), 100);
        assert_eq!(schedule.due(after(11), 111), None);
        for minute in 12..20 {
            assert_eq!(schedule.due(after(minute), 100 + i64::from(minute)), None);
        }
        assert_eq!(schedule.due(after(20), 120), Some(110));
    }

    #[test]
    fn revision_mode_keeps_the_newest_revisions() {
        let now = Instant::now();
        let mut schedule = Schedule::new(AutoCompaction::Revisions(100), now);
        assert_eq!(schedule.due(now, 50), None);
        assert_eq!(schedule.due(now, 150), Some(50));
        schedule.succeeded(now, 50);
        assert_eq!(schedule.due(now, 150), None);
        assert_eq!(schedule.due(now, 151), Some(51));
    }
}
