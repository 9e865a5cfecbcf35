//! Metrics of priority and fairness, with upstream's names.

use std::sync::LazyLock;
use std::time::Duration;
use stdx::metrics::{HistogramVec, IntCounterVec, IntGaugeVec, counters, gauges, histograms};

use super::levels::{Level, Reason};
use super::schema::Schema;

/// Histogram buckets of waiting times in seconds.
const BUCKETS: [f64; 12] = [0.0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 15.0];

/// Metrics of the process, registered at first use, because tests run several servers in one process.
static SHARED: LazyLock<Metrics> = LazyLock::new(Metrics::register);

#[derive(Clone)]
pub(super) struct Metrics {
    dispatched: IntCounterVec,
    rejected: IntCounterVec,
    queued: IntGaugeVec,
    executing: IntGaugeVec,
    seats: IntGaugeVec,
    waits: HistogramVec,
    nominal: IntGaugeVec,
    lower: IntGaugeVec,
    upper: IntGaugeVec,
}

fn flow(schema: &Schema) -> [&str; 2] {
    [&schema.level, &schema.name]
}

fn number(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

impl Metrics {
    pub(super) fn shared() -> Self {
        SHARED.clone()
    }

    fn register() -> Self {
        let (level, flow) = (["priority_level"], ["priority_level", "flow_schema"]);
        Self {
            dispatched: counters(
                "apiserver_flowcontrol_dispatched_requests_total",
                "Number of requests executed by API Priority and Fairness subsystem.",
                &flow,
            ),
            rejected: counters(
                "apiserver_flowcontrol_rejected_requests_total",
                "Number of requests rejected by API Priority and Fairness subsystem.",
                &["priority_level", "flow_schema", "reason"],
            ),
            queued: gauges(
                "apiserver_flowcontrol_current_inqueue_requests",
                "Number of requests currently pending in queues.",
                &flow,
            ),
            executing: gauges(
                "apiserver_flowcontrol_current_executing_requests",
                "Number of requests that execute; watches count until they are open.",
                &flow,
            ),
            seats: gauges(
                "apiserver_flowcontrol_current_executing_seats",
                "Number of seats of the requests that execute.",
                &flow,
            ),
            waits: histograms(
                "apiserver_flowcontrol_request_wait_duration_seconds",
                "Length of time a request spent waiting in its queue.",
                &flow,
                &BUCKETS,
            ),
            nominal: gauges(
                "apiserver_flowcontrol_nominal_limit_seats",
                "Nominal number of execution seats configured for each priority level.",
                &level,
            ),
            lower: gauges(
                "apiserver_flowcontrol_lower_limit_seats",
                "Configured lower bound on number of execution seats available to each priority level.",
                &level,
            ),
            upper: gauges(
                "apiserver_flowcontrol_upper_limit_seats",
                "Configured upper bound on number of execution seats available to each priority level.",
                &level,
            ),
        }
    }

    pub(super) fn limits(&self, name: &str, level: &Level) {
        for (family, seats) in
            [(&self.nominal, level.nominal), (&self.lower, level.min), (&self.upper, level.max)]
        {
            family.with_label_values(&[name]).set(number(seats));
        }
    }

    pub(super) fn queued(&self, schema: &Schema, change: i64) {
        self.queued.with_label_values(&flow(schema)).add(change);
    }

    pub(super) fn started(&self, schema: &Schema, width: usize, waited: Duration) {
        let flow = flow(schema);
        self.dispatched.with_label_values(&flow).inc();
        self.executing.with_label_values(&flow).inc();
        self.seats.with_label_values(&flow).add(number(width));
        self.waits.with_label_values(&flow).observe(waited.as_secs_f64());
    }

    pub(super) fn finished(&self, schema: &Schema, width: usize) {
        let flow = flow(schema);
        self.executing.with_label_values(&flow).dec();
        self.seats.with_label_values(&flow).sub(number(width));
    }

    pub(super) fn rejected(&self, schema: &Schema, reason: Reason) {
        let reason = match reason {
            Reason::ConcurrencyLimit => "concurrency-limit",
            Reason::QueueFull => "queue-full",
            Reason::TimeOut => "time-out",
        };
        let [priority_level, flow_schema] = flow(schema);
        self.rejected.with_label_values(&[priority_level, flow_schema, reason]).inc();
    }
}
