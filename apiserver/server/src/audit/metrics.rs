//! Metrics of audit events, with upstream's names.

use std::sync::LazyLock;
use stdx::metrics::{IntCounter, IntCounterVec, counter, counters};

use super::policy::Level;

/// Metrics of the process, registered at first use.
pub(super) static SHARED: LazyLock<Metrics> = LazyLock::new(Metrics::register);

pub(super) struct Metrics {
    pub events: IntCounter,
    errors: IntCounterVec,
    levels: IntCounterVec,
    pub rejected_requests: IntCounter,
}

impl Metrics {
    fn register() -> Self {
        Self {
            events: counter(
                "apiserver_audit_event_total",
                "Counter of audit events generated and sent to the audit backend.",
            ),
            errors: counters(
                "apiserver_audit_error_total",
                "Counter of audit events that failed to be audited properly. Plugin identifies the \
                 plugin affected by the error.",
                &["plugin"],
            ),
            levels: counters(
                "apiserver_audit_level_total",
                "Counter of policy levels for audit events (1 per request).",
                &["level"],
            ),
            rejected_requests: counter(
                "apiserver_audit_requests_rejected_total",
                "Counter of apiserver requests rejected due to an error in audit logging backend.",
            ),
        }
    }

    /// Counts a request by the level that its policy selects.
    pub(super) fn level(&self, level: Level) {
        self.levels.with_label_values(&[level.name()]).inc();
    }

    /// Logs and counts events that a plugin has lost.
    pub(super) fn lost(&self, plugin: &'static str, events: usize, error: &str) {
        self.errors.with_label_values(&[plugin]).inc_by(events as u64);
        tracing::error!(plugin, events, error, "audit events lost");
    }

    /// Number of events that a plugin has lost.
    #[cfg(test)]
    pub(super) fn lost_by(&self, plugin: &'static str) -> u64 {
        self.errors.with_label_values(&[plugin]).get()
    }
}
