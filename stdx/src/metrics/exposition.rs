//! The response to a scrape: collects samples into the library's metric families and passes them to its encoder.

use prometheus::core::Metric as _;
use prometheus::proto::{self, LabelPair, Metric, MetricFamily, MetricType};
use prometheus::{Histogram, Registry, TextEncoder};

/// Labels of a sample: names with values.
pub type Labels<'a> = [(&'a str, &'a str)];

/// Type of a metric family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// Metric families in the Prometheus text format. A family without samples is left out, as in Go.
#[derive(Default)]
pub struct Exposition {
    text: String,
    /// Encoded as soon as the next one begins, because its samples take much more memory than their text.
    current: MetricFamily,
}

impl Exposition {
    /// Begins a family, to which the following samples belong.
    pub fn family(&mut self, name: &str, kind: Kind, help: &str) {
        self.end_family();
        self.current.set_name(name.to_owned());
        self.current.set_help(help.to_owned());
        self.current.set_field_type(match kind {
            Kind::Counter => MetricType::COUNTER,
            Kind::Gauge => MetricType::GAUGE,
            Kind::Histogram => MetricType::HISTOGRAM,
        });
    }

    /// Adds a family of one counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.family(name, Kind::Counter, help);
        self.sample(&[], value as f64, None);
    }

    /// Adds a family of one gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: f64) {
        self.family(name, Kind::Gauge, help);
        self.sample(&[], value, None);
    }

    /// Adds a sample to a family of counters or gauges. `at` is its time in nanoseconds since 1970.
    pub fn sample(&mut self, labels: &[&Labels<'_>], value: f64, at: Option<i64>) {
        let mut metric = Metric::default();
        if self.current.get_field_type() == MetricType::COUNTER {
            let mut counter = proto::Counter::default();
            counter.set_value(value);
            metric.set_counter(counter);
        } else {
            let mut gauge = proto::Gauge::default();
            gauge.set_value(value);
            metric.set_gauge(gauge);
        }
        if let Some(at) = at {
            metric.set_timestamp_ms(at / 1_000_000);
        }
        self.push(labels, metric);
    }

    /// Adds a histogram to a family of histograms.
    pub fn histogram(&mut self, labels: &[&Labels<'_>], histogram: &Histogram) {
        self.push(labels, histogram.metric());
    }

    /// Adds a histogram that was counted elsewhere: each upper bound with the observations in its bucket alone, the
    /// observations above the last bound, and the sum of all.
    pub fn buckets(&mut self, buckets: impl Iterator<Item = (f64, u64)>, above: u64, sum: f64) {
        let mut total = 0;
        let buckets = buckets.map(|(bound, count)| {
            total += count;
            let mut bucket = proto::Bucket::default();
            bucket.set_upper_bound(bound);
            bucket.set_cumulative_count(total);
            bucket
        });
        let mut histogram = proto::Histogram::default();
        histogram.set_bucket(buckets.collect());
        histogram.set_sample_count(total + above);
        histogram.set_sample_sum(sum);
        let mut metric = Metric::default();
        metric.set_histogram(histogram);
        self.push(&[], metric);
    }

    /// Adds the selected families of a registry.
    ///
    /// Their whole bucket bounds are spelled `le="1.0"`, as in 0.1.0. The encoder writes `le="1"` and has no option,
    /// but to Prometheus 2 another spelling is another series.
    pub(super) fn registry(&mut self, registry: &Registry, is_selected: &dyn Fn(&str) -> bool) {
        self.end_family();
        for family in registry.gather().into_iter().filter(|family| is_selected(family.name())) {
            let mut text = encode(&family);
            let first = family.get_metric().first().into_iter();
            let bounds = first
                .flat_map(|one| one.get_histogram().get_bucket())
                .map(proto::Bucket::upper_bound);
            for bound in bounds.filter(|bound| bound.fract() == 0.0) {
                text = text.replace(&format!(",le=\"{bound}\""), &format!(",le=\"{bound:.1}\""));
            }
            self.text.push_str(&text);
        }
    }

    /// Returns the text of all families.
    pub fn finish(mut self) -> String {
        self.end_family();
        self.text
    }

    fn push(&mut self, labels: &[&Labels<'_>], mut metric: Metric) {
        let pairs = labels.iter().copied().flatten().map(|&(name, value)| {
            let mut pair = LabelPair::default();
            pair.set_name(name.to_owned());
            pair.set_value(value.to_owned());
            pair
        });
        metric.set_label(pairs.collect());
        self.current.mut_metric().push(metric);
    }

    fn end_family(&mut self) {
        let family = std::mem::take(&mut self.current);
        if !family.get_metric().is_empty() {
            self.text.push_str(&encode(&family));
        }
    }
}

fn encode(family: &MetricFamily) -> String {
    let text = TextEncoder::new().encode_to_string(std::slice::from_ref(family));
    text.expect("a family with a name and samples")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_without_samples_are_left_out_and_labels_are_escaped() {
        let mut text = Exposition::default();
        text.family("empty", Kind::Gauge, "Nothing");
        text.family("used_total", Kind::Counter, "Seconds");
        text.sample(&[&[("a", "x\"\\\n")], &[("b", "")]], 0.5, Some(1_234_000_000));
        text.sample(&[], 3e9, None);
        let expected = "# HELP used_total Seconds\n# TYPE used_total counter\n\
            used_total{a=\"x\\\"\\\\\\n\",b=\"\"} 0.5 1234\nused_total 3000000000\n";
        assert_eq!(text.finish(), expected);
    }

    #[test]
    fn buckets_are_cumulative() {
        let mut text = Exposition::default();
        text.family("h", Kind::Histogram, "Seconds");
        text.buckets([(0.5, 2), (1.0, 3)].into_iter(), 1, 7.5);
        let expected = "# HELP h Seconds\n# TYPE h histogram\nh_bucket{le=\"0.5\"} 2\nh_bucket{le=\"1\"} 5\n\
            h_bucket{le=\"+Inf\"} 6\nh_sum 7.5\nh_count 6\n";
        assert_eq!(text.finish(), expected);
    }
}
