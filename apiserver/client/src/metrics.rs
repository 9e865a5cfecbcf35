//! Metrics that all components have, with the names of upstream's `component-base/metrics/prometheus`.

use http::{Method, StatusCode};
use std::sync::LazyLock;
use std::time::Duration;
use stdx::metrics::{
    Exposition, Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Kind,
    counters, gauges, histograms,
};

const REQUEST_BOUNDS: [f64; 12] =
    [0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0];
const QUEUE_BOUNDS: [f64; 10] = [1e-8, 1e-7, 1e-6, 1e-5, 1e-4, 1e-3, 0.01, 0.1, 1.0, 10.0];

static REQUESTS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    counters("rest_client_requests_total", "Requests to API servers.", &["code", "host", "method"])
});
static REQUEST_DURATIONS: LazyLock<HistogramVec> = LazyLock::new(|| {
    let help = "Time until the head of an API server's response.";
    histograms("rest_client_request_duration_seconds", help, &["host", "verb"], &REQUEST_BOUNDS)
});
static LEADER: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    gauges(
        "leader_election_master_status",
        "1 while this process holds the Lease, else 0.",
        &["name"],
    )
});
static DEPTH: LazyLock<IntGaugeVec> =
    LazyLock::new(|| gauges("workqueue_depth", "Keys that wait.", &["name"]));
static ADDS: LazyLock<IntCounterVec> =
    LazyLock::new(|| counters("workqueue_adds_total", "Added keys.", &["name"]));
static RETRIES: LazyLock<IntCounterVec> = LazyLock::new(|| {
    counters("workqueue_retries_total", "Keys added again after a failure.", &["name"])
});
static WAITS: LazyLock<HistogramVec> = LazyLock::new(|| {
    histograms(
        "workqueue_queue_duration_seconds",
        "Time for which a key waits.",
        &["name"],
        &QUEUE_BOUNDS,
    )
});
static WORK: LazyLock<HistogramVec> = LazyLock::new(|| {
    histograms(
        "workqueue_work_duration_seconds",
        "Time for which a worker has a key.",
        &["name"],
        &QUEUE_BOUNDS,
    )
});

/// Counts an attempt of a request; one without a status has failed.
pub(crate) fn request(host: &str, method: &Method, status: Option<StatusCode>, took: Duration) {
    let code = status.as_ref().map_or("<error>", StatusCode::as_str);
    REQUESTS.with_label_values(&[code, host, method.as_str()]).inc();
    REQUEST_DURATIONS.with_label_values(&[host, method.as_str()]).observe(took.as_secs_f64());
}

pub(crate) fn set_leader(lease: &str, is_leader: bool) {
    LEADER.with_label_values(&[lease]).set(is_leader.into());
}

/// Series of one work queue.
pub(crate) struct QueueMetrics {
    pub(crate) depth: IntGauge,
    pub(crate) adds: IntCounter,
    pub(crate) retries: IntCounter,
    pub(crate) waits: Histogram,
    pub(crate) work: Histogram,
}

impl QueueMetrics {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            depth: DEPTH.with_label_values(&[name]),
            adds: ADDS.with_label_values(&[name]),
            retries: RETRIES.with_label_values(&[name]),
            waits: WAITS.with_label_values(&[name]),
            work: WORK.with_label_values(&[name]),
        }
    }
}

/// Text of `/metrics/slis`, from the name, the type (such as `readyz`) and the result of each health check.
pub fn health_checks(checks: &[(&str, &str, bool)]) -> String {
    let mut text = Exposition::default();
    text.family("kubernetes_healthcheck", Kind::Gauge, "1 if the health check passes, else 0.");
    for &(name, kind, passes) in checks {
        text.sample(&[&[("name", name), ("type", kind)]], f64::from(passes), None);
    }
    text.finish()
}
