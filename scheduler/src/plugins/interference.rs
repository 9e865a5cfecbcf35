//! Keeps sensitive Pods away from loaded nodes and noisy Pods, and noisy Pods away from sensitive ones. It only scores.

use crate::{
    framework::{Feeds, Handle, MAX_SCORE, Plugin, Scorer, Snapshot},
    node_info::NodeInfo,
    pod_info::PodInfo,
};
use api::placement::Annotation;
use api::placement::interference::{LOADS_PATH, Load, NOISY, NodeLoad, SENSITIVE_TO, Shared};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use std::{cell::Cell, collections::HashMap, time::Duration};
use stdx::FailureLog;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Age from which reports are ignored.
const MAX_AGE: Duration = Duration::from_secs(30);
/// Larger clusters are polled only for [`DEMAND_TIMEOUT`] after a sensitive Pod.
const MAX_ALWAYS_POLLED_NODES: usize = 100;
const DEMAND_TIMEOUT: Duration = Duration::from_secs(3600);
/// Below this usage, CPU pressure comes from Pods at their own limits (kubernetes/enhancements#5062), and memory is ample.
const HIGH_USAGE: f64 = 0.7;
/// Pressure that counts as the worst.
const FULL_PRESSURE: f64 = 0.5;

pub(crate) struct Interference;

#[derive(Default)]
struct Reports {
    nodes: HashMap<String, NodeLoad>,
    requested_at: Option<Instant>,
    last_demand: Cell<Option<Instant>>,
    failures: Option<FailureLog>,
}

pub(crate) fn feeds(feeds: &mut Feeds) {
    feeds.poll(POLL_INTERVAL, |handle| Box::pin(poll(handle)));
}

async fn poll(handle: Handle) {
    let mut is_needed = false;
    handle.update(|data| {
        is_needed = data
            .get_mut::<Reports>()
            .last_demand
            .get()
            .is_some_and(|at| at.elapsed() < DEMAND_TIMEOUT);
        false
    });
    if !is_needed && handle.informers.of::<Node>().len() > MAX_ALWAYS_POLLED_NODES {
        return;
    }
    let requested_at = Instant::now();
    let nodes = match handle.client.request(http::Method::GET, LOADS_PATH, None).await {
        Ok(mut body) => {
            serde_json::from_value(api::fields::remove(&mut body, "nodes").unwrap_or_default())
                .map_err(|error| error.to_string())
        }
        Err(error) => Err(stdx::chain(&error)),
    };
    handle.update(|data| {
        let reports = data.get_mut::<Reports>();
        let failures = reports
            .failures
            .get_or_insert_with(|| FailureLog::new("request for the load of nodes"));
        match nodes {
            Ok(nodes) => {
                failures.succeeded();
                (reports.nodes, reports.requested_at) = (nodes, Some(requested_at));
            }
            // Older API servers and upstream's have no reports, which matters only to sensitive Pods.
            Err(error) if is_needed => failures.failed(error),
            Err(_) => {}
        }
        false
    });
}

fn declared(annotation: &Annotation<Vec<Shared>>, pod: &PodInfo) -> Vec<Shared> {
    annotation.of(pod.pod.metadata.annotations.as_ref()).unwrap_or_default()
}

impl Plugin for Interference {
    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        view: &Snapshot<'a>,
        feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        Some(Box::new(Contention::new(pod, view.data.get(), view.now, feasible)?))
    }
}

/// Half of the score is for the measured load, and half for the declared neighbours.
struct Contention<'a> {
    sensitive_to: Vec<Shared>,
    noisy: Vec<Shared>,
    /// Fresh reports, and the time from which a Pod's start may not show in them.
    reports: Option<(&'a Reports, Timestamp)>,
    /// Load of a node without a report: the mean, so that it neither attracts nor repels.
    unknown_load: f64,
}

impl<'a> Contention<'a> {
    fn new(
        pod: &PodInfo,
        reports: Option<&'a Reports>,
        now: Timestamp,
        feasible: &[&NodeInfo],
    ) -> Option<Self> {
        let (sensitive_to, noisy) = (declared(&SENSITIVE_TO, pod), declared(&NOISY, pod));
        if sensitive_to.is_empty() && noisy.is_empty() {
            return None;
        }
        let reports = reports.filter(|_| !sensitive_to.is_empty()).and_then(|reports| {
            reports.last_demand.set(Some(Instant::now()));
            let age = reports.requested_at?.elapsed();
            (age < MAX_AGE).then(|| (reports, now - (age + POLL_INTERVAL)))
        });
        let scorer = Self { sensitive_to, noisy, reports, unknown_load: 0.0 };
        let known: Vec<f64> = feasible.iter().filter_map(|node| scorer.load(node)).collect();
        Some(Self { unknown_load: known.iter().sum::<f64>() / known.len().max(1) as f64, ..scorer })
    }

    /// Load of the worst resource that the Pod is sensitive to, from 0 to 1.
    fn load(&self, node: &NodeInfo) -> Option<f64> {
        let (reports, measured_from) = self.reports?;
        let mut report = *reports.nodes.get(&node.name)?;
        // Without this estimate, all Pods between two reports would go to the same node.
        for pod in node.pods.iter() {
            let started = pod.pod.status.as_ref().and_then(|status| status.start_time.as_ref());
            if started.is_none_or(|time| time.0 > measured_from) {
                report.cpu.usage += pod.scoring.0 as f64 / node.allocatable.milli_cpu.max(1) as f64;
                report.memory.usage += pod.scoring.1 as f64 / node.allocatable.memory.max(1) as f64;
            }
        }
        self.sensitive_to
            .iter()
            .map(|resource| severity(*resource, report.of(*resource)))
            .reduce(f64::max)
    }
}

fn severity(resource: Shared, load: Load) -> f64 {
    let pressure = load.pressure.unwrap_or(0.0) / FULL_PRESSURE;
    let (usage, pressure) = match resource {
        Shared::Cpu if load.usage < HIGH_USAGE => (load.usage, 0.0),
        Shared::Memory => ((load.usage - HIGH_USAGE) / (1.0 - HIGH_USAGE), pressure),
        Shared::Cpu | Shared::Io => (load.usage, pressure),
    };
    usage.clamp(0.0, 1.0).midpoint(pressure.clamp(0.0, 1.0))
}

impl Scorer for Contention<'_> {
    fn score(&self, node: &NodeInfo) -> i64 {
        let overlap = |own: &[Shared], theirs: Vec<Shared>| {
            theirs.iter().any(|resource| own.contains(resource))
        };
        let conflicts = node
            .pods
            .iter()
            .filter(|other| {
                overlap(&self.sensitive_to, declared(&NOISY, other))
                    || overlap(&self.noisy, declared(&SENSITIVE_TO, other))
            })
            .count() as f64;
        let penalty =
            self.load(node).unwrap_or(self.unknown_load).midpoint(conflicts / (conflicts + 1.0));
        ((1.0 - penalty) * MAX_SCORE as f64).round() as i64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{asking, holding, info, node};
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::json;
    use std::sync::Arc;

    fn annotated(key: &str, resources: &str) -> Arc<Pod> {
        let mut pod = asking("p", "1", json!({}));
        Arc::make_mut(&mut pod).metadata.annotations =
            Some([(key.into(), resources.into())].into());
        pod
    }

    /// Scores of the nodes a, b and c; the first has the neighbours.
    fn scores(pod: Arc<Pod>, reports: Option<&Reports>, mut neighbours: Vec<Arc<Pod>>) -> [i64; 3] {
        let nodes = ["a", "b", "c"]
            .map(|name| holding(node(name, json!({}), json!({})), std::mem::take(&mut neighbours)));
        let scorer =
            Contention::new(&info(pod), reports, Timestamp::now(), &nodes.each_ref()).unwrap();
        nodes.each_ref().map(|node| scorer.score(node))
    }

    #[tokio::test(start_paused = true)]
    async fn only_fresh_reports_of_the_named_resource_count() {
        let nodes = json!({"a": {"cpu": {"usage": 0.0, "pressure": 0.9}}, "b": {"cpu": {"usage": 1.0, "pressure": 0.9}}});
        let reports = Reports {
            nodes: serde_json::from_value(nodes).unwrap(),
            requested_at: Some(Instant::now()),
            ..Reports::default()
        };
        let of = |resource, neighbours| {
            scores(annotated(SENSITIVE_TO.key, resource), Some(&reports), neighbours)
        };
        assert_eq!(of("cpu", vec![]), [100, 50, 75]);
        assert_eq!(of("io", vec![]), [100; 3]);
        assert!(of("cpu", vec![asking("new", "1", json!({}))])[0] < 100);
        tokio::time::advance(MAX_AGE).await;
        assert_eq!(of("cpu", vec![]), [100; 3]);
    }

    #[test]
    fn sensitive_and_noisy_pods_avoid_each_other() {
        for (own, other) in [(SENSITIVE_TO.key, NOISY.key), (NOISY.key, SENSITIVE_TO.key)] {
            assert_eq!(
                scores(annotated(own, "io"), None, vec![annotated(other, "cpu,io")]),
                [75, 100, 100]
            );
            assert_eq!(scores(annotated(own, "io"), None, vec![annotated(other, "cpu")]), [100; 3]);
        }
    }
}
