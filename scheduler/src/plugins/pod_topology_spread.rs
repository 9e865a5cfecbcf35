//! Spreads Pods evenly over topology domains. `DoNotSchedule` constraints filter nodes,
//! `ScheduleAnyway` constraints score them. Pods without constraints that belong to a Service or an
//! owner get weak default constraints.

use crate::{
    event::Event,
    framework::{Args, Finding, Fix, MAX_SCORE, Plugin, PreFilter, Scorer, Snapshot, Verdict},
    node_info::NodeInfo,
    pod_info::PodInfo,
    topology_counts::{CountedPods, Topology, TopologyCounts},
};
use api::status::FieldError;
use client::{selector::Selector, toleration::untolerated};
use k8s_openapi::api::core::v1::TopologySpreadConstraint;
use serde::Deserialize;
use serde_json::json;

/// Topology key with one domain per node.
const HOSTNAME: &str = "kubernetes.io/hostname";
/// Default constraints: topology key and maximum skew.
const DEFAULT_CONSTRAINTS: [(&str, i32); 2] = [(HOSTNAME, 3), ("topology.kubernetes.io/zone", 5)];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Settings {
    defaulting_type: String,
    default_constraints: Vec<TopologySpreadConstraint>,
}

struct PodTopologySpread {
    /// Constraints of Pods that have none.
    defaults: Vec<TopologySpreadConstraint>,
    /// Whether these are [`DEFAULT_CONSTRAINTS`], which also score nodes without a zone.
    is_system: bool,
}

pub(crate) fn build(args: &mut Args) -> Box<dyn Plugin> {
    let Settings { defaulting_type, default_constraints: mut defaults } = args.parse();
    let is_system = matches!(defaulting_type.as_str(), "" | "System");
    if is_system && !defaults.is_empty() {
        args.invalid("defaultingType", "System", "when .defaultConstraints are not empty");
    } else if !is_system && defaulting_type != "List" {
        args.reject(FieldError::not_supported(
            "defaultingType",
            defaulting_type,
            &["System", "List"],
        ));
    }
    for (at, one) in defaults.iter().enumerate() {
        let field = |name: &str| format!("defaultConstraints[{at}]{name}");
        let (key, when) = (one.topology_key.as_str(), one.when_unsatisfiable.as_str());
        if one.max_skew <= 0 {
            args.invalid(&field(".maxSkew"), one.max_skew, "not in valid range (0, inf)");
        }
        args.check_name(&field(".topologyKey"), key);
        let actions = ["DoNotSchedule", "ScheduleAnyway"];
        if !actions.contains(&when) {
            args.reject(FieldError::not_supported(&field(".whenUnsatisfiable"), when, &actions));
        }
        if one.label_selector.is_some() {
            let detail = "constraint must not define a selector, as they deduced for each pod";
            args.reject(FieldError::forbidden(&field(".labelSelector"), detail));
        }
        if defaults[..at]
            .iter()
            .any(|one| one.topology_key == key && one.when_unsatisfiable == when)
        {
            args.reject(FieldError::duplicate(&field(""), format!("{{{key}, {when}}}")));
        }
    }
    if is_system {
        defaults.extend(DEFAULT_CONSTRAINTS.map(|(key, max_skew)| TopologySpreadConstraint {
            topology_key: key.into(),
            max_skew,
            when_unsatisfiable: "ScheduleAnyway".into(),
            ..TopologySpreadConstraint::default()
        }));
    }
    Box::new(PodTopologySpread { defaults, is_system })
}

impl PodTopologySpread {
    /// The Pod's own or the default constraints with this `whenUnsatisfiable`.
    fn constraints(&self, pod: &PodInfo, snapshot: &Snapshot, when: &str) -> Vec<Constraint> {
        if has_own(pod) {
            return own(pod, when);
        }
        let mut defaults =
            self.defaults.iter().filter(|one| one.when_unsatisfiable == when).peekable();
        let Some(selector) = defaults.peek().and_then(|_| snapshot.workloads.selector(pod)) else {
            return Vec::new();
        };
        defaults
            .map(|one| Constraint { selector: selector.clone(), ..Constraint::compile(one) })
            .collect()
    }
}

/// Compiled topology spread constraint.
struct Constraint {
    key: String,
    max_skew: i64,
    min_domains: i64,
    selector: Selector,
    /// `nodeAffinityPolicy: Honor`: ignores nodes that the Pod's node affinity rejects.
    honor_affinity: bool,
    /// `nodeTaintsPolicy: Honor`: ignores nodes whose taints the Pod doesn't tolerate.
    honor_taints: bool,
}

impl Constraint {
    fn compile(one: &TopologySpreadConstraint) -> Self {
        Self {
            key: one.topology_key.clone(),
            max_skew: i64::from(one.max_skew),
            min_domains: i64::from(one.min_domains.unwrap_or(1)),
            selector: Selector::compile(one.label_selector.as_ref()),
            honor_affinity: one.node_affinity_policy.as_deref() != Some("Ignore"),
            honor_taints: one.node_taints_policy.as_deref() == Some("Honor"),
        }
    }

    /// Count of the emptiest domain; 0 while there are too few domains.
    fn lowest(&self, counts: &TopologyCounts) -> i64 {
        let enough = i64::try_from(counts.domains()).unwrap_or(i64::MAX) >= self.min_domains;
        if enough { counts.lowest() } else { 0 }
    }

    /// Counts the matching Pods by domain, on nodes that have all `required` labels.
    fn count(&self, pod: &PodInfo, snapshot: &Snapshot, required: &[String]) -> TopologyCounts {
        let selector = self.selector.clone();
        let pods = CountedPods::Selected { namespace: pod.namespace.clone(), selector };
        let mut topology = Topology { required: required.to_vec(), ..Topology::of(&self.key) };
        if self.honor_affinity {
            topology.node_selector = pod.node_selector.clone();
            topology.node_terms.clone_from(&pod.node_terms);
        }
        if !self.honor_taints {
            return snapshot.count(pods, topology);
        }
        let is_tolerated = |node: &NodeInfo| untolerated(&node.taints, &pod.tolerations).is_none();
        snapshot.count_filtered(&pods, &topology, is_tolerated)
    }
}

/// The Pod's own constraints with this `whenUnsatisfiable`.
fn own(pod: &PodInfo, when: &str) -> Vec<Constraint> {
    let spec = pod.pod.spec.as_ref();
    let all = spec.and_then(|spec| spec.topology_spread_constraints.as_ref());
    let wanted = all.into_iter().flatten().filter(|one| one.when_unsatisfiable == when);
    wanted.map(Constraint::compile).collect()
}

fn has_own(pod: &PodInfo) -> bool {
    let spec = pod.pod.spec.as_ref();
    spec.and_then(|spec| spec.topology_spread_constraints.as_ref())
        .is_some_and(|all| !all.is_empty())
}

/// Topology keys of all constraints.
fn keys(constraints: &[Constraint]) -> Vec<String> {
    constraints.iter().map(|one| one.key.clone()).collect()
}

/// Filters nodes by `DoNotSchedule` constraints.
fn filter<'a>(
    pod: &'a PodInfo,
    constraints: Vec<Constraint>,
    domains: Vec<TopologyCounts>,
) -> PreFilter<'a> {
    let lowest: Vec<i64> =
        constraints.iter().zip(&domains).map(|(one, counts)| one.lowest(counts)).collect();
    let matches_itself: Vec<i64> = constraints
        .iter()
        .map(|one| i64::from(one.selector.matches(pod.pod.metadata.labels.as_ref())))
        .collect();
    PreFilter::Check(Box::new(move |node: &NodeInfo| {
        for (at, one) in constraints.iter().enumerate() {
            let Some(domain) = domains[at].domain_of(node) else {
                return Verdict::unresolvable(
                    "node(s) didn't match pod topology spread constraints (missing required label)",
                );
            };
            let there = domains[at].domain(domain);
            if there + matches_itself[at] - lowest[at] > one.max_skew {
                let reason = "node(s) didn't match pod topology spread constraints";
                return Verdict::unschedulable(reason);
            }
        }
        Verdict::Pass
    }))
}

impl Plugin for PodTopologySpread {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, snapshot: &Snapshot<'a>) -> PreFilter<'a> {
        let constraints = self.constraints(pod, snapshot, "DoNotSchedule");
        if constraints.is_empty() {
            return PreFilter::Skip;
        }
        let needed = keys(&constraints);
        let domains = constraints.iter().map(|one| one.count(pod, snapshot, &needed)).collect();
        filter(pod, constraints, domains)
    }

    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        snapshot: &Snapshot<'a>,
        feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        let constraints = self.constraints(pod, snapshot, "ScheduleAnyway");
        let all_keys = has_own(pod) || !self.is_system;
        if constraints.is_empty() {
            return None;
        }
        Some(Box::new(Spread::new(pod, snapshot, feasible, constraints, all_keys)))
    }

    fn explain_node(&self, pod: &PodInfo, snapshot: &Snapshot, node: &NodeInfo) -> Vec<Finding> {
        let constraints = self.constraints(pod, snapshot, "DoNotSchedule");
        let own = pod
            .pod
            .spec
            .as_ref()
            .and_then(|spec| spec.topology_spread_constraints.as_deref())
            .unwrap_or_default();
        Vec::from_iter(constraints.iter().filter_map(|one| {
            let (key, counts) = (&one.key, one.count(pod, snapshot, &keys(&constraints)));
            let at = own.iter().position(|one| {
                one.topology_key == *key && one.when_unsatisfiable == "DoNotSchedule"
            });
            let Some(value) = node.label(key) else {
                let fix = Fix::advice(format!("give {} the label {key}", node.name));
                return Some(
                    Finding::new(format!("spreads over {key}, which {} lacks", node.name))
                        .with(fix),
                );
            };
            let (there, lowest, allowed) =
                (counts.domain(counts.domain_of(node)?), one.lowest(&counts), one.max_skew);
            let skew =
                there + i64::from(one.selector.matches(pod.pod.metadata.labels.as_ref())) - lowest;
            let fix = at.map(|at| {
                let path = format!("/spec/topologySpreadConstraints/{at}/maxSkew");
                let patch = json!({"op": "add", "path": path, "value": skew});
                Fix {
                    cost: 100 - 100 * allowed / skew.max(1),
                    ..Fix::pod(format!("raise maxSkew for {key} to {skew}"), vec![patch])
                }
            });
            let counts = format!("{key}={value} has {there} Pod(s), the emptiest domain {lowest}");
            (skew > allowed).then(|| {
                Finding::new(format!("allows a skew of {allowed}, not {skew}: {counts}")).with(fix)
            })
        }))
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        let concerns = |other: &PodInfo| {
            let labels = other.pod.metadata.labels.as_ref();
            let constraints = own(pod, "DoNotSchedule");
            other.namespace == pod.namespace
                && (!has_own(pod) || constraints.iter().any(|one| one.selector.matches(labels)))
        };
        match event {
            Event::PodBound(other) | Event::PodRemoved(other) => concerns(other),
            Event::PodChanged { old, new } => {
                event.changes_pods() && (concerns(old) || concerns(new))
            }
            Event::SelfChanged { old } => old.pod.metadata.labels != pod.pod.metadata.labels,
            Event::NamespaceChanged => false,
            _ => event.changes_topology(),
        }
    }
}

/// Scores nodes by the number of matching Pods in their domains.
struct Spread {
    constraints: Vec<Constraint>,
    domains: Vec<TopologyCounts>,
    /// Compensates for different numbers of domains.
    weights: Vec<f64>,
    /// Feasible nodes without a required topology key, in the order of the feasible nodes.
    ignored: Vec<bool>,
}

impl Spread {
    /// If `all_keys`, nodes without the topology keys of all constraints score 0.
    #[expect(clippy::cast_precision_loss, reason = "counts of domains are far below 2^52")]
    fn new(
        pod: &PodInfo,
        snapshot: &Snapshot,
        feasible: &[&NodeInfo],
        constraints: Vec<Constraint>,
        all_keys: bool,
    ) -> Self {
        let needed = if all_keys { keys(&constraints) } else { Vec::new() };
        let domains: Vec<TopologyCounts> =
            constraints.iter().map(|one| one.count(pod, snapshot, &needed)).collect();
        let has_keys = |node| domains.iter().all(|counts| counts.domain_of(node).is_some());
        let ignored: Vec<bool> = feasible.iter().map(|node| all_keys && !has_keys(node)).collect();
        let counted = || feasible.iter().zip(&ignored).filter(|(_, ignored)| !**ignored);
        let size = |(one, counts): (&Constraint, &TopologyCounts)| match one.key.as_str() {
            HOSTNAME => counted().count(),
            _ => counts.domains_among(counted().map(|(node, _)| *node)),
        };
        let sizes = constraints.iter().zip(&domains).map(size);
        let weights = sizes.map(|size| (size as f64 + 2.0).ln()).collect();
        Self { constraints, domains, weights, ignored }
    }
}

impl Scorer for Spread {
    #[expect(clippy::cast_precision_loss, reason = "counts of Pods are far below 2^52")]
    #[expect(clippy::cast_possible_truncation, reason = "a rounded count of Pods")]
    fn score(&self, node: &NodeInfo) -> i64 {
        let mut score = 0.0;
        for (at, one) in self.constraints.iter().enumerate() {
            let Some(domain) = self.domains[at].domain_of(node) else { continue };
            let there = self.domains[at].domain(domain);
            score += there as f64 * self.weights[at] + (one.max_skew - 1) as f64;
        }
        score.round() as i64
    }

    fn normalize(&self, scores: &mut [i64]) {
        let counted = || scores.iter().zip(&self.ignored).filter(|(_, ignored)| !**ignored);
        let lowest = counted().map(|(score, _)| *score).min().unwrap_or(0);
        let highest = counted().map(|(score, _)| *score).max().unwrap_or(0);
        for (score, ignored) in scores.iter_mut().zip(&self.ignored) {
            *score = match (ignored, highest) {
                (true, _) => 0,
                (false, 0) => MAX_SCORE,
                (false, _) => MAX_SCORE * (highest + lowest - *score) / highest,
            };
        }
    }
}
