//! Names of backups, their list, and the choice of those to delete.

use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::archive::Backup;
use crate::error::{Result, at};

const SUFFIX: &str = ".tar.zst";
const TIME_FORMAT: &str = "%Y%m%dT%H%M%S%.3fZ";
/// Backups that lack of space never deletes.
const MIN_KEPT: usize = 2;
const DAY_SECONDS: i64 = 86_400;

/// The backups of one master of one cluster, named `MASTER-CLUSTER-TIME.tar.zst`. A master deletes no others.
pub(crate) struct Series(pub String);

impl Series {
    pub(crate) fn new(master: &str, cluster: &str) -> Self {
        let master =
            master.replace(|letter: char| !letter.is_ascii_alphanumeric() && letter != '.', "-");
        Self(format!("{master}-{cluster}-"))
    }

    pub(crate) fn name(&self, time: Timestamp) -> String {
        format!("{}{}{SUFFIX}", self.0, time.strftime(TIME_FORMAT))
    }

    /// Time of a backup of this series; `None` for any other name.
    pub(crate) fn time(&self, name: &str) -> Option<Timestamp> {
        time_of(name).filter(|time| self.name(*time) == name)
    }

    /// Times and sizes of the backups in a directory, newest first.
    pub(crate) fn list(&self, dir: &Path) -> Result<Vec<(Timestamp, u64)>> {
        let entry = |path: &PathBuf| {
            Some((self.time(path.file_name()?.to_str()?)?, path.metadata().ok()?.len()))
        };
        Ok(paths(dir)?.iter().rev().filter_map(entry).collect())
    }
}

/// Time in the name of a backup.
pub(crate) fn time_of(name: &str) -> Option<Timestamp> {
    let (_, text) = name.strip_suffix(SUFFIX)?.rsplit_once('-')?;
    TimeZone::UTC.to_timestamp(DateTime::strptime(TIME_FORMAT, text).ok()?).ok()
}

/// Files of a directory that are named like backups, readable or not, in the order of their names.
pub fn paths(dir: &Path) -> Result<Vec<PathBuf>> {
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(at("reading", dir))?,
    };
    let all = entries.flatten().map(|entry| entry.path());
    let mut paths: Vec<_> = all.filter(|path| path.to_string_lossy().ends_with(SUFFIX)).collect();
    paths.sort();
    Ok(paths)
}

/// Backups in these directories, newest first; blocks. Unreadable ones are logged and left out.
pub fn list(dirs: &[PathBuf]) -> Result<Vec<Backup>> {
    let mut backups = Vec::new();
    for dir in dirs {
        for path in paths(dir)? {
            match Backup::read(&path) {
                Ok(backup) => backups.push(backup),
                Err(error) => tracing::warn!(error = stdx::chain(&error), "backup skipped"),
            }
        }
    }
    backups.sort_by_key(|backup| Reverse(backup.manifest.time));
    Ok(backups)
}

/// Backups to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Number of the newest ones; 0 counts as 1.
    pub newest: usize,
    /// Number of days (UTC) whose last backup is kept too. Days without a backup don't count, so neither a long
    /// outage nor a wrong clock expires them all.
    pub days: usize,
}

impl Retention {
    /// Selects the backups to delete once `latest` has been verified. Later ones, of a clock that went back, stay.
    pub(crate) fn expired(
        self,
        mut all: Vec<(Timestamp, u64)>,
        latest: Timestamp,
        max_bytes: u64,
    ) -> Vec<Timestamp> {
        all.retain(|(time, _)| *time <= latest);
        all.sort_by_key(|(time, _)| Reverse(*time));
        let (mut days, mut total, mut expired) = (BTreeSet::new(), 0u64, Vec::new());
        for (rank, (time, bytes)) in all.into_iter().enumerate() {
            let is_daily = days.len() < self.days && days.insert(time.as_second() / DAY_SECONDS);
            let fits = rank < MIN_KEPT || total.saturating_add(bytes) <= max_bytes;
            match fits && (is_daily || rank < self.newest.max(1)) {
                true => total = total.saturating_add(bytes),
                false => expired.push(time),
            }
        }
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hour(number: i64) -> Timestamp {
        Timestamp::from_second(number * 3600).unwrap()
    }

    #[test]
    fn the_newest_and_the_last_of_each_day_are_kept_as_far_as_they_fit() {
        let kept = |newest, days, latest, max_bytes| {
            let all = (0..80).map(|number| (hour(number), 10)).collect();
            let expired = Retention { newest, days }.expired(all, hour(latest), max_bytes);
            (0..80).filter(|number| !expired.contains(&hour(*number))).collect::<Vec<_>>()
        };
        assert_eq!(kept(3, 3, 79, 1000), [47, 71, 77, 78, 79]);
        assert_eq!(kept(3, 3, 79, 45), [71, 77, 78, 79]);
        assert_eq!(kept(3, 3, 79, 0), [78, 79]);
        assert_eq!(kept(0, 0, 79, 0), [79]);
        assert_eq!(kept(1, 0, 77, 1000), [77, 78, 79], "the clock went back");
    }

    #[test]
    fn a_series_has_no_backups_of_other_masters_or_clusters_and_no_renamed_ones() {
        let series = Series::new("m/1", "ab");
        let name = series.name(hour(1));
        assert_eq!(
            (name.as_str(), series.time(&name)),
            ("m-1-ab-19700101T010000.000Z.tar.zst", Some(hour(1)))
        );
        let other = |master, cluster| Series::new(master, cluster).name(hour(1));
        for name in [other("m-1-ab", "ab"), other("m-1", "cd"), format!("keep-{name}")] {
            assert_eq!(series.time(&name), None, "{name}");
        }
    }
}
