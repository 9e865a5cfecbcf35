//! Metrics with the names, labels and buckets of upstream's `pkg/scheduler/metrics`.

use crate::pod_info::PodInfo;
use std::sync::LazyLock;
use stdx::metrics::{
    Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, counter, counters, gauges,
    histograms,
};
use tokio::time::Instant;

/// Values of the label `queue`.
pub(crate) const QUEUES: [&str; 4] = ["active", "backoff", "unschedulable", "gated"];

pub(crate) static METRICS: LazyLock<Metrics> = LazyLock::new(Metrics::register);

pub(crate) struct Metrics {
    attempts: IntCounterVec,
    attempt_duration: HistogramVec,
    pub(crate) algorithm_duration: Histogram,
    stage_duration: HistogramVec,
    pod_attempts: Histogram,
    pod_duration: HistogramVec,
    pub(crate) preemption_attempts: IntCounter,
    pub(crate) preemption_victims: Histogram,
    pub(crate) incoming: IntCounterVec,
    pending: [IntGauge; 4],
}

/// Histograms with `count` bounds that double.
fn doubling(name: &str, help: &str, labels: &[&str], (first, count): (f64, i32)) -> HistogramVec {
    let bounds: Vec<f64> = (0..count).map(|at| first * 2_f64.powi(at)).collect();
    histograms(name, help, labels, &bounds)
}

impl Metrics {
    fn register() -> Self {
        let single =
            |name, help, bounds| doubling(name, help, &[], bounds).with_label_values::<&str>(&[]);
        let pending = gauges("scheduler_pending_pods", "Pods in the queue.", &["queue"]);
        let by_result = ["result", "profile"];
        Self {
            attempts: counters(
                "scheduler_schedule_attempts_total",
                "Attempts to schedule a Pod.",
                &by_result,
            ),
            attempt_duration: doubling(
                "scheduler_scheduling_attempt_duration_seconds",
                "Duration of an attempt, with its binding.",
                &by_result,
                (0.001, 15),
            ),
            algorithm_duration: single(
                "scheduler_scheduling_algorithm_duration_seconds",
                "Duration of the search for a node.",
                (0.001, 15),
            ),
            stage_duration: doubling(
                "scheduler_framework_extension_point_duration_seconds",
                "Duration of the plugins of a stage.",
                &["extension_point", "status", "profile"],
                (0.0001, 12),
            ),
            pod_attempts: single(
                "scheduler_pod_scheduling_attempts",
                "Attempts that a bound Pod needed.",
                (1.0, 5),
            ),
            pod_duration: doubling(
                "scheduler_pod_scheduling_sli_duration_seconds",
                "Time from entering the active queue to the binding.",
                &["attempts"],
                (0.01, 20),
            ),
            preemption_attempts: counter(
                "scheduler_preemption_attempts_total",
                "Searches for victims.",
            ),
            preemption_victims: single(
                "scheduler_preemption_victims",
                "Victims of a preemption.",
                (1.0, 7),
            ),
            incoming: counters(
                "scheduler_queue_incoming_pods_total",
                "Pods that entered a queue.",
                &["queue", "event"],
            ),
            pending: QUEUES.map(|queue| pending.with_label_values(&[queue])),
        }
    }

    /// Records the end of an attempt: `scheduled`, `unschedulable` or `error`.
    pub(crate) fn attempt(&self, result: &str, pod: &PodInfo, begin: Instant) {
        let labels = [result, pod.scheduler_name()];
        self.attempts.with_label_values(&labels).inc();
        self.attempt_duration.with_label_values(&labels).observe(begin.elapsed().as_secs_f64());
    }

    pub(crate) fn stage(&self, stage: &str, status: &str, pod: &PodInfo, begin: Instant) {
        let labels = [stage, status, pod.scheduler_name()];
        self.stage_duration.with_label_values(&labels).observe(begin.elapsed().as_secs_f64());
    }

    pub(crate) fn pod_bound(&self, attempts: u32, arrival: Instant) {
        self.pod_attempts.observe(attempts.into());
        let label = if attempts < 15 { attempts.to_string() } else { "15+".into() };
        self.pod_duration.with_label_values(&[label]).observe(arrival.elapsed().as_secs_f64());
    }

    /// Sets the sizes of [`QUEUES`].
    pub(crate) fn set_pending(&self, sizes: [i64; 4]) {
        self.pending.iter().zip(sizes).for_each(|(gauge, size)| gauge.set(size));
    }
}

/// Value of the label `status`.
pub(crate) fn status<T, E>(result: &Result<T, E>) -> &'static str {
    if result.is_ok() { "Success" } else { "Error" }
}
