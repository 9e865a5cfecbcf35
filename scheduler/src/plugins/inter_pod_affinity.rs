//! Pod affinity and anti-affinity: requires or prefers that Pods run near other Pods, or away from
//! them, by topology domain.

use crate::{
    event::Event,
    framework::{Args, Finding, Fix, MAX_SCORE, Plugin, PreFilter, Scorer, Snapshot, Verdict},
    node_info::NodeInfo,
    pod_info::{AffinityTerm, PodInfo},
    topology_counts::{CountedPods, TermKind, Topology, TopologyCounts},
};
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct InterPodAffinity {
    /// Weight of other Pods' required affinity terms in scores.
    hard_pod_affinity_weight: i64,
    /// Whether Pods without preferred terms of their own get no score.
    ignore_preferred_terms_of_existing_pods: bool,
}

impl Default for InterPodAffinity {
    fn default() -> Self {
        Self { hard_pod_affinity_weight: 1, ignore_preferred_terms_of_existing_pods: false }
    }
}

pub(crate) fn build(args: &mut Args) -> Box<dyn Plugin> {
    let plugin: InterPodAffinity = args.parse();
    args.check_range("hardPodAffinityWeight", plugin.hard_pod_affinity_weight, 0..=100);
    Box::new(plugin)
}

/// Counts of existing Pods that matter for filtering.
struct ExistingPods<'a> {
    pod: &'a PodInfo,
    /// Pods whose required anti-affinity matches the new Pod, by term.
    with_anti_affinity: Vec<TopologyCounts>,
    /// Pods that match *all* required affinity terms, by the topology key of each term.
    affinity: Vec<TopologyCounts>,
    /// Pods that match a required anti-affinity term, by term.
    anti_affinity: Vec<TopologyCounts>,
    /// Only the new Pod itself matches its required affinity terms: the first Pod of a group may
    /// run anywhere.
    is_first_of_group: bool,
}

impl<'a> ExistingPods<'a> {
    fn new(pod: &'a PodInfo, snapshot: &Snapshot<'a>) -> Self {
        let wanted = &pod.affinity;
        let kind = TermKind::RequiredAnti;
        let with_anti_affinity = snapshot.terms_matching(kind, pod).into_iter().map(|term| {
            let topology = Topology::of(&term.topology_key);
            snapshot.count(CountedPods::WithTerm(kind, term), topology)
        });
        let affinity = wanted.required.iter().map(|term| {
            let pods = CountedPods::MatchedBy(wanted.required.clone());
            snapshot.count(pods, Topology::of(&term.topology_key))
        });
        let anti_affinity = wanted.required_anti.iter().map(|term| {
            let pods = CountedPods::MatchedBy(vec![term.clone()]);
            snapshot.count(pods, Topology::of(&term.topology_key))
        });
        let affinity: Vec<TopologyCounts> = affinity.collect();
        let is_first_of_group = affinity.iter().all(|counts| counts.total() == 0)
            && wanted.required.iter().all(|term| term.matches(pod, snapshot.namespaces));
        Self {
            pod,
            with_anti_affinity: with_anti_affinity.filter(|counts| counts.total() > 0).collect(),
            affinity,
            anti_affinity: anti_affinity.collect(),
            is_first_of_group,
        }
    }

    /// Whether all nodes pass.
    fn is_irrelevant(&self) -> bool {
        let affinity = &self.pod.affinity;
        self.with_anti_affinity.is_empty()
            && affinity.required.is_empty()
            && affinity.required_anti.is_empty()
    }

    /// Whether a node satisfies all required affinity terms.
    fn satisfies_affinity(&self, node: &NodeInfo) -> bool {
        let has_keys = self.affinity.iter().all(|counts| counts.domain_of(node).is_some());
        let satisfied = || self.affinity.iter().all(|counts| counts.at(node) > 0);
        has_keys && (satisfied() || self.is_first_of_group)
    }

    fn check(&self, node: &NodeInfo) -> Verdict {
        if !self.pod.affinity.required.is_empty() && !self.satisfies_affinity(node) {
            return Verdict::unresolvable("node(s) didn't match pod affinity rules");
        }
        if self.anti_affinity.iter().any(|counts| counts.at(node) > 0) {
            return Verdict::unschedulable("node(s) didn't match pod anti-affinity rules");
        }
        if self.with_anti_affinity.iter().any(|counts| counts.at(node) > 0) {
            let reason = "node(s) didn't satisfy existing pods anti-affinity rules";
            return Verdict::unschedulable(reason);
        }
        Verdict::Pass
    }
}

/// Counts of Pods that a preference is about, each with its weight.
struct Preferences {
    parts: Vec<(TopologyCounts, i64)>,
}

impl Preferences {
    fn new(pod: &PodInfo, snapshot: &Snapshot, required_weight: i64) -> Self {
        let mut parts = Vec::new();
        let mut add = |pods, term: &AffinityTerm, weight| {
            let counts = snapshot.count(pods, Topology::of(&term.topology_key));
            if counts.total() > 0 {
                parts.push((counts, weight));
            }
        };
        for term in TermKind::Preferred.terms(pod) {
            add(CountedPods::MatchedBy(vec![term.clone()]), term, term.weight);
        }
        for term in snapshot.terms_matching(TermKind::Required, pod) {
            let pods = CountedPods::WithTerm(TermKind::Required, term.clone());
            add(pods, &term, required_weight);
        }
        for term in snapshot.terms_matching(TermKind::Preferred, pod) {
            let pods = CountedPods::WithTerm(TermKind::Preferred, term.clone());
            add(pods, &term, term.weight);
        }
        Self { parts }
    }
}

impl Plugin for InterPodAffinity {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, snapshot: &Snapshot<'a>) -> PreFilter<'a> {
        let existing = ExistingPods::new(pod, snapshot);
        if existing.is_irrelevant() {
            return PreFilter::Skip;
        }
        PreFilter::Check(Box::new(move |node: &NodeInfo| existing.check(node)))
    }

    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        snapshot: &Snapshot<'a>,
        _feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        let has_own = !pod.affinity.preferred.is_empty() || !pod.affinity.preferred_anti.is_empty();
        if self.ignore_preferred_terms_of_existing_pods && !has_own {
            return None;
        }
        let preferences = Preferences::new(pod, snapshot, self.hard_pod_affinity_weight);
        (!preferences.parts.is_empty()).then(|| Box::new(preferences) as Box<dyn Scorer>)
    }

    fn explain_node(&self, pod: &PodInfo, snapshot: &Snapshot, node: &NodeInfo) -> Vec<Finding> {
        let (existing, mut found) = (ExistingPods::new(pod, snapshot), Vec::new());
        let remove = |kind: &str| {
            let path =
                format!("/spec/affinity/{kind}/requiredDuringSchedulingIgnoredDuringExecution");
            Fix::remove(format!("remove the required {kind}"), &path)
        };
        let describe = |(term, counts): (&AffinityTerm, &TopologyCounts)| {
            let key = &term.topology_key;
            node.label(key).map_or_else(
                || format!("{} has no {key}", node.name),
                |value| format!("{key}={value} has {}", counts.at(node)),
            )
        };
        if !existing.satisfies_affinity(node) {
            let counts =
                Vec::from_iter(pod.affinity.required.iter().zip(&existing.affinity).map(describe));
            let message =
                format!("needs a Pod that matches its podAffinity, {}", counts.join(", "));
            found.push(Finding::new(message).with(remove("podAffinity")));
        }
        let mut anti = pod.affinity.required_anti.iter().zip(&existing.anti_affinity);
        if let Some(count) = anti.find(|(_, counts)| counts.at(node) > 0).map(describe) {
            let message = format!("avoids Pods that match its podAntiAffinity, {count}");
            found.push(Finding::new(message).with(remove("podAntiAffinity")));
        }
        if let Some(count @ 1..) =
            existing.with_anti_affinity.iter().map(|counts| counts.at(node)).max()
        {
            let fix = Fix::advice("add a node, or relax the podAntiAffinity of the running Pods");
            found.push(
                Finding::new(format!("is kept away by the podAntiAffinity of {count} Pod(s)"))
                    .with(fix),
            );
        }
        found
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        let concerns = |other: &PodInfo| {
            let mine = pod.affinity.required.iter().chain(&pod.affinity.required_anti);
            mine.into_iter().any(|term| term.may_match(other))
                || other.affinity.required_anti.iter().any(|term| term.may_match(pod))
        };
        match event {
            Event::PodBound(other) | Event::PodRemoved(other) => concerns(other),
            Event::PodChanged { old, new } => {
                event.changes_pods() && (concerns(old) || concerns(new))
            }
            Event::SelfChanged { old } => old.pod.metadata.labels != pod.pod.metadata.labels,
            _ => event.changes_topology() || event.changes_pods(),
        }
    }
}

impl Scorer for Preferences {
    fn score(&self, node: &NodeInfo) -> i64 {
        self.parts.iter().map(|(counts, weight)| counts.at(node) * weight).sum()
    }

    fn normalize(&self, scores: &mut [i64]) {
        let lowest = scores.iter().copied().min().unwrap_or(0);
        let highest = scores.iter().copied().max().unwrap_or(0);
        for score in scores {
            *score = match highest - lowest {
                0 => 0,
                range => MAX_SCORE * (*score - lowest) / range,
            };
        }
    }
}
