//! Known histories, and random ones compared with a brute-force search.

use super::*;
use crate::history::{Action, Seen, disorder, settled};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);

/// Operation on register 0 by a new client.
fn operation(called: u64, returned: u64, action: Action, outcome: Outcome) -> Operation {
    Operation { client: 0, key: 0, action, outcome, called, returned }
}

fn put(called: u64, returned: u64, value: u64, revision: i64) -> Operation {
    operation(called, returned, Action::Put(value), Outcome::Written(revision))
}

fn lost_put(called: u64, value: u64) -> Operation {
    operation(called, 0, Action::Put(value), Outcome::Unknown)
}

fn get(called: u64, returned: u64, seen: Option<(u64, i64)>) -> Operation {
    operation(called, returned, Action::Get, Outcome::Read(seen.map(of)))
}

fn of((value, revision): (u64, i64)) -> Seen {
    Seen { value, revision }
}

/// Whether a history is linearizable, which settling must not change.
fn holds(operations: &[Operation]) -> bool {
    let verdict = check(operations, SEARCH_TIMEOUT);
    assert_ne!(verdict, Verdict::Unknown);
    let holds = verdict == Verdict::Linearizable;
    let other = check(&settled(operations), SEARCH_TIMEOUT) == Verdict::Linearizable;
    assert_eq!(other, holds, "settled: {operations:?}");
    holds
}

#[test]
fn read_returns_the_last_write_or_a_concurrent_one() {
    assert!(holds(&[]));
    assert!(holds(&[get(0, 1, None), put(2, 3, 7, 2), get(4, 5, Some((7, 2)))]));
    let concurrent = |seen| holds(&[put(0, 1, 1, 2), put(2, 9, 2, 3), get(3, 4, Some(seen))]);
    assert!(concurrent((1, 2)));
    assert!(concurrent((2, 3)));
}

#[test]
fn stale_read_is_a_violation() {
    assert!(!holds(&[put(0, 1, 1, 2), put(2, 3, 2, 3), get(4, 5, Some((1, 2)))]));
    assert!(!holds(&[put(0, 1, 1, 2), get(2, 3, None)]));
    // Two reads during a write: after one has seen it, a later one must, too.
    let write = put(0, 9, 1, 2);
    assert!(holds(&[write, get(1, 2, None), get(3, 4, Some((1, 2)))]));
    assert!(!holds(&[write, get(1, 2, Some((1, 2))), get(3, 4, None)]));
}

#[test]
fn lost_write_is_a_violation() {
    let after = |seen| holds(&[put(0, 1, 1, 2), put(2, 3, 2, 3), put(2, 3, 3, 4), get(4, 5, seen)]);
    assert!(after(Some((3, 4))));
    assert!(!after(Some((2, 3))), "the revisions show which write was last");
    assert!(!after(None));
}

#[test]
fn only_one_of_two_equal_swaps_succeeds() {
    let swap = |called, new, revision| {
        let action = Action::SwapValue { expected: 1, new };
        operation(called, called + 1, action, Outcome::Written(revision))
    };
    assert!(holds(&[put(0, 1, 1, 2), swap(2, 2, 3), get(4, 5, Some((2, 3)))]));
    assert!(!holds(&[put(0, 1, 1, 2), swap(2, 2, 3), swap(2, 3, 4)]), "a double effect");
    let create = |new, revision| {
        let action = Action::SwapRevision { expected: 0, new };
        operation(0, 9, action, Outcome::Written(revision))
    };
    assert!(holds(&[create(1, 2)]));
    assert!(!holds(&[create(1, 2), create(2, 3)]));
}

#[test]
fn failed_swap_observes_the_register() {
    let refused = |expected, seen: Option<(u64, i64)>| {
        let action = Action::SwapRevision { expected, new: 9 };
        let swap = operation(2, 3, action, Outcome::Refused(seen.map(of)));
        holds(&[put(0, 1, 1, 2), swap])
    };
    assert!(refused(5, Some((1, 2))));
    assert!(refused(0, Some((1, 2))));
    assert!(!refused(2, Some((1, 2))), "it should have been done");
    assert!(!refused(5, None), "the register was not empty");
}

#[test]
fn deletion_succeeds_once() {
    let gone = Outcome::Deleted { old: of((1, 2)), revision: 3 };
    let delete = |called, outcome| operation(called, called + 1, Action::Delete, outcome);
    let (first, nothing) = (delete(2, gone), delete(4, Outcome::Nothing));
    assert!(holds(&[put(0, 1, 1, 2), first, nothing, get(6, 7, None)]));
    assert!(!holds(&[put(0, 1, 1, 2), nothing]));
    assert!(!holds(&[put(0, 1, 1, 2), first, delete(4, gone)]));
    assert!(!holds(&[put(0, 1, 1, 2), first, get(4, 5, Some((1, 2)))]));
    // A deletion without a response may have happened or not.
    let lost = operation(2, 0, Action::Delete, Outcome::Unknown);
    assert!(holds(&[put(0, 1, 1, 2), lost, get(3, 4, None)]));
    assert!(holds(&[put(0, 1, 1, 2), lost, get(3, 4, Some((1, 2)))]));
    assert!(holds(&[put(0, 1, 1, 2), lost, get(3, 4, Some((1, 2))), get(5, 6, None)]));
    assert!(!holds(&[put(0, 1, 1, 2), lost, get(3, 4, None), get(5, 6, Some((1, 2)))]));
}

#[test]
fn write_without_a_response_takes_effect_once_or_never() {
    let lost = lost_put(0, 1);
    let see = |at, seen| get(at, at + 1, seen);
    assert!(holds(&[lost, see(2, None)]), "it did not happen");
    assert!(holds(&[lost, see(2, Some((1, 2)))]), "it did");
    assert!(holds(&[lost, see(2, None), see(4, Some((1, 2)))]), "it did later");
    assert!(!holds(&[lost, see(2, Some((1, 2))), see(4, None)]), "it cannot be undone");
    let other = put(4, 5, 2, 3);
    assert!(holds(&[lost, see(2, None), other, see(6, Some((1, 4)))]), "after another one");
    let twice = [lost, see(2, Some((1, 2))), other, see(6, Some((1, 4)))];
    assert!(!holds(&twice), "it happened twice");
    assert!(!holds(&[see(2, Some((1, 2))), lost_put(4, 1)]), "a read can't observe a later write");
}

#[test]
fn revisions_of_writes_increase() {
    assert!(!holds(&[put(0, 1, 1, 2), get(2, 3, Some((1, 3)))]));
    assert!(!holds(&[put(0, 1, 1, 5), put(2, 3, 2, 4)]));
    assert!(!holds(&[lost_put(0, 1), get(2, 3, Some((1, 2))), get(2, 3, Some((1, 3)))]));
}

#[test]
fn registers_are_checked_separately() {
    let elsewhere = |one: Operation| Operation { key: 1, ..one };
    let good = [put(0, 1, 1, 2), elsewhere(get(2, 3, None))];
    assert!(holds(&good));
    assert!(!holds(&[good[0], good[1], elsewhere(get(4, 5, Some((1, 2))))]));
}

#[test]
fn violation_names_the_operation() {
    let history = [put(0, 1, 1, 2), put(2, 3, 2, 3), get(4, 5, Some((1, 2)))];
    let Verdict::Violation(text) = check(&history, SEARCH_TIMEOUT) else { panic!("a stale read") };
    assert!(text.starts_with("after 2 of 3 operations"), "{text}");
    assert!(text.contains("Read(Some(Seen { value: 1, revision: 2 }))"), "{text}");
}

#[test]
fn search_without_time_is_unknown() {
    // Many writes of the same value can't be settled: 2^30 sets of linearized operations.
    let mut history: Vec<Operation> = (0..30).map(|at| lost_put(at, at / 2)).collect();
    history.push(get(100, 101, Some((77, 2))));
    assert_eq!(check(&settled(&history), Duration::ZERO), Verdict::Unknown);
}

/// Brute-force search over all orders.
fn any_order(register: Register, left: &[Operation]) -> bool {
    if left.iter().all(|one| one.outcome == Outcome::Unknown) {
        return true;
    }
    (0..left.len()).any(|at| {
        let one = left[at];
        let too_late = left
            .iter()
            .any(|other| other.outcome != Outcome::Unknown && other.returned < one.called);
        let mut rest = left.to_vec();
        rest.remove(at);
        !too_late && register.after(&one).is_some_and(|next| any_order(next, &rest))
    })
}

/// History of a simulated register, with one response falsified in some cases.
fn random_history(random: &mut StdRng) -> Vec<Operation> {
    let count: u64 = random.random_range(2..7);
    let mut moments: Vec<(u64, u64)> =
        (0..count).map(|at| (at * 10 + 5, random.random_range(0..30))).collect();
    let mut now: Option<Seen> = None;
    let mut revision = 1;
    let mut history = Vec::new();
    for (value, (moment, width)) in (1..).zip(moments.drain(..)) {
        let action = match random.random_range(0..6) {
            0 | 1 => Action::Get,
            2 => Action::Put(value),
            3 => Action::Delete,
            4 if now.is_some() => {
                Action::SwapValue { expected: now.map_or(0, |seen| seen.value), new: value }
            }
            _ => Action::SwapRevision { expected: now.map_or(0, |seen| seen.revision), new: value },
        };
        let happens = random.random_bool(0.8);
        let outcome = match (action, now) {
            (Action::Get, _) => Outcome::Read(now),
            (Action::Delete, None) => Outcome::Nothing,
            _ if !happens => Outcome::Unknown,
            (Action::Delete, Some(old)) => {
                revision += 1;
                now = None;
                Outcome::Deleted { old, revision }
            }
            _ => {
                revision += 1;
                now = Some(of((value, revision)));
                Outcome::Written(revision)
            }
        };
        let outcome = if random.random_bool(0.25) { Outcome::Unknown } else { outcome };
        let called = moment.saturating_sub(random.random_range(0..30));
        history.push(operation(called, moment + width, action, outcome));
    }
    if random.random_bool(0.9) {
        let at = random.random_range(0..history.len());
        let seen = now.map(|seen| Seen { value: seen.value.saturating_sub(1), ..seen });
        if history[at].action == Action::Get {
            history[at].outcome = Outcome::Read(seen.filter(|_| random.random_bool(0.5)));
        } else {
            history[at].returned = history[at].called;
        }
    }
    history
}

#[test]
fn search_agrees_with_brute_force() {
    let mut random = StdRng::seed_from_u64(4);
    let mut counts = [0, 0];
    for _ in 0..4000 {
        let history = random_history(&mut random);
        let expected = any_order(Register::default(), &history);
        assert_eq!(holds(&history), expected, "{history:?}");
        counts[usize::from(expected)] += 1;
    }
    assert!(counts.iter().all(|count| *count > 300), "both kinds: {counts:?}");
}

#[test]
fn revisions_follow_real_time_across_registers() {
    let elsewhere = |one: Operation| Operation { key: 1, ..one };
    let (first, second) = (put(0, 5, 1, 3), elsewhere(put(3, 8, 2, 2)));
    assert_eq!(disorder(&[first, second]), vec![], "they overlap");
    let later = elsewhere(put(6, 8, 2, 2));
    assert_eq!(disorder(&[first, later]), vec![(first, later)]);
    let same = elsewhere(put(3, 8, 2, 3));
    assert_eq!(disorder(&[first, same]), vec![(first, same)]);
}
