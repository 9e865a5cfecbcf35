//! Log of a retry loop: a warning at the first failure, at intervals while it lasts, and a line on recovery.

use std::{fmt::Display, time::Duration};

use tokio::time::Instant;

/// Shortest time between two warnings of one loop, also if it fails and recovers in turns.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Failures of one repeated operation.
#[derive(Clone, Debug)]
pub struct FailureLog {
    operation: String,
    /// Failures since the last success.
    failures: u64,
    last_warning: Option<Instant>,
    /// A warning was logged since the last success.
    warned: bool,
}

impl FailureLog {
    /// `operation` is the subject of the messages: "node lease renewal" logs "node lease renewal failed".
    pub fn new(operation: impl Into<String>) -> Self {
        Self { operation: operation.into(), failures: 0, last_warning: None, warned: false }
    }

    /// Records a failed attempt.
    pub fn failed(&mut self, error: impl Display) {
        self.failures += 1;
        if self.last_warning.is_some_and(|last| last.elapsed() < WARNING_INTERVAL) {
            tracing::debug!(%error, failures = self.failures, "{} failed", self.operation);
            return;
        }
        self.last_warning = Some(Instant::now());
        self.warned = true;
        tracing::warn!(%error, failures = self.failures, "{} failed", self.operation);
    }

    /// Records a successful attempt.
    pub fn succeeded(&mut self) {
        let failures = std::mem::take(&mut self.failures);
        // At the level of the failure, so that a log that shows one shows the other.
        if std::mem::take(&mut self.warned) {
            tracing::warn!(failures, "{} recovered", self.operation);
        }
    }

    /// Records the result of an attempt, with the sources of its error.
    pub fn record<T, E: std::error::Error + 'static>(&mut self, result: &Result<T, E>) {
        match result {
            Ok(_) => self.succeeded(),
            Err(error) => self.failed(crate::chain(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lines at the default level for one attempt a second.
    async fn lines(successes: impl Iterator<Item = bool>) -> Vec<String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().without_time().with_target(false);
        let subscriber = subscriber.with_writer(file.reopen().unwrap()).finish();
        let _default = tracing::subscriber::set_default(subscriber);
        let mut log = FailureLog::new("renewal");
        for success in successes {
            log.record(&if success { Ok(()) } else { Err(std::io::Error::other("refused")) });
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        std::fs::read_to_string(file).unwrap().lines().map(|line| line.trim().into()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_lasting_failure_is_logged_at_first_at_intervals_and_on_recovery() {
        let expected = [
            "WARN renewal failed error=refused failures=1",
            "WARN renewal failed error=refused failures=61",
            "WARN renewal recovered failures=90",
        ];
        assert_eq!(lines((0..200).map(|second| !(10..100).contains(&second))).await, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn a_flapping_operation_logs_two_lines_per_interval() {
        assert_eq!(lines((0..120).map(|second| second % 2 == 1)).await.len(), 4);
    }
}
