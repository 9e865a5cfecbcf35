//! Preemption for a gang: evicts Pods only if all needed members fit afterwards.
//!
//! Pods of lower priority are removed, the least important first, until the gang fits. Then those are spared, the most
//! important first, beside which the members still fit. A group with the disruption mode `all` counts as one victim.

use super::{
    groups::Groups,
    placement::{Absent, Assignment, Request},
};
use crate::{
    cluster::Cluster,
    cycle::{Filters, check_node},
    framework::{DisruptionBudget, Listers},
    pod_info::PodInfo,
    preemption::{importance, split_by_budgets},
};
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// Pods that are evicted together.
type Unit = Vec<Arc<PodInfo>>;

/// Returns the victims and the members' nodes; changes nothing.
pub(super) fn plan(
    cluster: &mut Cluster,
    request: &mut Request,
    priority: i32,
    budgets: &dyn Fn() -> Vec<DisruptionBudget>,
) -> Option<(Unit, Assignment)> {
    let mut units = candidates(cluster, priority, budgets);
    let (count, nodes) = request.fewest_to_leave(cluster, &units)?;
    units.truncate(count);
    let victims = spare(cluster, request, &nodes, units);
    // A spared Pod may keep a member from another node, by anti-affinity.
    request.hints = nodes;
    let (_, nodes) = request.fewest_to_leave(cluster, std::slice::from_ref(&victims))?;
    Some((victims, nodes))
}

/// Possible victims: those that terminate anyway, then by importance, those that a budget protects last.
fn candidates(
    cluster: &Cluster,
    priority: i32,
    budgets: &dyn Fn() -> Vec<DisruptionBudget>,
) -> Vec<Unit> {
    let nodes = cluster.cache.nodes();
    let nodes =
        nodes.iter().filter(|node| node.lowest_priority.is_some_and(|lowest| lowest < priority));
    let lower = nodes.flat_map(|node| &node.pods).filter(|one| one.priority < priority);
    let (terminating, mut pods): (Unit, Unit) = lower.cloned().partition(|one| one.terminating);
    if pods.is_empty() && terminating.is_empty() {
        return Vec::new();
    }
    pods.sort_by_cached_key(|one| importance(one));
    let (protected, free) = split_by_budgets(pods, &budgets());
    let mut units =
        Groups::units(&cluster.data, protected.into_iter().chain(free).chain(terminating));
    units.reverse();
    units
}

/// Returns the Pods that can't stay beside the members.
fn spare(
    cluster: &mut Cluster,
    request: &Request,
    nodes: &Assignment,
    mut units: Vec<Unit>,
) -> Unit {
    let (mut untried, mut evicted, mut victims) =
        (Absent::default(), Absent::default(), Vec::new());
    untried.set(cluster, &units);
    let mut members: HashMap<&str, Unit> = HashMap::new();
    for (pod, node) in request.pods.iter().filter_map(|pod| Some((pod, nodes.get(&pod.uid)?))) {
        cluster.cache.assume(pod.clone(), node);
        members.entry(node).or_default().push(pod.clone());
    }
    while let Some(unit) = units.pop() {
        untried.set(cluster, &units);
        let shared =
            unit.iter().filter_map(|one| members.get_key_value(cluster.cache.placed(&one.uid)?.0));
        let shared: HashSet<&str> = shared.map(|(node, _)| *node).collect();
        if !shared.iter().all(|node| {
            members[node].iter().all(|pod| still_fits(cluster, pod, node, request.listers))
        }) {
            victims.push(unit);
            evicted.set(cluster, &victims);
        }
    }
    evicted.set(cluster, &[]);
    for uid in nodes.keys() {
        cluster.cache.forget_assumed(uid);
    }
    victims.concat()
}

fn still_fits(cluster: &mut Cluster, pod: &Arc<PodInfo>, node: &str, listers: Listers) -> bool {
    cluster.cache.forget_assumed(&pod.uid);
    let fits = cluster.cache.node(node).is_some_and(|node| {
        let snapshot = cluster.snapshot(pod, listers);
        let filters = Filters::prepare(pod, &snapshot);
        filters
            .and_then(|filters| {
                check_node(pod, &snapshot, &filters, node, cluster.cache.nominations())
            })
            .is_ok()
    });
    cluster.cache.assume(pod.clone(), node);
    fits
}
