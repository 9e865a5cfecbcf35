//! Samples of nodes and containers, and the usage between two of them, by metrics-server's rules.

use parking_lot::RwLock;
use std::collections::{BTreeMap, HashMap};

/// Age from which a container's start counts as its first sample; a shorter window is too noisy.
const MIN_START_WINDOW_MS: i64 = 10_000;

/// The last scrapes, by node.
pub(crate) type Store = RwLock<HashMap<String, Scrape>>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Usage {
    pub(crate) at_ms: i64,
    pub(crate) window_ms: i64,
    pub(crate) nano_cores: u64,
    pub(crate) memory_bytes: u64,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Sample {
    at_ms: i64,
    started_ms: Option<i64>,
    cpu_seconds: Option<f64>,
    memory_bytes: Option<f64>,
    /// Usage since the sample before.
    pub(crate) usage: Option<Usage>,
}

impl Sample {
    fn usage_since(&self, before: Option<&Self>) -> Option<Usage> {
        let (since_ms, cpu_before) = match before.filter(|one| one.started_ms == self.started_ms) {
            // Nodes cache their samples.
            Some(before) if before.at_ms == self.at_ms => return before.usage,
            Some(before) => (before.at_ms, before.cpu_seconds?),
            None => {
                let is_old = |at: &i64| self.at_ms.saturating_sub(*at) >= MIN_START_WINDOW_MS;
                (self.started_ms.filter(is_old)?, 0.0)
            }
        };
        let (window_ms, cpu) =
            (self.at_ms.saturating_sub(since_ms), self.cpu_seconds? - cpu_before);
        (window_ms > 0 && cpu >= 0.0).then_some(Usage {
            at_ms: self.at_ms,
            window_ms,
            nano_cores: (cpu * 1e12 / window_ms as f64) as u64,
            memory_bytes: self.memory_bytes? as u64,
        })
    }
}

#[derive(Default)]
pub(crate) struct Scrape {
    pub(crate) node: Sample,
    /// Containers by namespace and Pod, then by name.
    pub(crate) pods: BTreeMap<(String, String), BTreeMap<String, Sample>>,
}

impl Scrape {
    /// Reads `/metrics/resource`. Its labels are DNS names, so they have no spaces or escapes.
    pub(crate) fn parse(text: &str) -> Self {
        let mut scrape = Self::default();
        for line in text.lines() {
            scrape.add(line);
        }
        scrape
    }

    fn add(&mut self, line: &str) -> Option<()> {
        let mut words = line.split(' ');
        let (series, value) = (words.next()?, words.next()?.parse::<f64>().ok()?);
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let label = |name: &str| {
            let mut pairs = labels.split([',', '}']).filter_map(|pair| pair.split_once('='));
            Some(pairs.find(|pair| pair.0 == name)?.1.trim_matches('"').to_owned())
        };
        let (subject, metric) = name.split_once('_')?;
        let sample = match subject {
            "node" => &mut self.node,
            "container" => {
                let (pod, container) = ((label("namespace")?, label("pod")?), label("container")?);
                self.pods.entry(pod).or_default().entry(container).or_default()
            }
            _ => return None,
        };
        match metric {
            "cpu_usage_seconds_total" => {
                sample.at_ms = words.next()?.parse().ok()?;
                sample.cpu_seconds = Some(value);
            }
            "memory_working_set_bytes" => sample.memory_bytes = Some(value),
            "start_time_seconds" => sample.started_ms = Some((value * 1e3) as i64),
            _ => {}
        }
        Some(())
    }

    /// Computes the usage since the node's scrape before.
    pub(crate) fn follow(&mut self, before: &Self) {
        self.node.usage = self.node.usage_since(Some(&before.node));
        for (pod, containers) in &mut self.pods {
            for (name, sample) in containers {
                sample.usage =
                    sample.usage_since(before.pods.get(pod).and_then(|all| all.get(name)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_usage_is_the_rate_within_one_run_of_a_container() {
        let scrape = |at: i64, cpu: f64, started: i64| {
            let labels = r#"{container="c",namespace="n",pod="p"}"#;
            Scrape::parse(&format!(
                "# HELP x\ncontainer_cpu_usage_seconds_total{labels} {cpu} {at}000\n\
                 container_memory_working_set_bytes{labels} 1.5e+03 {at}000\n\
                 container_start_time_seconds{labels} {started}\ncontainer_{{ 1\n"
            ))
        };
        let mut before = scrape(100, 50.0, 1);
        for (case, mut next, milli_cores) in [
            ("steady", scrape(110, 55.0, 1), Some(500)),
            ("cached", scrape(110, 55.0, 1), Some(500)),
            ("restarted", scrape(140, 5.0, 120), Some(250)),
            ("just restarted", scrape(150, 9.0, 149), None),
            ("counter fell", scrape(160, 1.0, 149), None),
        ] {
            next.follow(&before);
            let usage = next.pods[&("n".into(), "p".into())]["c"].usage;
            let found = usage.map(|usage| (usage.nano_cores / 1_000_000, usage.memory_bytes));
            assert_eq!(found, milli_cores.map(|cpu| (cpu, 1500)), "{case}");
            before = next;
        }
    }
}
