//! Rejects cordoned nodes (`spec.unschedulable`) unless the Pod tolerates their taint.

use crate::{
    event::Event,
    framework::{Finding, Fix, Plugin, PreFilter, Snapshot, Verdict},
    node_info::NodeInfo,
    pod_info::PodInfo,
};
use client::toleration::is_tolerated;
use k8s_openapi::api::core::v1::Taint;
use serde_json::json;

/// Taint of cordoned nodes.
const TAINT: &str = "node.kubernetes.io/unschedulable";

pub(crate) struct NodeUnschedulable;

fn tolerates_cordoned(pod: &PodInfo) -> bool {
    let taint = Taint { key: TAINT.into(), effect: "NoSchedule".into(), ..Taint::default() };
    is_tolerated(&taint, &pod.tolerations)
}

impl Plugin for NodeUnschedulable {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, _view: &Snapshot<'a>) -> PreFilter<'a> {
        if tolerates_cordoned(pod) {
            return PreFilter::Skip;
        }
        PreFilter::Check(Box::new(|node: &NodeInfo| {
            if node.cordoned {
                Verdict::unresolvable("node(s) were unschedulable")
            } else {
                Verdict::Pass
            }
        }))
    }

    fn is_registered_for(&self, event: &Event) -> bool {
        event.node().is_some() || matches!(event, Event::SelfChanged { .. })
    }

    fn explain_node(&self, _pod: &PodInfo, _view: &Snapshot, node: &NodeInfo) -> Vec<Finding> {
        let patch = vec![json!({"op": "remove", "path": "/spec/unschedulable"})];
        vec![
            Finding::new(format!("{} is cordoned", node.name))
                .with(Fix::uncordon(&node.name, patch)),
        ]
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        match event {
            Event::SelfChanged { .. } => tolerates_cordoned(pod),
            _ => event.node().is_some_and(|node| !node.cordoned),
        }
    }
}
