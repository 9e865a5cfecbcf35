//! Durations and failures of the agent's work, with the names and buckets of upstream's `pkg/kubelet/metrics`.

use crate::threshold::Signal;
use std::sync::LazyLock;
use stdx::metrics::{
    DEFAULT_BUCKETS, Histogram, HistogramVec, IntCounterVec, counters, exponential_bounds,
    histogram, histograms,
};
use tokio::time::Instant;

const OPERATION: &[&str] = &["operation_type"];
const POD_START_BOUNDS: [f64; 25] = [
    0.5, 1.0, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0, 20.0, 30.0, 45.0, 60.0, 120.0, 180.0, 240.0,
    300.0, 360.0, 480.0, 600.0, 900.0, 1200.0, 1800.0, 2700.0, 3600.0,
];

pub(crate) static POD_START: LazyLock<Histogram> = LazyLock::new(|| {
    histogram(
        "kubelet_pod_start_duration_seconds",
        "Time from the first sight of a Pod until it runs.",
        &POD_START_BOUNDS,
    )
});
pub(crate) static POD_SYNC: LazyLock<HistogramVec> = LazyLock::new(|| {
    histograms(
        "kubelet_pod_worker_duration_seconds",
        "Duration of a sync of one Pod.",
        OPERATION,
        DEFAULT_BUCKETS,
    )
});
/// The agent follows events and never lists all Pods. A slow runtime, for which alerts read this, shows per Pod.
pub(crate) static REFRESH: LazyLock<Histogram> = LazyLock::new(|| {
    let help = "Time that the runtime takes to report the containers of one Pod.";
    histogram("kubelet_pleg_relist_duration_seconds", help, DEFAULT_BUCKETS)
});
pub(crate) static EVICTIONS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "[ALPHA] Number of Pods evicted under node pressure, by signal";
    counters("kubelet_evictions", help, &["eviction_signal"])
});
static OPERATIONS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    counters("kubelet_runtime_operations_total", "Calls of the runtime.", OPERATION)
});
static ERRORS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    counters("kubelet_runtime_operations_errors_total", "Failed calls of the runtime.", OPERATION)
});
static DURATIONS: LazyLock<HistogramVec> = LazyLock::new(|| {
    let (help, bounds) = ("Duration of a call of the runtime.", exponential_bounds(0.005, 2.5, 14));
    histograms("kubelet_runtime_operations_duration_seconds", help, OPERATION, &bounds)
});

/// Metrics of the process, without those of the service proxy, which has its own port.
pub(crate) fn encode() -> String {
    // `rate` would miss the first eviction of a series that begins at 1.
    for signal in Signal::ALL {
        EVICTIONS.with_label_values(&[signal.name()]);
    }
    stdx::metrics::encode_where(&|name| !name.starts_with("kubeproxy_"))
}

/// Counts and times a call of the runtime.
pub(crate) async fn measured<T>(
    operation: &str,
    call: impl Future<Output = runtime::Result<T>>,
) -> runtime::Result<T> {
    let start = Instant::now();
    let result = call.await;
    DURATIONS.with_label_values(&[operation]).observe(start.elapsed().as_secs_f64());
    OPERATIONS.with_label_values(&[operation]).inc();
    ERRORS.with_label_values(&[operation]).inc_by(result.is_err().into());
    result
}
