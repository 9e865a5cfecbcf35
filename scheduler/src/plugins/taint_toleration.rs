//! Rejects nodes with taints that the Pod doesn't tolerate, and prefers nodes with fewer
//! untolerated `PreferNoSchedule` taints.

use crate::{
    event::Event,
    framework::{Finding, Fix, Plugin, PreFilter, Scorer, Snapshot, Verdict, normalize_by_highest},
    node_info::NodeInfo,
    pod_info::PodInfo,
};
use client::toleration::{tolerates, untolerated};
use k8s_openapi::api::core::v1::Toleration;
use serde_json::json;

pub(crate) struct TaintToleration;

/// Counts untolerated `PreferNoSchedule` taints.
struct SoftTaints<'a> {
    /// Tolerations that may match such a taint.
    tolerations: Vec<&'a Toleration>,
}

impl Plugin for TaintToleration {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, _view: &Snapshot<'a>) -> PreFilter<'a> {
        PreFilter::Check(Box::new(|node: &NodeInfo| {
            match untolerated(&node.taints, &pod.tolerations) {
                Some(_) => Verdict::unresolvable("node(s) had untolerated taint(s)"),
                None => Verdict::Pass,
            }
        }))
    }

    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        _view: &Snapshot<'a>,
        _feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        let soft = |toleration: &&Toleration| {
            matches!(toleration.effect.as_deref(), None | Some("" | "PreferNoSchedule"))
        };
        let tolerations = pod.tolerations.iter().filter(soft).collect();
        Some(Box::new(SoftTaints { tolerations }))
    }

    fn is_registered_for(&self, event: &Event) -> bool {
        event.node().is_some() || matches!(event, Event::SelfChanged { .. })
    }

    fn explain_node(&self, pod: &PodInfo, _view: &Snapshot, node: &NodeInfo) -> Vec<Finding> {
        let (name, mut tolerations, mut found) = (&node.name, pod.tolerations.clone(), Vec::new());
        for (at, taint) in node.taints.iter().enumerate() {
            if untolerated(std::slice::from_ref(taint), &pod.tolerations).is_none() {
                continue;
            }
            let (key, effect, value) = (&taint.key, &taint.effect, taint.value.clone());
            let text = format!(
                "{key}{}:{effect}",
                value.as_ref().map(|value| format!("={value}")).unwrap_or_default()
            );
            let fix = match key.strip_prefix("node.kubernetes.io/") {
                Some("unschedulable") => {
                    let path = format!("/spec/taints/{at}");
                    let test = json!({"op": "test", "path": format!("{path}/key"), "value": key});
                    Fix::uncordon(name, vec![test, json!({"op": "remove", "path": path})])
                }
                // A Pod that tolerates such a taint gets the node, but doesn't run.
                Some(state) => Fix { cost: 250, ..Fix::advice(format!("repair {name} ({state})")) },
                None => {
                    let (key, effect) = (Some(key.clone()), Some(effect.clone()));
                    tolerations.push(Toleration { key, effect, value, ..Toleration::default() });
                    let path = "/spec/tolerations";
                    let patch = json!({"op": "add", "path": path, "value": tolerations});
                    Fix::pod(format!("tolerate {text}"), vec![patch])
                }
            };
            found.push(Finding::new(format!("doesn't tolerate the taint {text}")).with(fix));
        }
        found
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        match event {
            Event::SelfChanged { old } => old.tolerations != pod.tolerations,
            _ => event
                .node()
                .is_some_and(|node| untolerated(&node.taints, &pod.tolerations).is_none()),
        }
    }
}

impl Scorer for SoftTaints<'_> {
    fn score(&self, node: &NodeInfo) -> i64 {
        let unwanted = node.taints.iter().filter(|taint| {
            taint.effect == "PreferNoSchedule"
                && !self.tolerations.iter().any(|toleration| tolerates(toleration, taint))
        });
        i64::try_from(unwanted.count()).unwrap_or(i64::MAX)
    }

    fn normalize(&self, scores: &mut [i64]) {
        normalize_by_highest(scores, true);
    }
}
