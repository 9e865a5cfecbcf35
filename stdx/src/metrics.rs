//! Metrics of all components, on the crate `prometheus`.
//!
//! A metric of the whole process is created in the [`registry`], once, by [`counter`], [`counters`], [`gauges`] or
//! [`histograms`]. These panic if a name is invalid or taken.
//!
//! A process may contain several store members or nodes. Each of them keeps its own values and adds them to an
//! [`Exposition`] when its endpoint is read.

mod exposition;
pub mod process;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{HistogramOpts, Opts, Registry};

pub use exposition::{Exposition, Kind, Labels};
pub use prometheus::{
    DEFAULT_BUCKETS, Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec,
};

/// Media type of the text of an [`Exposition`].
pub const MEDIA_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Registry of this process.
pub fn registry() -> &'static Registry {
    prometheus::default_registry()
}

/// The metrics of the registry and `process_*`, in the Prometheus text format.
pub fn encode() -> String {
    encode_where(&|_| true)
}

/// Like [`encode`], with the families that a port selects by name, for a process with several components.
pub fn encode_where(is_selected: &dyn Fn(&str) -> bool) -> String {
    let mut text = Exposition::default();
    text.registry(registry(), is_selected);
    process::collect(&mut text);
    text.finish()
}

/// Registers a counter without labels.
pub fn counter(name: &str, help: &str) -> IntCounter {
    register(IntCounter::new(name, help))
}

/// Registers a gauge without labels.
pub fn gauge(name: &str, help: &str) -> IntGauge {
    register(IntGauge::new(name, help))
}

/// Registers a histogram without labels.
pub fn histogram(name: &str, help: &str, bounds: &[f64]) -> Histogram {
    register(Histogram::with_opts(HistogramOpts::new(name, help).buckets(bounds.to_vec())))
}

/// Upper bounds of which each is `factor` times the one before.
pub fn exponential_bounds(first: f64, factor: f64, count: usize) -> Vec<f64> {
    std::iter::successors(Some(first), |bound| Some(bound * factor)).take(count).collect()
}

/// Registers a family of counters.
pub fn counters(name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    register(IntCounterVec::new(Opts::new(name, help), labels))
}

/// Registers a family of gauges.
pub fn gauges(name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
    register(IntGaugeVec::new(Opts::new(name, help), labels))
}

/// Registers a family of histograms with these ascending upper bounds.
pub fn histograms(name: &str, help: &str, labels: &[&str], bounds: &[f64]) -> HistogramVec {
    register(HistogramVec::new(HistogramOpts::new(name, help).buckets(bounds.to_vec()), labels))
}

/// Creates a histogram outside the registry. It gets its name and labels from [`Exposition::histogram`].
pub fn unregistered_histogram(bounds: &[f64]) -> Histogram {
    let options = HistogramOpts::new("unnamed", "unnamed").buckets(bounds.to_vec());
    Histogram::with_opts(options).expect("ascending bounds")
}

fn register<C: Collector + Clone + 'static>(metric: prometheus::Result<C>) -> C {
    let metric = metric.expect("valid names of a metric and its labels");
    registry()
        .register(Box::new(DeclaredOrder(metric.clone())))
        .expect("a metric is registered once");
    metric
}

/// Reports labels in the order of their declaration, on which scripts rely. The library sorts them by name.
struct DeclaredOrder<C>(C);

impl<C: Collector> Collector for DeclaredOrder<C> {
    fn desc(&self) -> Vec<&Desc> {
        self.0.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut families = self.0.collect();
        for (family, desc) in families.iter_mut().zip(self.desc()) {
            let position = |name: &str| desc.variable_labels.iter().position(|one| one == name);
            for metric in family.mut_metric() {
                metric.mut_label().sort_by_key(|label| position(label.name()));
            }
        }
        families
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registered_metrics_keep_label_order_and_decimal_bounds() {
        counters("requests_total", "Requests.", &["verb", "code"])
            .with_label_values(&["GET", "200"])
            .inc();
        histograms("wait", "Seconds.", &["role"], &[0.0, 0.5, 1.0, 16e3])
            .with_label_values(&["1"])
            .observe(1.0);
        let expected = r#"# HELP requests_total Requests.
# TYPE requests_total counter
requests_total{verb="GET",code="200"} 1
# HELP wait Seconds.
# TYPE wait histogram
wait_bucket{role="1",le="0.0"} 0
wait_bucket{role="1",le="0.5"} 0
wait_bucket{role="1",le="1.0"} 1
wait_bucket{role="1",le="16000.0"} 1
wait_bucket{role="1",le="+Inf"} 1
wait_sum{role="1"} 1
wait_count{role="1"} 1
"#;
        let text = encode();
        assert!(text.contains(expected), "{text}");
    }

    #[test]
    fn the_usage_of_the_process_is_reported() {
        let text = encode();
        for (name, least) in [
            ("process_cpu_seconds_total", 0.0),
            ("process_resident_memory_bytes", 1e6),
            ("process_virtual_memory_bytes", 1e6),
            ("process_start_time_seconds", 1e9),
            ("process_open_fds", 3.0),
            ("process_max_fds", 3.0),
        ] {
            let value = text.lines().find_map(|line| line.strip_prefix(name)).expect(name);
            assert!(value.trim().parse::<f64>().unwrap() >= least, "{name}{value}");
        }
    }
}
