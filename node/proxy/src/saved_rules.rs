//! The last rules, in a file, from which a proxy without a master can create its table.

use crate::plan::{Owner, Rules};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stdx::{FailureLog, Shutdown};
use tokio::sync::Notify;

/// Shortest pause after a write.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// Pause as a multiple of the time that a write took, which bounds the cost in a large cluster.
const PAUSE_FACTOR: u32 = 20;

pub(crate) struct SavedRules {
    path: Option<PathBuf>,
    rules: Mutex<BTreeMap<Owner, Arc<Rules>>>,
    changed: Notify,
}

impl SavedRules {
    /// Reads the file. A damaged one counts as empty: the API server has the truth.
    pub(crate) fn load(path: Option<PathBuf>) -> Self {
        let read = |path: &PathBuf| -> io::Result<Vec<(Owner, Arc<Rules>)>> {
            Ok(serde_json::from_slice(&std::fs::read(path)?)?)
        };
        let rules = path.as_ref().map_or(Ok(Vec::new()), read).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, ?path, "saved rules of services not read");
            }
            Vec::new()
        });
        Self { path, rules: Mutex::new(rules.into_iter().collect()), changed: Notify::new() }
    }

    pub(crate) fn all(&self) -> BTreeMap<Owner, Rules> {
        self.rules
            .lock()
            .iter()
            .map(|(owner, rules)| (owner.clone(), Rules::clone(rules)))
            .collect()
    }

    /// Replaces the rules of some owners; returns whether any were different.
    pub(crate) fn update(&self, new: &BTreeMap<Owner, Rules>) -> bool {
        let mut all = self.rules.lock();
        let mut is_changed = false;
        for (owner, rules) in new {
            let old = if *rules == Rules::default() {
                all.remove(owner)
            } else {
                all.insert(owner.clone(), Arc::new(rules.clone()))
            };
            is_changed |= *old.unwrap_or_default() != *rules;
        }
        if is_changed {
            self.changed.notify_one();
        }
        is_changed
    }

    /// Writes the file after changes, the last time at the shutdown.
    pub(crate) async fn write_until(&self, shutdown: &Shutdown) {
        let Some(path) = &self.path else { return };
        let mut failures = FailureLog::new(format!("write of {}", path.display()));
        loop {
            tokio::select! {
                biased;
                () = self.changed.notified() => {}
                () = shutdown.triggered() => return,
            }
            let (began, path) = (Instant::now(), path.clone());
            let rules = Vec::from_iter(self.rules.lock().clone());
            let write =
                move || stdx::file::replace_unsynced(&path, &serde_json::to_vec(&rules)?, 0o600);
            let written =
                tokio::task::spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into()));
            failures.record(&written);
            if written.is_err() && !shutdown.is_triggered() {
                self.changed.notify_one();
            }
            shutdown.guard(tokio::time::sleep(MIN_PAUSE.max(PAUSE_FACTOR * began.elapsed()))).await;
        }
    }
}
