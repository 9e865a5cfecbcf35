//! Node selectors and node affinity: required terms filter nodes, preferred terms score them.

use crate::{
    event::Event,
    framework::{
        Args, Finding, Fix, Plugin, PreFilter, Scorer, Snapshot, Verdict, normalize_by_highest,
    },
    node_info::NodeInfo,
    pod_info::PodInfo,
};
use api::status::FieldError;
use client::selector::NodeTerm;
use k8s_openapi::api::core::v1::{self as core, Node, NodeSelectorTerm};
use serde::Deserialize;
use std::sync::Arc;

const REASON: &str = "node(s) didn't match Pod's node affinity/selector";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Settings {
    added_affinity: core::NodeAffinity,
}

/// The terms that a profile adds to all its Pods.
struct NodeAffinity {
    required: Option<Arc<[NodeTerm]>>,
    preferred: Vec<(i64, NodeTerm)>,
}

pub(crate) fn build(args: &mut Args) -> Box<dyn Plugin> {
    let added = args.parse::<Settings>().added_affinity;
    let field = |kind: &str| format!("addedAffinity.{kind}DuringSchedulingIgnoredDuringExecution");
    let required = added.required_during_scheduling_ignored_during_execution.as_ref();
    for (at, term) in required.iter().flat_map(|all| &all.node_selector_terms).enumerate() {
        validate(term, &format!("{}.nodeSelectorTerms[{at}]", field("required")), args);
    }
    for (at, term) in
        added.preferred_during_scheduling_ignored_during_execution.iter().flatten().enumerate()
    {
        validate(&term.preference, &format!("{}[{at}]", field("preferred")), args);
    }
    let required =
        required.map(|all| all.node_selector_terms.iter().map(NodeTerm::compile).collect());
    Box::new(NodeAffinity { required, preferred: preferred(&added).collect() })
}

fn validate(term: &NodeSelectorTerm, field: &str, args: &mut Args) {
    let operators = ["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"];
    for (list, all, operators) in [
        ("matchExpressions", &term.match_expressions, &operators[..]),
        ("matchFields", &term.match_fields, &operators[..2]),
    ] {
        for (at, one) in all.iter().flatten().enumerate() {
            let field = |name: &str| format!("{field}.{list}[{at}].{name}");
            let values = one.values.as_deref().unwrap_or_default();
            args.check_name(&field("key"), &one.key);
            let (is_valid, detail) = match one.operator.as_str() {
                other if !operators.contains(&other) => {
                    args.reject(FieldError::not_supported(&field("operator"), other, operators));
                    continue;
                }
                "In" | "NotIn" => (!values.is_empty(), "must not be empty"),
                "Gt" | "Lt" => {
                    (matches!(values, [one] if one.parse::<i64>().is_ok()), "must be one integer")
                }
                _ => (values.is_empty(), "must be empty"),
            };
            if !is_valid {
                args.invalid(&field("values"), values, &format!("{detail} for {}", one.operator));
            }
        }
    }
}

fn preferred(affinity: &core::NodeAffinity) -> impl Iterator<Item = (i64, NodeTerm)> {
    let terms = affinity.preferred_during_scheduling_ignored_during_execution.iter().flatten();
    terms.map(|term| (i64::from(term.weight), NodeTerm::compile(&term.preference)))
}

fn matches_any(terms: Option<&[NodeTerm]>, node: &Node) -> bool {
    terms.is_none_or(|terms| terms.iter().any(|term| term.matches(node)))
}

/// Whether a node satisfies the node selector and the required node affinity of a Pod.
pub(crate) fn matches_required(pod: &PodInfo, node: &Node) -> bool {
    pod.node_selector.matches(node.metadata.labels.as_ref())
        && matches_any(pod.node_terms.as_deref(), node)
}

/// Names of the only nodes that can match, if every term names nodes, as those of DaemonSet Pods
/// do.
fn named_nodes(pod: &PodInfo) -> Option<Vec<String>> {
    let mut all = Vec::new();
    for term in pod.node_terms.as_ref()? {
        all.extend(term.node_names()?.into_iter().map(str::to_owned));
    }
    Some(all)
}

/// Sums up the weights of the matching preferred terms.
struct Preferred {
    terms: Vec<(i64, NodeTerm)>,
}

impl Plugin for NodeAffinity {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, _view: &Snapshot<'a>) -> PreFilter<'a> {
        if pod.node_selector.is_everything() && pod.node_terms.is_none() && self.required.is_none()
        {
            return PreFilter::Skip;
        }
        let added = self.required.clone();
        let check = Box::new(move |node: &NodeInfo| {
            if !matches_any(added.as_deref(), node.object()) {
                Verdict::unresolvable("node(s) didn't match scheduler-enforced node affinity")
            } else if matches_required(pod, node.object()) {
                Verdict::Pass
            } else {
                Verdict::unresolvable(REASON)
            }
        });
        match named_nodes(pod) {
            Some(names)
                if names.is_empty()
                    && pod.node_terms.as_ref().is_some_and(|terms| !terms.is_empty()) =>
            {
                PreFilter::Reject(Verdict::unresolvable("pod affinity terms conflict"))
            }
            Some(names) if !names.is_empty() => PreFilter::CheckOnly(names, check),
            _ => PreFilter::Check(check),
        }
    }

    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        _view: &Snapshot<'a>,
        _feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        let own =
            pod.pod.spec.as_ref().and_then(|spec| spec.affinity.as_ref()?.node_affinity.as_ref());
        let terms: Vec<_> =
            own.into_iter().flat_map(preferred).chain(self.preferred.clone()).collect();
        (!terms.is_empty()).then(|| Box::new(Preferred { terms }) as Box<dyn Scorer>)
    }

    fn is_registered_for(&self, event: &Event) -> bool {
        event.node().is_some() || matches!(event, Event::SelfChanged { .. })
    }

    fn explain_node(&self, pod: &PodInfo, _view: &Snapshot, node: &NodeInfo) -> Vec<Finding> {
        let has = |key: &str| {
            node.label(key).map_or_else(|| format!("no {key}"), |value| format!("{key}={value}"))
        };
        let (name, spec, mut found) = (&node.name, pod.pod.spec.as_ref(), Vec::new());
        for (key, value) in spec.and_then(|spec| spec.node_selector.as_ref()).into_iter().flatten()
        {
            if node.label(key) != Some(value.as_str()) {
                let path = format!("/spec/nodeSelector/{}", key.replace('/', "~1"));
                let fix = Fix::remove(format!("remove {key} from the nodeSelector"), &path);
                found.push(
                    Finding::new(format!("needs the label {key}={value}, {name} has {}", has(key)))
                        .with(fix),
                );
            }
        }
        let affinity = spec.and_then(|spec| spec.affinity.as_ref()?.node_affinity.as_ref());
        let required = affinity
            .and_then(|all| all.required_during_scheduling_ignored_during_execution.as_ref());
        if let Some(names) = named_nodes(pod).filter(|names| !names.contains(name)) {
            found.push(Finding::new(format!("is meant for {}", names.join(", "))));
        } else if let Some(required) =
            required.filter(|_| !matches_any(pod.node_terms.as_deref(), node.object()))
        {
            let terms = Vec::from_iter(required.node_selector_terms.iter().map(|term| {
                let all = term.match_expressions.iter().chain(&term.match_fields).flatten();
                Vec::from_iter(all.map(|one| {
                    let values = one.values.as_deref().unwrap_or_default().join(",");
                    format!(
                        "{} {} [{values}] ({name} has {})",
                        one.key,
                        one.operator,
                        has(&one.key)
                    )
                }))
                .join(" and ")
            }));
            let path = "/spec/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution";
            let fix = Fix::remove("remove the required node affinity", path);
            found.push(Finding::new(format!("needs {}", terms.join(", or "))).with(fix));
        }
        if !matches_any(self.required.as_deref(), node.object()) {
            found.push(Finding::new(format!("the addedAffinity of its profile excludes {name}")));
        }
        found
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        match event {
            Event::SelfChanged { old } => {
                old.node_selector != pod.node_selector || old.node_terms != pod.node_terms
            }
            _ => event.node().is_some_and(|node| matches_required(pod, node.object())),
        }
    }
}

impl Scorer for Preferred {
    fn score(&self, node: &NodeInfo) -> i64 {
        let met = self.terms.iter().filter(|(_, term)| term.matches(node.object()));
        met.map(|(weight, _)| weight).sum()
    }

    fn normalize(&self, scores: &mut [i64]) {
        normalize_by_highest(scores, false);
    }
}
