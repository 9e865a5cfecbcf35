//! Runs all filters on all nodes for a Pod, and looks for the smallest change that lets it fit.

use super::report::{Explanation, NodeReport, Status, Suggestion};
use crate::{
    cluster::Cluster,
    cycle::{normalized_scores, select_node},
    framework::{
        DisruptionBudget, Failure, Filter, Finding, Fix, Instance, Listers, Nomination, PreFilter,
        Snapshot, Stage, Verdict,
    },
    node_info::NodeInfo,
    pod_info::PodInfo,
};
use client::Json;
use serde_json::{Value, json};
use std::{cmp::Reverse, sync::Arc};

/// Number of nodes on which a change is tried.
const MAX_TRIALS: usize = 20;

/// A plugin's details, or else the reasons of its verdict.
fn findings(plugin: &Instance, mut details: Vec<Finding>, verdict: &Verdict) -> Vec<Finding> {
    if details.is_empty() {
        details.extend(
            verdict
                .reasons()
                .iter()
                .map(|reason| Finding::new(reason.trim_start_matches("node(s) "))),
        );
    }
    details.into_iter().map(|one| Finding { source: plugin.name, ..one }).collect()
}

/// Unlike a cycle, an examination goes on after a rejection.
struct Examination<'a> {
    pod: &'a PodInfo,
    snapshot: Snapshot<'a>,
    obstacles: Vec<Finding>,
    checks: Vec<(&'a Instance, Box<dyn Filter + 'a>)>,
}

impl<'a> Examination<'a> {
    fn new(pod: &'a PodInfo, snapshot: Snapshot<'a>) -> Self {
        let (profile, mut obstacles, mut checks) = (snapshot.profile, Vec::new(), Vec::new());
        for one in profile.plugins.iter().filter(|one| profile.has(one.name)) {
            let filters = profile.at(Stage::Filter).any(|other| other.name == one.name);
            let mut verdict = Verdict::Pass;
            match filters.then(|| one.plugin.pre_filter(pod, &snapshot)) {
                Some(PreFilter::Check(check) | PreFilter::CheckOnly(_, check)) => {
                    checks.push((one, check))
                }
                Some(PreFilter::Reject(rejection)) => verdict = rejection,
                Some(PreFilter::Skip) | None => {}
            }
            obstacles.extend(findings(one, one.plugin.explain_pod(pod, &snapshot), &verdict));
        }
        Self { pod, snapshot, obstacles, checks }
    }

    fn rejections(&self, node: &NodeInfo) -> Vec<Finding> {
        let verdicts = self.checks.iter().map(|(one, check)| (one, check.check(node)));
        verdicts
            .filter(|(_, verdict)| *verdict != Verdict::Pass)
            .flat_map(|(one, verdict)| {
                findings(one, one.plugin.explain_node(self.pod, &self.snapshot, node), &verdict)
            })
            .collect()
    }

    /// Counts the nominated Pods on the node, as `check_node` does.
    fn node(&self, cluster: &Cluster, node: &NodeInfo) -> Vec<Finding> {
        let nominated =
            cluster.cache.nominations().of_higher_or_equal_priority(self.pod, &node.name);
        if nominated.is_empty() {
            return self.rejections(node);
        }
        let mut crowded = node.clone();
        nominated.into_iter().for_each(|one| crowded.add_pod(one));
        let found =
            Examination::new(self.pod, self.snapshot.with(node, &crowded)).rejections(&crowded);
        if found.is_empty() { self.rejections(node) } else { found }
    }
}

/// Explains an unbound Pod. `obstacles` are those that the caller knows.
pub(crate) fn explain(
    cluster: &Cluster,
    listers: Listers,
    pod: &PodInfo,
    mut obstacles: Vec<Finding>,
) -> Explanation {
    let snapshot = cluster.snapshot(pod, listers);
    // A trial runs the filters for one patched Pod. It shows nothing about other members, or objects yet to be made.
    let is_patched = |one: &Finding| one.fix.as_ref().is_some_and(|fix| !fix.pod_patch.is_empty());
    let can_verify = pod.group.is_none() && obstacles.iter().all(is_patched);
    let mut examination = Examination::new(pod, snapshot.clone());
    obstacles.append(&mut examination.obstacles);
    let report = |node: &NodeInfo| NodeReport {
        name: node.name.clone(),
        findings: examination.node(cluster, node),
        ..NodeReport::default()
    };
    let mut nodes: Vec<NodeReport> = snapshot.nodes().map(report).collect();
    let fitting = nodes.iter().filter(|one| one.findings.is_empty());
    let feasible: Vec<_> = fitting.filter_map(|one| snapshot.named(&one.name)).collect();
    for one in snapshot.profile.at(Stage::Score).filter(|_| !feasible.is_empty()) {
        let Some(scorer) = one.plugin.pre_score(pod, &snapshot, &feasible) else { continue };
        let fitting = nodes.iter_mut().filter(|one| one.findings.is_empty());
        for (node, score) in fitting.zip(normalized_scores(&*scorer, &feasible)) {
            node.scores.insert(one.name, score * one.weight);
        }
    }
    nodes.sort_by_cached_key(|node| {
        let costs = node
            .findings
            .iter()
            .map(|one| one.fix.as_ref().map_or(i32::MAX.into(), |fix| fix.cost.max(1)));
        (costs.sum::<i64>(), Reverse(node.scores.values().sum::<i64>()), node.name.clone())
    });
    let status = match (obstacles.is_empty(), feasible.is_empty()) {
        (true, false) => Status::Fits,
        (true, true) => Status::Unschedulable,
        (false, _) => Status::Blocked,
    };
    let node = nodes.first().filter(|_| status == Status::Fits).map(|best| best.name.clone());
    // If a node accepts the Pod, the rejections of the others need no change.
    let trials = nodes
        .iter()
        .filter(|one| feasible.is_empty() || one.findings.is_empty())
        .take(if node.is_some() { 0 } else { MAX_TRIALS });
    let suggestions = trials.filter_map(|node| {
        let fix = combined(&obstacles, node)?;
        let verified =
            can_verify && fits_after(cluster, listers, pod, &node.name, &fix) == Some(true);
        Some(Suggestion { node: node.name.clone(), fix, verified })
    });
    let suggestion = suggestions.min_by_key(|one| !one.verified);
    Explanation {
        name: pod.name.clone(),
        status,
        node,
        findings: obstacles,
        nodes,
        suggestion,
        notes: Vec::new(),
    }
}

/// All fixes for a node as one; `None` if one of its rejections has none, or nothing has one.
fn combined(obstacles: &[Finding], node: &NodeReport) -> Option<Fix> {
    let of_node: Option<Vec<&Fix>> = node.findings.iter().map(|one| one.fix.as_ref()).collect();
    let all = obstacles.iter().filter_map(|one| one.fix.as_ref()).chain(of_node?);
    all.cloned().reduce(|mut sum, one| {
        if !sum.description.contains(&one.description) {
            sum.description = format!("{}; {}", sum.description, one.description);
        }
        sum.pod_patch.extend(one.pod_patch);
        sum.node_patch.extend(one.node_patch);
        sum
    })
}

pub(crate) fn patched<T: Json>(object: &T, operations: &[Value]) -> Option<Arc<T>> {
    let mut value = serde_json::from_slice(&object.to_json().ok()?).ok()?;
    let patch: json_patch::Patch = serde_json::from_value(json!(operations)).ok()?;
    json_patch::patch(&mut value, &patch).ok()?;
    T::from_json(value.to_string().as_bytes()).ok().map(Arc::new)
}

fn fits_after(
    cluster: &Cluster,
    listers: Listers,
    pod: &PodInfo,
    node: &str,
    fix: &Fix,
) -> Option<bool> {
    let pod = PodInfo::new(patched(&*pod.pod, &fix.pod_patch)?);
    let old = cluster.cache.node(node)?;
    let mut new = old.clone();
    new.set_node(patched(old.object(), &fix.node_patch)?);
    let snapshot = cluster.snapshot(&pod, listers);
    let (snapshot, node) =
        if fix.node_patch.is_empty() { (snapshot, old) } else { (snapshot.with(old, &new), &new) };
    let examination = Examination::new(&pod, snapshot);
    Some(examination.obstacles.is_empty() && examination.node(cluster, node).is_empty())
}

/// Describes the preemption that the scheduler would start or waits for.
pub(super) fn preemption(
    cluster: &Cluster,
    listers: Listers,
    pod: &PodInfo,
    budgets: &dyn Fn() -> Vec<DisruptionBudget>,
) -> Option<String> {
    let (snapshot, nominations) = (cluster.snapshot(pod, listers), cluster.cache.nominations());
    let fit_error = select_node(pod, &snapshot, nominations, None, &mut 0).err()?;
    let failure = Failure { fit_error: &fit_error, nominations, budgets };
    let remedy = snapshot
        .profile
        .at(Stage::PostFilter)
        .find_map(|one| one.plugin.post_filter(pod, &snapshot, &failure))?;
    match remedy.nomination {
        Nomination::Preempt { node, victims } => {
            let names: Vec<_> = victims.iter().map(|one| one.key()).collect();
            Some(format!("By its priority it gets {node}, by preempting {}.", names.join(", ")))
        }
        Nomination::Keep => {
            Some(format!("It waits for preempted Pods to leave {}.", pod.nominated_node()?))
        }
        Nomination::Clear => None,
    }
}

/// Number of copies of a Pod, up to `wanted`, for which there is room.
pub(super) fn capacity(
    cluster: &mut Cluster,
    listers: Listers,
    pod: &PodInfo,
    templates: &super::claims::Templates,
    wanted: usize,
) -> usize {
    let mut start = 0;
    let placed = Vec::from_iter((0..wanted).map_while(|at| {
        let copy = PodInfo { uid: format!("{}-{at}", pod.uid), ..pod.clone() };
        let copy = Arc::new(templates.apply(cluster, copy, at));
        let snapshot = cluster.snapshot(&copy, listers);
        let node =
            select_node(&copy, &snapshot, cluster.cache.nominations(), None, &mut start).ok()?;
        drop(snapshot);
        Some((cluster.reserve(&copy, &node, listers).ok()?, copy))
    }));
    placed.iter().rev().for_each(|(reserved, copy)| cluster.unreserve(&copy.uid, reserved));
    placed.len()
}
