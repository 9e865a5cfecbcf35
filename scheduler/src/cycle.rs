//! The scheduling cycle of a Pod: filters the nodes, scores the feasible ones and selects the best.
//!
//! All functions are pure: they read a [`Snapshot`] and change nothing. So preemption can use them
//! on hypothetical states of a node.

use crate::{
    cache::Nominations,
    diagnosis::{FitError, NodeVerdict},
    framework::{Filter, Instance, PreFilter, Scorer, Snapshot, Stage, Verdict},
    metrics::METRICS,
    node_info::NodeInfo,
    pod_info::PodInfo,
};
use rand::RngExt;
use std::collections::HashSet;
use tokio::time::Instant;

/// Minimum number of feasible nodes to find; smaller clusters are always searched completely.
const MIN_FEASIBLE_NODES: usize = 100;

/// Filters that apply to one Pod, in the order of its profile.
pub(crate) struct Filters<'a> {
    checks: Vec<(&'static str, Box<dyn Filter + 'a>)>,
    /// If set, the only possible nodes, and the plugin that excludes the others.
    only: Option<(HashSet<String>, &'static str)>,
}

impl<'a> Filters<'a> {
    /// Runs the PreFilter stage; `Err` if a plugin rejects the Pod for all nodes.
    pub(crate) fn prepare(
        pod: &'a PodInfo,
        snapshot: &Snapshot<'a>,
    ) -> Result<Self, (&'static str, Verdict)> {
        let mut checks = Vec::new();
        let mut only: Option<(HashSet<String>, &'static str)> = None;
        for Instance { name, plugin, .. } in snapshot.profile.at(Stage::Filter) {
            let check = match plugin.pre_filter(pod, snapshot) {
                PreFilter::Skip => continue,
                PreFilter::Reject(verdict) => return Err((*name, verdict)),
                PreFilter::Check(check) => check,
                PreFilter::CheckOnly(names, check) => {
                    only = Some((names.into_iter().collect(), *name));
                    check
                }
            };
            checks.push((*name, check));
        }
        Ok(Self { checks, only })
    }

    /// Filters a node and returns the first rejection.
    pub(crate) fn check(&self, node: &NodeInfo) -> Result<(), (&'static str, Verdict)> {
        for (plugin, check) in &self.checks {
            match check.check(node) {
                Verdict::Pass => {}
                refused => return Err((plugin, refused)),
            }
        }
        Ok(())
    }
}

/// Filters a node twice: once with the nominated Pods of higher or equal priority counted on it,
/// and once without them.
pub(crate) fn check_node(
    pod: &PodInfo,
    snapshot: &Snapshot,
    filters: &Filters,
    node: &NodeInfo,
    nominations: &Nominations,
) -> Result<(), (&'static str, Verdict)> {
    let nominated = nominations.of_higher_or_equal_priority(pod, &node.name);
    if !nominated.is_empty() {
        let mut crowded = node.clone();
        nominated.into_iter().for_each(|one| crowded.add_pod(one));
        let hypothetical = snapshot.with(node, &crowded);
        Filters::prepare(pod, &hypothetical)?.check(&crowded)?;
    }
    filters.check(node)
}

/// Number of feasible nodes after which the search ends.
fn feasible_nodes_to_find(total: usize, percentage: u8) -> usize {
    if total < MIN_FEASIBLE_NODES {
        return total;
    }
    let percentage = match percentage {
        0 => 50_usize.saturating_sub(total / 125).max(5),
        given => usize::from(given.min(100)),
    };
    (total * percentage / 100).max(MIN_FEASIBLE_NODES)
}

/// Selects the best node for a Pod. The search begins at `start`, which advances with each cycle so
/// that all nodes of a large cluster get their turn.
pub(crate) fn select_node<'a>(
    pod: &PodInfo,
    snapshot: &Snapshot<'a>,
    nominations: &Nominations,
    nominated: Option<&str>,
    start: &mut usize,
) -> Result<String, FitError<'a>> {
    let begin = Instant::now();
    let (feasible, fit_error) = search(pod, snapshot, nominations, nominated, start);
    METRICS.stage("Filter", "Success", pod, begin);
    let selected = match feasible.as_slice() {
        [] => Err(fit_error),
        [one] => Ok(one.name.clone()),
        many => Ok(best(pod, snapshot, many).name.clone()),
    };
    METRICS.algorithm_duration.observe(begin.elapsed().as_secs_f64());
    selected
}

/// Filters nodes until enough are feasible; returns these, and the rejections of the others.
pub(crate) fn search<'a>(
    pod: &PodInfo,
    snapshot: &Snapshot<'a>,
    nominations: &Nominations,
    nominated: Option<&str>,
    start: &mut usize,
) -> (Vec<&'a NodeInfo>, FitError<'a>) {
    let total = snapshot.total();
    let mut fit_error = FitError { total, ..FitError::default() };
    let filters = match Filters::prepare(pod, snapshot) {
        Ok(filters) => filters,
        Err((plugin, verdict)) => {
            fit_error.before = Some((plugin, verdict.reasons().to_vec()));
            return (Vec::new(), fit_error);
        }
    };
    if let Some(node) = nominated.and_then(|name| snapshot.named(name))
        && check_node(pod, snapshot, &filters, node, nominations).is_ok()
    {
        return (vec![node], fit_error);
    }
    let mut feasible = Vec::new();
    let mut look = |node: &'a NodeInfo, fit_error: &mut FitError<'a>| {
        match check_node(pod, snapshot, &filters, node, nominations) {
            Ok(()) => feasible.push(node),
            Err((plugin, verdict)) => fit_error.nodes.push(NodeVerdict { node, plugin, verdict }),
        }
        feasible.len()
    };
    if let Some((names, plugin)) = &filters.only {
        let mut excluded = total;
        for node in names.iter().filter_map(|name| snapshot.named(name)) {
            look(node, &mut fit_error);
            excluded -= 1;
        }
        fit_error.excluded = Some((excluded, plugin));
    } else {
        let profile = snapshot.profile;
        let mut wanted = feasible_nodes_to_find(total, profile.percentage_of_nodes_to_score);
        if wanted < total
            && profile.at(Stage::Score).any(|one| one.plugin.scores_all_nodes(pod, snapshot))
        {
            wanted = total;
        }
        let mut looked = 0;
        while looked < total {
            let node = snapshot.node((*start + looked) % total);
            looked += 1;
            if look(node, &mut fit_error) >= wanted {
                break;
            }
        }
        *start = (*start + looked) % total.max(1);
    }
    (feasible, fit_error)
}

/// Total scores of the feasible nodes.
pub(crate) fn scores(pod: &PodInfo, snapshot: &Snapshot, feasible: &[&NodeInfo]) -> Vec<i64> {
    let mut totals = vec![0; feasible.len()];
    for Instance { plugin, weight, .. } in snapshot.profile.at(Stage::Score) {
        let Some(scorer) = plugin.pre_score(pod, snapshot, feasible) else { continue };
        let scores = normalized_scores(scorer.as_ref(), feasible);
        for (total, score) in totals.iter_mut().zip(scores) {
            *total += weight * score;
        }
    }
    totals
}

/// Scores of one plugin, from 0 to 100.
pub(crate) fn normalized_scores(scorer: &dyn Scorer, feasible: &[&NodeInfo]) -> Vec<i64> {
    let mut scores: Vec<i64> = feasible.iter().map(|node| scorer.score(node)).collect();
    scorer.normalize(&mut scores);
    scores
}

/// The node with the highest total score; a random one of several.
fn best<'a>(pod: &PodInfo, snapshot: &Snapshot, feasible: &[&'a NodeInfo]) -> &'a NodeInfo {
    let begin = Instant::now();
    let totals = scores(pod, snapshot, feasible);
    METRICS.stage("Score", "Success", pod, begin);
    let highest = totals.iter().copied().max().unwrap_or(0);
    let winners: Vec<&NodeInfo> = feasible
        .iter()
        .zip(&totals)
        .filter(|(_, total)| **total == highest)
        .map(|(node, _)| *node)
        .collect();
    winners[rand::rng().random_range(0..winners.len())]
}
