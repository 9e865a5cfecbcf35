//! Preemption: makes room for a Pod by evicting Pods of lower priority, as few and as unimportant
//! ones as possible.
//!
//! All Pods of lower priority are removed from a hypothetical copy of a node. If the new Pod fits
//! then, they are added again one by one, the most important first, as long as it still fits. Those
//! that can't be added again are the victims. A PodGroup with the disruption mode `all` stays or
//! leaves as a whole, with its Pods on other nodes.

use crate::{
    cache::Nominations,
    cycle::{Filters, check_node},
    diagnosis,
    extender::Advice,
    framework::{DisruptionBudget, Failure, Reason, Snapshot, Verdict},
    gang::groups::Groups,
    node_info::NodeInfo,
    pod_info::PodInfo,
};
use jiff::Timestamp;
use std::{cmp::Reverse, collections::HashSet, sync::Arc};

/// Reason for nodes whose rejection has a cause that evictions can't change.
const NOT_HELPFUL: &str = "Preemption is not helpful for scheduling";

/// Result of preemption for an unschedulable Pod.
pub(crate) enum Preemption {
    /// A plugin rejected the Pod before nodes were filtered.
    NotFound,
    /// `preemptionPolicy: Never`.
    PolicyNever,
    /// Victims of an earlier preemption for the Pod still terminate on its nominated node.
    VictimsTerminating,
    /// No node has suitable victims; the summary counts the reasons.
    NoCandidate { summary: String },
    /// Evicting the victims makes room on a node.
    Candidate { node: String, victims: Vec<Arc<PodInfo>> },
}

impl Preemption {
    /// End of the message in the Pod's condition and event, in upstream's wording.
    pub(crate) fn message(&self) -> String {
        match self {
            Self::NotFound => "not found".into(),
            Self::PolicyNever => "preemption: not eligible due to preemptionPolicy=Never.".into(),
            Self::VictimsTerminating => {
                "preemption: not eligible due to a terminating pod on the nominated node.".into()
            }
            Self::NoCandidate { summary } => format!("preemption: {summary}"),
            Self::Candidate { node, victims } => format!(
                "preemption: found a potential placement for pod on node {node}, preempting {} \
                 victims",
                victims.len()
            ),
        }
    }
}

/// A node, and the Pods to evict from it.
pub(crate) struct Candidate {
    node: String,
    pub(crate) victims: Vec<Arc<PodInfo>>,
    pub(crate) budget_violations: usize,
}

/// Looks for victims on the nodes that were rejected for reasons that evictions may change, until
/// there are `limit` candidates.
pub(crate) fn preempt(
    pod: &PodInfo,
    snapshot: &Snapshot,
    failure: &Failure,
    limit: usize,
) -> Preemption {
    let Failure { fit_error, nominations, budgets } = *failure;
    if fit_error.before.is_some() {
        return Preemption::NotFound;
    }
    let spec = pod.pod.spec.as_ref();
    if spec.and_then(|spec| spec.preemption_policy.as_deref()) == Some("Never") {
        return Preemption::PolicyNever;
    }
    if has_terminating_victims(pod, snapshot) {
        return Preemption::VictimsTerminating;
    }
    let budgets = &budgets();
    let mut candidates = Vec::new();
    let excluded = fit_error.excluded.map_or(0, |(count, _)| count);
    let mut reasons: Vec<Reason> = vec![NOT_HELPFUL.into(); excluded];
    for one in &fit_error.nodes {
        if !matches!(one.verdict, Verdict::Unschedulable(_)) {
            reasons.push(NOT_HELPFUL.into());
            continue;
        }
        if candidates.len() >= limit {
            break;
        }
        let found = select_victims(pod, snapshot, one.node, nominations, budgets);
        match found
            .and_then(|found| as_extenders_allow(pod, snapshot, one.node, nominations, found))
        {
            Ok(candidate) => candidates.push(candidate),
            Err(why) => reasons.extend(why),
        }
    }
    match least_harmful(candidates) {
        Some(found) => Preemption::Candidate { node: found.node, victims: found.victims },
        None => {
            let reasons = reasons.iter().map(AsRef::as_ref);
            Preemption::NoCandidate { summary: diagnosis::summarize(fit_error.total, reasons) }
        }
    }
}

/// Applies the answer of extenders with a `preemptVerb`, which may reject a node or change its victims. Changed
/// victims must still make room for the Pod, and include all or none of an indivisible group.
fn as_extenders_allow(
    pod: &PodInfo,
    snapshot: &Snapshot,
    node: &NodeInfo,
    nominations: &Nominations,
    proposed: Candidate,
) -> Result<Candidate, Vec<Reason>> {
    let advice = Advice::about(pod, snapshot.data);
    let Some(allowed) = advice.and_then(|advice| advice.victims.as_ref()) else {
        return Ok(proposed);
    };
    let is_allowed =
        |one: &PodInfo| allowed.get(&node.name).is_some_and(|uids| uids.contains(&one.uid));
    let is_spared = |one: &PodInfo| {
        !is_allowed(one) && proposed.victims.iter().any(|other| other.uid == one.uid)
    };
    let mut victims = node.pods.clone();
    victims.retain(|one| one.priority < pod.priority && is_allowed(one));
    Groups::complete_victims(snapshot, pod.priority, &mut victims);
    let mut after = node.clone();
    for one in &victims {
        after.remove_pod(&one.uid);
    }
    if victims.iter().any(|one| is_spared(one))
        || check_changed(pod, snapshot, node, &after, nominations).is_err()
    {
        return Err(vec!["An extender rejected the preemption".into()]);
    }
    Ok(Candidate { victims, ..proposed })
}

/// Runs the filters on a hypothetical copy of a node.
fn check_changed(
    pod: &PodInfo,
    snapshot: &Snapshot,
    node: &NodeInfo,
    changed: &NodeInfo,
    nominations: &Nominations,
) -> Result<(), (&'static str, Verdict)> {
    let snapshot = snapshot.with(node, changed);
    let filters = Filters::prepare(pod, &snapshot)?;
    check_node(pod, &snapshot, &filters, changed, nominations)
}

/// Whether victims of an earlier preemption for this Pod are still terminating.
fn has_terminating_victims(pod: &PodInfo, snapshot: &Snapshot) -> bool {
    let Some(nominated) = pod.nominated_node() else { return false };
    snapshot.named(nominated).is_some_and(|node| {
        node.pods
            .iter()
            .any(|one| one.terminating && one.priority < pod.priority && one.was_preempted())
    })
}

/// Selects the smallest set of victims on a node, or returns why there is none.
pub(crate) fn select_victims(
    pod: &PodInfo,
    snapshot: &Snapshot,
    node: &NodeInfo,
    nominations: &Nominations,
    budgets: &[DisruptionBudget],
) -> Result<Candidate, Vec<Reason>> {
    let no_victims = || Err(vec!["No preemption victims found for incoming pod".into()]);
    if node.lowest_priority.is_none_or(|lowest| lowest >= pod.priority) {
        return no_victims();
    }
    let mut candidates: Vec<Arc<PodInfo>> =
        node.pods.iter().filter(|one| one.priority < pod.priority).cloned().collect();
    let mut hypothetical = node.clone();
    for one in &candidates {
        hypothetical.remove_pod(&one.uid);
    }
    let fits = |changed: &NodeInfo| check_changed(pod, snapshot, node, changed, nominations);
    if let Err((_, verdict)) = fits(&hypothetical) {
        return Err(verdict.reasons().to_vec());
    }
    let local_count = candidates.len();
    Groups::complete_victims(snapshot, pod.priority, &mut candidates);
    let elsewhere = uids(&candidates[local_count..]);
    candidates.sort_by_cached_key(|one| importance(one));
    let (protected, free) = split_by_budgets(candidates, budgets);
    let violating = uids(&protected);
    let mut victims = Vec::new();
    for unit in Groups::units(snapshot.data, protected.into_iter().chain(free)) {
        let local = || unit.iter().filter(|one| !elsewhere.contains(&one.uid));
        local().for_each(|one| hypothetical.add_pod(one.clone()));
        if fits(&hypothetical).is_err() {
            for one in local() {
                hypothetical.remove_pod(&one.uid);
            }
            victims.extend(unit);
        }
    }
    let budget_violations = victims.iter().filter(|one| violating.contains(&one.uid)).count();
    victims.sort_by_key(|one| importance(one));
    Ok(Candidate { node: node.name.clone(), victims, budget_violations })
}

fn uids(pods: &[Arc<PodInfo>]) -> HashSet<String> {
    pods.iter().map(|one| one.uid.clone()).collect()
}

/// Sort key that puts the most important Pod first: by priority, then by age. The name decides last: a uid would
/// leave it to chance which Pod a disruption budget protects.
pub(crate) fn importance(pod: &PodInfo) -> (Reverse<i32>, Option<Timestamp>, Timestamp, String) {
    (Reverse(pod.priority), start_time(pod), pod.created, pod.key())
}

fn start_time(pod: &PodInfo) -> Option<Timestamp> {
    let status = pod.pod.status.as_ref()?;
    status.start_time.as_ref().map(|time| time.0)
}

/// Separates the Pods whose eviction would violate a disruption budget from the others.
pub(crate) fn split_by_budgets(
    pods: Vec<Arc<PodInfo>>,
    budgets: &[DisruptionBudget],
) -> (Vec<Arc<PodInfo>>, Vec<Arc<PodInfo>>) {
    let mut left: Vec<i32> = budgets.iter().map(|budget| budget.allowed).collect();
    pods.into_iter().partition(|pod| {
        let mut violates = false;
        for (budget, left) in budgets.iter().zip(&mut left) {
            let applies = budget.namespace == pod.namespace
                && budget.selector.matches(pod.pod.metadata.labels.as_ref());
            if applies {
                *left -= 1;
                violates |= *left < 0;
            }
        }
        violates
    })
}

/// The candidate with the fewest budget violations, then the least important and fewest victims.
fn least_harmful(candidates: Vec<Candidate>) -> Option<Candidate> {
    candidates.into_iter().min_by_key(|one| {
        let priorities = || one.victims.iter().map(|victim| i64::from(victim.priority));
        let highest = priorities().max().unwrap_or(i64::MIN);
        let sum: i64 = priorities().map(|priority| priority - i64::from(i32::MIN)).sum();
        let most_important =
            one.victims.iter().filter(|victim| i64::from(victim.priority) == highest);
        let earliest = most_important.filter_map(|victim| start_time(victim)).min();
        (one.budget_violations, highest, sum, one.victims.len(), Reverse(earliest))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{configuration::Configuration, extender::Answers, simulation::Simulation};
    use serde_json::json;

    /// The evictions for a Pod that needs two of the three CPUs of `n0`, if an extender answers with these victims.
    /// The scheduler proposes `low` and the indivisible group of `g-1` and `g-2`, which is on another node.
    fn evictions(answer: &str) -> String {
        let mut cluster = Simulation::new(&[3, 1]);
        let text = "{apiVersion: kubescheduler.config.k8s.io/v1, kind: KubeSchedulerConfiguration, \
            extenders: [{urlPrefix: 'http://127.0.0.1:1', preemptVerb: p}]}";
        cluster.state.configure(Configuration::of_file(text).unwrap().profiles);
        cluster.group("g", 2, json!({"spec": {"disruptionMode": {"all": {}}}}));
        for (names, node, priority) in [("low g-1", "n0", 0), ("g-2", "n1", 0), ("middle", "n0", 1)]
        {
            cluster.add(names, 1, &json!({"spec": {"nodeName": node, "priority": priority}}));
        }
        cluster.add("high", 2, &json!({"spec": {"priority": 5}}));
        assert_eq!(cluster.run(), "", "the extender is asked first");
        let uids = answer.split(' ').map(str::to_owned).collect();
        let advice = Advice { victims: Some([("n0".into(), uids)].into()), ..Advice::default() };
        let pod = cluster.state.queue.get("high").unwrap().clone();
        cluster.state.consulted(&pod, Answers([("high".into(), advice)].into()));
        cluster.run()
    }

    #[test]
    fn an_extender_may_confirm_or_replace_victims() {
        assert_eq!(evictions("low g-1 g-2"), "!g-1 !g-2 !low");
        assert_eq!(evictions("low middle"), "!low !middle");
    }

    #[test]
    fn an_extender_causes_no_useless_eviction_and_splits_no_group() {
        assert_eq!(evictions(""), "");
        assert_eq!(evictions("low"), "");
        assert_eq!(evictions("low g-1"), "");
    }
}
