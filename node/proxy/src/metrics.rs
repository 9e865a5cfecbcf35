//! Metrics of the proxy, with kube-proxy's names.

use std::sync::LazyLock;
use std::time::Duration;
use stdx::IpFamily;
use stdx::metrics::{self, HistogramVec, IntCounterVec, IntGaugeVec};

const LABELS: &[&str] = &["ip_family"];

static DURATION: LazyLock<HistogramVec> = LazyLock::new(|| {
    let bounds: Vec<f64> = (0..15).map(|power| 0.001 * f64::from(1 << power)).collect();
    let help = "Duration of an update of the rules.";
    metrics::histograms("kubeproxy_sync_proxy_rules_duration_seconds", help, LABELS, &bounds)
});
static LAST_UPDATE: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    let help = "Time of the last successful update of the rules.";
    metrics::gauges("kubeproxy_sync_proxy_rules_last_timestamp_seconds", help, LABELS)
});
static FAILURES: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "Failed updates of the rules.";
    metrics::counters("kubeproxy_sync_proxy_rules_nftables_sync_failures_total", help, LABELS)
});
static DELETED_FLOWS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "Stale flows deleted from connection tracking.";
    metrics::counters("kubeproxy_conntrack_reconciler_deleted_entries_total", help, LABELS)
});

pub(crate) fn record_update(family: IpFamily, duration: Duration, has_succeeded: bool) {
    let labels = [family.name()];
    DURATION.with_label_values(&labels).observe(duration.as_secs_f64());
    FAILURES.with_label_values(&labels).inc_by((!has_succeeded).into());
    if has_succeeded {
        LAST_UPDATE.with_label_values(&labels).set(jiff::Timestamp::now().as_second());
    }
}

pub(crate) fn record_deleted_flow(family: IpFamily) {
    DELETED_FLOWS.with_label_values(&[family.name()]).inc();
}

/// Metrics of the proxy and the process. The agent's are left out, because they need authorization.
pub(crate) fn encode() -> String {
    let is_public = |line: &&str| {
        let name = line.trim_start_matches("# HELP ").trim_start_matches("# TYPE ");
        name.starts_with("kubeproxy_") || name.starts_with("process_")
    };
    metrics::encode().split_inclusive('\n').filter(is_public).collect()
}
