//! `/metrics/resource`: CPU, memory and swap of node, Pods and containers, as metrics-server reads
//! them.

use super::{PodView, Sample, seconds};
use runtime::Stats;
use stdx::metrics::{Exposition, Kind};

/// A metric of the node, of Pods and of containers.
struct Metric {
    names: [&'static str; 3],
    kind: Kind,
    help: &'static str,
    value: fn(&Stats) -> f64,
}

const METRICS: &[Metric] = &[
    Metric {
        names: [
            "node_cpu_usage_seconds_total",
            "pod_cpu_usage_seconds_total",
            "container_cpu_usage_seconds_total",
        ],
        kind: Kind::Counter,
        help: "[STABLE] CPU time consumed, in core-seconds",
        value: |stats| seconds(stats.cpu.total),
    },
    Metric {
        names: [
            "node_memory_working_set_bytes",
            "pod_memory_working_set_bytes",
            "container_memory_working_set_bytes",
        ],
        kind: Kind::Gauge,
        help: "[STABLE] Working set in bytes",
        value: |stats| stats.memory.working_set as f64,
    },
    Metric {
        names: ["node_swap_usage_bytes", "pod_swap_usage_bytes", "container_swap_usage_bytes"],
        kind: Kind::Gauge,
        help: "[ALPHA] Swap usage in bytes",
        value: |stats| stats.memory.swap as f64,
    },
];

/// Without a sample, only the error is reported.
pub(crate) fn encode(pods: &[PodView], sample: Option<&Sample>) -> String {
    let mut text = Exposition::default();
    if let Some(sample) = sample {
        encode_sample(&mut text, pods, sample);
    }
    let name = "resource_scrape_error";
    text.family(name, Kind::Gauge, "[STABLE] 1 if the usage could not be measured, else 0");
    text.sample(&[], f64::from(u8::from(sample.is_none())), None);
    text.finish()
}

fn encode_sample(text: &mut Exposition, pods: &[PodView], sample: &Sample) {
    let stats = &sample.stats;
    for Metric { names: [of_node, of_pod, of_container], kind, help, value } in METRICS {
        text.family(of_node, *kind, help);
        text.sample(&[], value(&stats.machine), Some(stats.machine.at));
        text.family(of_pod, *kind, help);
        for pod in pods {
            let Some(sandbox) = pod.sandbox(stats) else { continue };
            let labels = [("namespace", &*pod.id.namespace), ("pod", &*pod.id.name)];
            text.sample(&[&labels], value(&sandbox.total), Some(sandbox.total.at));
        }
        text.family(of_container, *kind, help);
        for pod in pods {
            let labels = [("namespace", &*pod.id.namespace), ("pod", &*pod.id.name)];
            for (container, usage) in pod.containers(stats) {
                let name = [("container", &*container.config.name)];
                text.sample(&[&name, &labels], value(usage), Some(usage.at));
            }
        }
    }
    let name = "container_start_time_seconds";
    text.family(name, Kind::Gauge, "[STABLE] Start time in seconds since 1970");
    for pod in pods {
        let labels = [("namespace", &*pod.id.namespace), ("pod", &*pod.id.name)];
        for (container, _) in pod.containers(stats) {
            let started_at = container.started_at as f64 / 1e9;
            text.sample(&[&[("container", &container.config.name)], &labels], started_at, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_have_the_time_of_their_measurement() {
        let (_, pods, sample) = crate::stats::tests::fixture();
        let text = encode(&pods, Some(&sample));
        for line in [
            "node_cpu_usage_seconds_total 1000 1010000",
            "pod_memory_working_set_bytes{namespace=\"n\",pod=\"p\"} 3000 1010000",
            "container_cpu_usage_seconds_total{container=\"a\",namespace=\"n\",pod=\"p\"} 10 1010000",
            "container_start_time_seconds{container=\"a\",namespace=\"n\",pod=\"p\"} 0.000000001",
            "resource_scrape_error 0",
        ] {
            assert!(text.lines().any(|found| found == line), "no {line:?} in {text}");
        }
        assert!(encode(&pods, None).ends_with("\nresource_scrape_error 1\n"));
    }
}
