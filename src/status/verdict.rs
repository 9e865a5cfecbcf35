//! The first line of `trireme status`, and the problems below it.

use serde::Serialize;

use super::{MemberRow, NodeRow};
use crate::machine::health::{Checked, Problem};

/// Number of unready nodes that are named.
const NAMED_NODES: usize = 5;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Health {
    Healthy,
    Degraded,
    #[default]
    NoQuorum,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Verdict {
    pub health: Health,
    pub summary: String,
    /// Masters that may still fail; `null` without a quorum, and on a node.
    failure_tolerance: Option<usize>,
    pub problems: Vec<Problem>,
}

impl Verdict {
    /// `vacant` names the components whose Lease has no holder.
    pub(super) fn of_cluster(
        members: &[MemberRow],
        nodes: Result<&[NodeRow], String>,
        vacant: &[&str],
        is_dev: bool,
    ) -> Self {
        let voters = || members.iter().filter(|member| !member.is_learner);
        let (total, working) =
            (voters().count(), voters().filter(|member| member.has_quorum).count());
        let mut problems: Vec<Problem> =
            members.iter().filter_map(|member| problem(member, working > 0, is_dev)).collect();
        if working == 0 {
            let responding = voters().filter(|member| !member.id.is_empty()).count();
            problems.push(Problem::new(
                "nothing can be read or changed until a majority of the masters reach each other",
                "if the others are lost for good, run on a survivor: trireme recover",
            ));
            let summary = format!(
                "no quorum: {responding} of {total} masters respond, {} needed",
                majority(total)
            );
            return Self { summary, problems, ..Self::default() };
        }
        problems.extend(of_nodes(nodes));
        problems.extend(vacant.iter().map(|name| {
            Problem::new(
                format!("{name} has no leader"),
                format!("see: kubectl -n kube-system describe lease {name}"),
            )
        }));
        let tolerance = working.saturating_sub(majority(total));
        let (health, word) = with_quorum(&problems);
        let summary = format!("{word}: {working} of {total} masters work, {tolerance} may fail");
        Self { health, summary, failure_tolerance: Some(tolerance), problems }
    }

    /// Puts problems of this machine before those of the cluster, which they may cause.
    pub(super) fn add_local(&mut self, problems: Vec<Problem>) {
        if self.health == Health::Healthy {
            let (health, word) = with_quorum(&problems);
            self.summary = self.summary.replacen("healthy", word, 1);
            self.health = health;
        }
        self.problems.splice(..0, problems);
    }

    /// Verdict of a node, or of a master with the error of its connection to the store.
    pub(super) fn of_machine(checked: Vec<Checked>, store: Option<anyhow::Error>) -> Self {
        let mut problems: Vec<Problem> =
            checked.into_iter().filter_map(|(_, result)| result.err()).collect();
        if let Some(error) = store {
            problems
                .push(Problem::new(format!("{error:#}"), "on each master: trireme service status"));
            return Self {
                summary: "no quorum: this machine reaches no master".to_owned(),
                problems,
                ..Self::default()
            };
        }
        let (health, word) = with_quorum(&problems);
        let summary = format!("{word}: this node; run this on a master to see the cluster");
        Self { health, summary, failure_tolerance: None, problems }
    }
}

fn with_quorum(problems: &[Problem]) -> (Health, &'static str) {
    if problems.is_empty() { (Health::Healthy, "healthy") } else { (Health::Degraded, "degraded") }
}

fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// Whether the removal of a machine leaves the other masters the quorum that they have.
pub(super) fn is_dispensable(members: &[MemberRow], name: &str) -> bool {
    let voters = members.iter().filter(|member| !member.is_learner);
    let (removed, others): (Vec<_>, Vec<_>) = voters.partition(|member| member.name == name);
    let working =
        |members: &[&MemberRow]| members.iter().filter(|member| member.has_quorum).count();
    working(&removed) == 0 || others.is_empty() || working(&others) >= majority(others.len())
}

fn problem(member: &MemberRow, has_quorum: bool, is_dev: bool) -> Option<Problem> {
    let name = &member.name;
    let look = match (is_dev, member.cut, member.pid) {
        (true, true, _) => format!("run: trireme host heal {name}"),
        (true, false, None) => format!("run: trireme host start {name}"),
        (true, false, Some(_)) => format!("see the log of {name} in the data directory"),
        (false, ..) => format!("on {name}: trireme service status"),
    };
    let or_forget = match has_quorum && !is_dev {
        true => format!("{look}; if it is lost for good: trireme forget {name}"),
        false => look.clone(),
    };
    let (cause, remedy) = if member.id.is_empty() {
        (format!("is {}", member.role), or_forget)
    } else if member.is_learner {
        ("is joining and has no vote yet".to_owned(), or_forget)
    } else if !member.store.errors.is_empty() {
        (format!("reports: {}", member.store.errors.join(", ")), look)
    } else if !member.has_quorum {
        ("reaches no majority of the masters".to_owned(), look)
    } else {
        (format!("serves no clients: {}", member.api_error.as_ref()?), look)
    };
    Some(Problem::new(format!("master {name} {cause}"), remedy))
}

fn of_nodes(nodes: Result<&[NodeRow], String>) -> Option<Problem> {
    let nodes = match nodes {
        Ok(nodes) => nodes,
        Err(error) => {
            return Some(Problem::new(
                format!("nodes can't be listed: {error}"),
                "see: kubectl get nodes",
            ));
        }
    };
    let unready: Vec<&str> =
        nodes.iter().filter(|node| !node.ready).map(|node| node.name.as_str()).collect();
    let remedy = format!("see: kubectl describe node {}", unready.first()?);
    let named = unready[..unready.len().min(NAMED_NODES)].join(", ");
    Some(Problem::new(
        format!("{} of {} nodes not Ready: {named}", unready.len(), nodes.len()),
        remedy,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members `m0`, `m1` …: `+` works, `-` is unreachable, `?` has no quorum, `l` is a learner.
    fn members(states: &str) -> Vec<MemberRow> {
        let row = |(number, state)| MemberRow {
            name: format!("m{number}"),
            id: if state == '-' { String::new() } else { "1".into() },
            has_quorum: state == '+',
            is_learner: state == 'l',
            ..MemberRow::default()
        };
        states.chars().enumerate().map(row).collect()
    }

    #[test]
    fn the_summary_counts_the_voters_that_may_fail() {
        for (states, expected) in [
            ("+", "healthy: 1 of 1 masters work, 0 may fail"),
            ("++++", "healthy: 4 of 4 masters work, 1 may fail"),
            ("++-", "degraded: 2 of 3 masters work, 0 may fail"),
            ("++++?", "degraded: 4 of 5 masters work, 1 may fail"),
            ("++l", "degraded: 2 of 2 masters work, 0 may fail"),
            ("?--", "no quorum: 1 of 3 masters respond, 2 needed"),
        ] {
            assert_eq!(
                Verdict::of_cluster(&members(states), Ok(&[]), &[], false).summary,
                expected
            );
        }
    }

    #[test]
    fn an_unready_node_and_a_vacant_lease_degrade_the_cluster() {
        let nodes = [NodeRow { name: "n".into(), pid: None, ready: false, cut: false }];
        let verdict = Verdict::of_cluster(&members("+"), Ok(&nodes), &["kube-scheduler"], false);
        assert_eq!((verdict.health, verdict.problems.len()), (Health::Degraded, 2));
    }

    #[test]
    fn a_stopped_service_of_this_machine_degrades_a_healthy_cluster() {
        let mut verdict = Verdict::of_cluster(&members("+"), Ok(&[]), &[], false);
        verdict.add_local(Vec::new());
        assert_eq!(verdict.health, Health::Healthy);
        verdict.add_local(vec![Problem::new("the node service is not running", "start it")]);
        assert_eq!((verdict.health, verdict.problems.len()), (Health::Degraded, 1));
        assert_eq!(verdict.summary, "degraded: 1 of 1 masters work, 0 may fail");
    }

    #[test]
    fn a_master_that_the_quorum_needs_is_not_dispensable() {
        for (states, expected) in [
            ("+++", true),
            ("++-", false),
            ("-++", true),
            ("++", true),
            ("+", true),
            ("+++--", false),
        ] {
            assert_eq!(is_dispensable(&members(states), "m0"), expected, "{states}");
        }
    }
}
