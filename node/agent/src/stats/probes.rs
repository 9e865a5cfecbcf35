//! `/metrics/probes`: results and durations of probes.

use crate::pod::handle::ProbeType;
use crate::pod::spec::PodId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stdx::metrics::{DEFAULT_BUCKETS, Exposition, Histogram, Kind, unregistered_histogram};

/// Counters of all running probes.
#[derive(Clone, Default)]
pub(crate) struct ProbeMetrics(Arc<Mutex<BTreeMap<Key, Counters>>>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    namespace: String,
    pod: String,
    uid: String,
    container: String,
    probe: &'static str,
}

#[derive(Clone, Debug)]
struct Counters {
    /// Durations of successful attempts in seconds.
    successes: Histogram,
    failures: u64,
}

impl Default for Counters {
    fn default() -> Self {
        Self { successes: unregistered_histogram(DEFAULT_BUCKETS), failures: 0 }
    }
}

/// Counters of one probe, which end with it.
pub(crate) struct ProbeCounter {
    all: ProbeMetrics,
    key: Key,
}

pub(crate) fn type_name(probe: ProbeType) -> &'static str {
    match probe {
        ProbeType::Startup => "Startup",
        ProbeType::Liveness => "Liveness",
        ProbeType::Readiness => "Readiness",
    }
}

impl ProbeMetrics {
    pub(crate) fn counter(&self, pod: &PodId, container: &str, probe: ProbeType) -> ProbeCounter {
        let key = Key {
            namespace: pod.namespace.clone(),
            pod: pod.name.clone(),
            uid: pod.uid.clone(),
            container: container.to_owned(),
            probe: type_name(probe),
        };
        ProbeCounter { all: self.clone(), key }
    }

    /// `started_at` is the start of this process in seconds since 1970.
    pub(crate) fn encode(&self, started_at: f64) -> String {
        let all = self.0.lock().clone();
        let mut text = Exposition::default();
        let name = "process_start_time_seconds";
        text.family(name, Kind::Gauge, "[ALPHA] Start time of the process in seconds since 1970");
        text.sample(&[], started_at, None);
        let name = "prober_probe_duration_seconds";
        text.family(name, Kind::Histogram, "[ALPHA] Duration of successful probes in seconds");
        for (key, counters) in all.iter().filter(|(_, one)| one.successes.get_sample_count() > 0) {
            text.histogram(&[&key.labels()], &counters.successes);
        }
        let name = "prober_probe_total";
        text.family(name, Kind::Counter, "[BETA] Number of probes by result");
        for (key, counters) in &all {
            let successes = counters.successes.get_sample_count();
            let results = [("successful", successes), ("failed", counters.failures)];
            for (result, count) in results.into_iter().filter(|(_, count)| *count > 0) {
                let own = [("pod_uid", &*key.uid), ("result", result)];
                text.sample(&[&key.labels(), &own], count as f64, None);
            }
        }
        text.finish()
    }
}

impl Key {
    fn labels(&self) -> [(&str, &str); 4] {
        [
            ("container", &self.container),
            ("namespace", &self.namespace),
            ("pod", &self.pod),
            ("probe_type", self.probe),
        ]
    }
}

impl ProbeCounter {
    /// Counts an attempt.
    pub(crate) fn add(&self, succeeded: bool, duration: Duration) {
        let mut all = self.all.0.lock();
        let counters = all.entry(self.key.clone()).or_default();
        if succeeded {
            counters.successes.observe(duration.as_secs_f64());
        } else {
            counters.failures += 1;
        }
    }
}

impl Drop for ProbeCounter {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_are_counted_until_the_probe_ends() {
        let metrics = ProbeMetrics::default();
        let pod = PodId { namespace: "n".into(), name: "p".into(), uid: "u".into() };
        let counter = metrics.counter(&pod, "a", ProbeType::Liveness);
        counter.add(true, Duration::from_millis(20));
        counter.add(true, Duration::from_secs(20));
        counter.add(false, Duration::from_secs(1));
        let text = metrics.encode(5.0);
        let labels = "container=\"a\",namespace=\"n\",pod=\"p\",probe_type=\"Liveness\"";
        for line in [
            format!("prober_probe_total{{{labels},pod_uid=\"u\",result=\"successful\"}} 2"),
            format!("prober_probe_total{{{labels},pod_uid=\"u\",result=\"failed\"}} 1"),
            format!("prober_probe_duration_seconds_bucket{{{labels},le=\"0.01\"}} 0"),
            format!("prober_probe_duration_seconds_bucket{{{labels},le=\"10\"}} 1"),
            format!("prober_probe_duration_seconds_bucket{{{labels},le=\"+Inf\"}} 2"),
            format!("prober_probe_duration_seconds_sum{{{labels}}} 20.02"),
        ] {
            assert!(text.lines().any(|found| found == line), "no {line:?} in {text}");
        }
        drop(counter);
        assert!(!metrics.encode(5.0).contains("prober"));
    }
}
