//! The cluster settings of backups.

use anyhow::{Context, Result, ensure};
use std::time::Duration;

pub(crate) const INTERVAL: &str = "backup-interval";
pub(crate) const RETENTION: &str = "backup-retention";
pub(crate) const RETENTION_DAYS: &str = "backup-retention-days";
const MAX_COUNT: usize = 10_000;

pub(crate) fn interval(text: &str) -> Result<Duration> {
    let interval = stdx::go_duration::parse(text).map_err(anyhow::Error::msg)?;
    ensure!(interval.is_zero() || interval.as_secs() > 0, "must be 0, or at least 1s");
    Ok(interval)
}

pub(crate) fn count(text: &str, least: usize) -> Result<usize> {
    let count = text.parse().ok().filter(|count| (least..=MAX_COUNT).contains(count));
    count.with_context(|| format!("must be a number from {least} to {MAX_COUNT}, not {text:?}"))
}
