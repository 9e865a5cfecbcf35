//! Membership changes: majorities of consecutive memberships overlap, acknowledged changes last,
//! removed members do not lead, their ids do not return, and in the end all members agree on one set of voters.

use std::collections::BTreeSet;

use proto::peer::Membership;

use crate::evidence::Evidence;

type Voters = Vec<BTreeSet<u64>>;

pub(super) fn violations(evidence: &Evidence) -> Vec<String> {
    let mut violations = Vec::new();
    let configs = evidence.memberships();
    let mut removed_ids = BTreeSet::<u64>::new();
    for pair in configs.windows(2) {
        let (one, other) = (&pair[0], &pair[1]);
        let (before, after) = (ids(one.1), ids(other.1));
        let reused = after.iter().filter(|id| removed_ids.remove(*id));
        violations.extend(reused.map(|id| format!("id {id:x} is reused at {}", other.0)));
        removed_ids.extend(before.difference(&after).copied());
        if !overlap(&voters(one.1), &voters(other.1)) && !evidence.forced.contains(&other.0) {
            violations.push(format!("majorities do not overlap: {one:x?}, then {other:x?}"));
        }
    }
    for removed in evidence.changes.iter().filter(|change| !change.adds) {
        let Some(done) = removed.done else { continue };
        let late = evidence.new_leaders.iter().find(|o| o.leader == removed.id && o.at > done);
        violations.extend(late.map(|new_leader| {
            format!("{:x}, removed at {done} ms, leads term {}", removed.id, new_leader.term)
        }));
    }
    if evidence.is_joint() {
        violations.push("the last membership is joint".to_owned());
    }
    violations.extend(ends(evidence));
    violations
}

fn ids(config: &Membership) -> BTreeSet<u64> {
    config.members.iter().map(|member| member.id).collect()
}

fn voters(config: &Membership) -> Voters {
    config.configs.iter().map(|voters| voters.ids.iter().copied().collect()).collect()
}

/// Whether all majorities of one membership overlap with all of the other: both have a common set
/// of voters, or sets that differ by one voter.
fn overlap(one: &Voters, other: &Voters) -> bool {
    let near = |a: &BTreeSet<u64>, b: &BTreeSet<u64>| a.symmetric_difference(b).count() <= 1;
    one.iter().any(|a| other.iter().any(|b| near(a, b)))
}

/// Violations in the final memberships.
fn ends(evidence: &Evidence) -> Vec<String> {
    let mut violations = Vec::new();
    for end in &evidence.final_states {
        for change in evidence.changes.iter().filter(|change| change.done.is_some()) {
            let undone = |other: &&crate::evidence::Change| {
                other.id == change.id && other.adds != change.adds
            };
            let may_be_undone = change.adds && evidence.changes.iter().any(|c| undone(&c));
            if !may_be_undone && end.members.contains(&change.id) != change.adds {
                violations.push(format!("member {} does not know of {change:x?}", end.member));
            }
        }
        if evidence.final_states.first().is_some_and(|first| first.members != end.members) {
            violations.push(format!("members differ: {end:x?}"));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::{Change, Committed, FinalState, NewLeader, Stored};
    use proto::peer::Voters as Ids;

    fn config(sets: &[&[u64]]) -> Membership {
        let configs = sets.iter().map(|ids| Ids { ids: ids.to_vec() }).collect();
        let member = |id| proto::peer::Member { id, ..Default::default() };
        Membership { configs, members: sets.concat().into_iter().map(member).collect() }
    }

    fn changed(configs: &[Membership]) -> Evidence {
        let stored = |(at, config): (usize, &Membership)| Stored {
            member: 0,
            index: at as u64,
            term: 1,
            before: None,
            hash: 0,
            config: Some(config.clone()),
        };
        let committed = |at: usize| Committed { at: 0, member: 0, index: at as u64, term: 1 };
        Evidence {
            stored: configs.iter().enumerate().map(stored).collect(),
            committed: (0..configs.len()).map(committed).collect(),
            ..Evidence::default()
        }
    }

    #[test]
    fn consecutive_majorities_must_overlap() {
        let check = |configs: &[Membership]| violations(&changed(configs)).len();
        assert_eq!(check(&[config(&[&[1, 2, 3]]), config(&[&[1, 2, 3, 4]])]), 0);
        let joint = config(&[&[1, 2, 3], &[3, 4, 5]]);
        assert_eq!(check(&[config(&[&[1, 2, 3]]), joint, config(&[&[3, 4, 5]])]), 0);
        assert_eq!(check(&[config(&[&[1, 2, 3]]), config(&[&[1, 4, 5]])]), 1);
    }

    #[test]
    fn a_reused_id_and_an_incomplete_change_are_violations() {
        let (two, three) = (config(&[&[1, 2]]), config(&[&[1, 2, 3]]));
        let reused = changed(&[three.clone(), two.clone(), three]);
        assert_eq!(violations(&reused), ["id 3 is reused at 2"]);
        let incomplete = changed(&[two, config(&[&[1, 2], &[1, 2, 3]])]);
        assert_eq!(violations(&incomplete), ["the last membership is joint"]);
    }

    #[test]
    fn lost_changes_and_removed_leaders_are_violations() {
        let change = |id, adds, done| Change { id, adds, done };
        let held = |members: &[u64]| FinalState {
            members: members.iter().copied().collect(),
            ..FinalState::default()
        };
        let check = |changes: &[Change], final_states: &[FinalState], at| {
            let new_leader = NewLeader { at, leader: 3, term: 9, first: 0, terms: Vec::new() };
            let (changes, final_states) = (changes.to_vec(), final_states.to_vec());
            violations(&Evidence {
                changes,
                final_states,
                new_leaders: vec![new_leader],
                ..Evidence::default()
            })
            .len()
        };
        let removed = change(3, false, Some(10));
        assert_eq!(check(&[removed], &[held(&[1, 2])], 5), 0);
        assert_eq!(check(&[removed], &[held(&[1, 2])], 15), 1);
        assert_eq!(check(&[removed], &[held(&[1, 2, 3])], 5), 1);
        assert_eq!(check(&[change(4, true, Some(1))], &[held(&[1, 2])], 5), 1);
        assert_eq!(check(&[change(4, true, None)], &[held(&[1, 2])], 5), 0);
        assert_eq!(check(&[], &[held(&[1, 2]), held(&[1])], 5), 1);
    }
}
