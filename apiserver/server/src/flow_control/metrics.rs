//! Metrics of priority and fairness, with upstream's names.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use std::sync::LazyLock;
use std::time::Duration;

use super::levels::{Level, Reason};
use super::schema::Schema;

/// Histogram buckets of waiting times in seconds.
const BUCKETS: [f64; 12] = [0.0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 15.0];

/// Metrics of the process, registered at first use, because tests run several servers in one process.
static SHARED: LazyLock<Metrics> = LazyLock::new(Metrics::register);

#[derive(Debug, Clone, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Flow {
    priority_level: String,
    flow_schema: String,
}

#[derive(Debug, Clone, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Rejection {
    priority_level: String,
    flow_schema: String,
    reason: &'static str,
}

#[derive(Debug, Clone, Hash, PartialEq, Eq, EncodeLabelSet)]
struct PriorityLevel {
    priority_level: String,
}

#[derive(Clone)]
pub(super) struct Metrics {
    dispatched: Family<Flow, Counter>,
    rejected: Family<Rejection, Counter>,
    queued: Family<Flow, Gauge>,
    executing: Family<Flow, Gauge>,
    seats: Family<Flow, Gauge>,
    waits: Family<Flow, Histogram, fn() -> Histogram>,
    nominal: Family<PriorityLevel, Gauge>,
    lower: Family<PriorityLevel, Gauge>,
    upper: Family<PriorityLevel, Gauge>,
}

fn flow(schema: &Schema) -> Flow {
    Flow { priority_level: schema.level.to_string(), flow_schema: schema.name.clone() }
}

fn number(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

impl Metrics {
    pub(super) fn shared() -> Self {
        SHARED.clone()
    }

    fn register() -> Self {
        let histogram: fn() -> Histogram = || Histogram::new(BUCKETS);
        let metrics = Self {
            dispatched: Family::default(),
            rejected: Family::default(),
            queued: Family::default(),
            executing: Family::default(),
            seats: Family::default(),
            waits: Family::new_with_constructor(histogram),
            nominal: Family::default(),
            lower: Family::default(),
            upper: Family::default(),
        };
        let mut registry = stdx::metrics::registry();
        let registry = registry.sub_registry_with_prefix("apiserver_flowcontrol");
        let text = "Number of requests executed by API Priority and Fairness subsystem";
        registry.register("dispatched_requests", text, metrics.dispatched.clone());
        let text = "Number of requests rejected by API Priority and Fairness subsystem";
        registry.register("rejected_requests", text, metrics.rejected.clone());
        let text = "Number of requests currently pending in queues";
        registry.register("current_inqueue_requests", text, metrics.queued.clone());
        let text = "Number of requests that execute; watches count until they are open";
        registry.register("current_executing_requests", text, metrics.executing.clone());
        let text = "Number of seats of the requests that execute";
        registry.register("current_executing_seats", text, metrics.seats.clone());
        let text = "Length of time a request spent waiting in its queue";
        registry.register("request_wait_duration_seconds", text, metrics.waits.clone());
        let text = "Nominal number of execution seats configured for each priority level";
        registry.register("nominal_limit_seats", text, metrics.nominal.clone());
        let text =
            "Configured lower bound on number of execution seats available to each priority level";
        registry.register("lower_limit_seats", text, metrics.lower.clone());
        let text =
            "Configured upper bound on number of execution seats available to each priority level";
        registry.register("upper_limit_seats", text, metrics.upper.clone());
        metrics
    }

    pub(super) fn limits(&self, name: &str, level: &Level) {
        let label = PriorityLevel { priority_level: name.to_owned() };
        for (family, seats) in
            [(&self.nominal, level.nominal), (&self.lower, level.min), (&self.upper, level.max)]
        {
            family.get_or_create(&label).set(number(seats));
        }
    }

    pub(super) fn queued(&self, schema: &Schema, change: i64) {
        self.queued.get_or_create(&flow(schema)).inc_by(change);
    }

    pub(super) fn started(&self, schema: &Schema, width: usize, waited: Duration) {
        let flow = flow(schema);
        self.dispatched.get_or_create(&flow).inc();
        self.executing.get_or_create(&flow).inc();
        self.seats.get_or_create(&flow).inc_by(number(width));
        self.waits.get_or_create(&flow).observe(waited.as_secs_f64());
    }

    pub(super) fn finished(&self, schema: &Schema, width: usize) {
        let flow = flow(schema);
        self.executing.get_or_create(&flow).dec();
        self.seats.get_or_create(&flow).dec_by(number(width));
    }

    pub(super) fn rejected(&self, schema: &Schema, reason: Reason) {
        let reason = match reason {
            Reason::ConcurrencyLimit => "concurrency-limit",
            Reason::QueueFull => "queue-full",
            Reason::TimeOut => "time-out",
        };
        let Flow { priority_level, flow_schema } = flow(schema);
        self.rejected.get_or_create(&Rejection { priority_level, flow_schema, reason }).inc();
    }
}
