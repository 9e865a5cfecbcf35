//! Age of each master's last backup, from the metrics of its store member.

use backup::metrics::{INTERVAL, LAST_SUCCESS, LOCAL, S3};
use jiff::Timestamp;
use serde::Serialize;

use crate::terminal;

/// Time beyond two intervals after which a backup is overdue.
const GRACE_SECONDS: i64 = 60;

#[derive(Debug, Serialize)]
pub(super) struct BackupRow {
    /// 0 if the schedule is off.
    interval_seconds: i64,
    local: Last,
    /// `null` without settings of S3.
    s3: Option<Last>,
}

/// The last backup at a destination; `null` values without one.
#[derive(Debug, Serialize)]
struct Last {
    time: Option<String>,
    age_seconds: Option<i64>,
    overdue: bool,
    #[serde(skip)]
    text: String,
}

impl BackupRow {
    /// `None` for a master that doesn't respond, or of a version without backups.
    pub(super) fn of(metrics: &str) -> Option<Self> {
        let metric = |name: &str| {
            metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<i64>().ok())
        };
        let interval_seconds = metric(INTERVAL)?;
        let last = |destination: &str| {
            let of = |name: &str| metric(&format!("{name}{{destination=\"{destination}\"}}"));
            let time =
                Timestamp::from_second(of(LAST_SUCCESS)?).ok().filter(|time| time.as_second() > 0);
            let age_seconds =
                time.map(|time| Timestamp::now().duration_since(time).as_secs().max(0));
            let has_failed = of(backup::metrics::FAILURES) > Some(0);
            let overdue = interval_seconds > 0
                && age_seconds.map_or(has_failed, |age| age > 2 * interval_seconds + GRACE_SECONDS);
            let text =
                time.map_or("none yet".to_owned(), |time| format!("{} ago", terminal::age(time)));
            Some(Last { time: time.map(|time| time.to_string()), age_seconds, overdue, text })
        };
        Some(Self { interval_seconds, local: last(LOCAL)?, s3: last(S3) })
    }

    pub(super) fn print(&self, master: &str) {
        let s3 = self.s3.as_ref().map(|last| format!(", in S3: {}", last.text)).unwrap_or_default();
        let remark = if self.local.overdue || self.s3.as_ref().is_some_and(|last| last.overdue) {
            " (OVERDUE; for the cause, run there: trireme backup create)"
        } else if self.interval_seconds == 0 {
            " (the schedule is off)"
        } else {
            ""
        };
        terminal::line(format!("last backup of {master}: {}{s3}{remark}", self.local.text));
    }
}
