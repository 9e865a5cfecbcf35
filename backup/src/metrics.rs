//! Metrics of backups, on the endpoints of both the process and its store member.

use prometheus::Registry;
use std::sync::LazyLock;
use stdx::metrics::{IntCounterVec, IntGaugeVec, counters, gauges};

/// Name of the metric with the time of the last backup, by `destination`.
pub const LAST_SUCCESS: &str = "trireme_backup_last_success_timestamp_seconds";
/// Name of the metric that counts failures, by `destination`.
pub const FAILURES: &str = "trireme_backup_failures_total";
/// Name of the metric with the interval.
pub const INTERVAL: &str = "trireme_backup_interval_seconds";
/// Destination: the master's directory.
pub const LOCAL: &str = "local";
/// Destination: the bucket.
pub const S3: &str = "s3";

pub(crate) struct Metrics {
    pub last_success: IntGaugeVec,
    pub failures: IntCounterVec,
    pub interval: stdx::metrics::IntGauge,
    pub size: stdx::metrics::IntGauge,
    registry: Registry,
}

pub(crate) static METRICS: LazyLock<Metrics> = LazyLock::new(|| {
    let last_success = gauges(
        LAST_SUCCESS,
        "Time of the newest verified backup; 0 without one.",
        &["destination"],
    );
    let failures = counters(FAILURES, "Failed backups and uploads.", &["destination"]);
    let interval = gauges(INTERVAL, "Time between two backups; 0 if they are off.", &[]);
    let size = gauges("trireme_backup_size_bytes", "Size of the newest backup.", &[]);
    let registry = Registry::new();
    for gauge in [&last_success, &interval, &size] {
        registry.register(Box::new(gauge.clone())).expect("distinct names");
    }
    registry.register(Box::new(failures.clone())).expect("distinct names");
    let [interval, size] = [interval, size].map(|family| family.with_label_values::<&str>(&[]));
    Metrics { last_success, failures, interval, size, registry }
});

pub(crate) fn encode() -> String {
    prometheus::TextEncoder::new().encode_to_string(&METRICS.registry.gather()).unwrap_or_default()
}
