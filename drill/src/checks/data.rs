//! Checks of the ledger: no acknowledged write lost, no stale read, no gap in a watch.

use crate::history::{Operation, Outcome, disorder, settled};
use crate::report::{Check, CheckReport};
use std::{collections::BTreeSet, time::Duration};

/// Operations and watch events of all clients.
#[derive(Clone, Default)]
pub(crate) struct Journal {
    /// Name of each client's server.
    pub servers: Vec<String>,
    pub operations: Vec<Operation>,
    pub watches: Vec<Watched>,
    /// Revision and page of the newest acknowledged write.
    pub newest: Option<(i64, usize)>,
}

/// Events of a watch, across its reconnections.
#[derive(Clone)]
pub(crate) struct Watched {
    pub client: usize,
    pub after: i64,
    pub revisions: Vec<i64>,
}

impl Watched {
    pub(crate) fn position(&self) -> i64 {
        self.revisions.last().copied().unwrap_or(self.after)
    }
}

impl Journal {
    /// Acknowledged writes, with their values and revisions.
    pub(crate) fn writes(&self) -> impl Iterator<Item = (&Operation, u64, i64)> {
        self.operations
            .iter()
            .filter_map(|one| Some((one, one.action.writes()?, one.outcome.revision()?)))
    }

    fn origin(&self, operation: &Operation) -> String {
        format!(
            "{} at {:.2?}",
            self.servers[operation.client],
            Duration::from_nanos(operation.returned)
        )
    }

    /// `entries` are those of each server, read after the end of this journal; `None` where that failed.
    pub(crate) fn lost_writes(&self, entries: &[Option<BTreeSet<u64>>]) -> CheckReport {
        let lost = self.writes().filter_map(|(write, value, revision)| {
            let server = entries
                .iter()
                .position(|found| found.as_ref().is_some_and(|found| !found.contains(&value)))?;
            Some(format!(
                "{} lacks revision {revision}, acknowledged by {}",
                self.servers[server],
                self.origin(write)
            ))
        });
        let evidence = format!("{} writes, read back from every server", self.writes().count());
        let unread = entries.iter().position(Option::is_none);
        CheckReport::new(Check::LostWrite, evidence, lost).doubted(
            unread.map(|server| {
                format!("the writes could not be read from {}", self.servers[server])
            }),
        )
    }

    /// Checks linearizability. Values are unique and revisions give the order of the writes, so it takes no search,
    /// which would be exponential in the requests that a long pause keeps open.
    pub(crate) fn stale_reads(&self) -> CheckReport {
        let mut operations = settled(&self.operations);
        operations.sort_by_key(|one| one.key);
        let reads = operations.iter().filter(|one| matches!(one.outcome, Outcome::Read(_))).count();
        let pages = operations.chunk_by(|a, b| a.key == b.key);
        let violations =
            pages.flat_map(|page| page.iter().filter_map(move |one| self.contradiction(one, page)));
        CheckReport::new(Check::StaleRead, format!("{reads} reads, linearizable"), violations)
            .doubted((reads == 0).then_some("no read succeeded"))
    }

    /// Reason why an operation can't have taken effect at its revision.
    fn contradiction(&self, operation: &Operation, page: &[Operation]) -> Option<String> {
        if let Some(seen) = operation.outcome.seen() {
            let source = (Some(seen.value), Some(seen.revision));
            let write =
                page.iter().find(|one| (one.action.writes(), one.outcome.revision()) == source);
            if write.is_none_or(|write| operation.returned < write.called) {
                return Some(format!(
                    "a read from {} has a revision {} that no write made",
                    self.origin(operation),
                    seen.revision
                ));
            }
        }
        let revision = |one: &Operation| {
            one.outcome.revision().or(one.outcome.seen().map(|seen| seen.revision))
        };
        let newer = page
            .iter()
            .find(|one| one.returned < operation.called && revision(one) > revision(operation))?;
        Some(format!(
            "a response of {} lacks revision {}, returned by {}",
            self.origin(operation),
            revision(newer)?,
            self.origin(newer)
        ))
    }

    pub(crate) fn watch_gaps(&self) -> CheckReport {
        let written: BTreeSet<i64> = self.writes().map(|(_, _, revision)| revision).collect();
        let (mut violations, mut events) = (Vec::new(), 0);
        for watch in &self.watches {
            let (server, mut last) = (&self.servers[watch.client], watch.after);
            for &revision in &watch.revisions {
                if revision <= last {
                    violations.push(format!(
                        "the watch at {server} got revision {revision} after {last}"
                    ));
                } else if let Some(missed) = written.range(last + 1..revision).next() {
                    violations.push(format!("the watch at {server} skipped revision {missed}"));
                }
                last = last.max(revision);
            }
            events += watch.revisions.len();
        }
        CheckReport::new(
            Check::WatchGap,
            format!("{events} events, complete and in order"),
            violations,
        )
    }

    /// Writes whose revisions contradict each other, as they do if two leaders of the store acknowledge writes.
    pub(crate) fn forks(&self) -> Vec<String> {
        let describe = |one: &Operation| {
            format!(
                "revision {} by {}",
                one.outcome.revision().unwrap_or_default(),
                self.origin(one)
            )
        };
        let pairs = disorder(&self.operations).into_iter();
        pairs
            .map(|(first, second)| {
                format!("{} was acknowledged after {}", describe(&second), describe(&first))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Action, Seen};
    use crate::report::Status::{Failed, Inconclusive, Passed};

    /// Two writes, one without a response, and a last operation.
    fn journal(action: Action, outcome: Outcome, revisions: &[i64]) -> Journal {
        let all = [
            (Action::Put(1), Outcome::Written(11)),
            (Action::Put(2), Outcome::Written(12)),
            (Action::Put(3), Outcome::Unknown),
            (action, outcome),
        ];
        let operations = all.into_iter().zip(0..).map(|((action, outcome), at)| Operation {
            client: 0,
            key: 0,
            action,
            outcome,
            called: at * 2,
            returned: at * 2 + 1,
        });
        let watches = vec![Watched { client: 0, after: 10, revisions: revisions.to_vec() }];
        Journal {
            servers: vec!["m1".into()],
            operations: operations.collect(),
            watches,
            newest: None,
        }
    }

    #[test]
    fn only_acknowledged_writes_can_be_lost() {
        let journal = journal(Action::Get, Outcome::Unknown, &[]);
        let found = [Some([1, 2].into()), Some([2, 3].into()), None];
        assert_eq!(
            found.map(|entries| journal.lost_writes(&[entries]).status),
            [Passed, Failed, Inconclusive]
        );
    }

    #[test]
    fn a_read_of_an_overwritten_value_is_stale() {
        let read = |(value, revision)| {
            journal(Action::Get, Outcome::Read(Some(Seen { value, revision })), &[]).stale_reads()
        };
        let reports = [(1, 11), (2, 12), (3, 13)].map(read);
        assert!(reports[0].violations[0].contains("lacks revision 12"));
        assert_eq!(reports.map(|one| one.status), [Failed, Passed, Passed]);
    }

    #[test]
    fn the_check_of_reads_agrees_with_the_search_for_a_linearization() {
        use crate::linearizable::{Verdict, check};
        use rand::{RngExt as _, SeedableRng, rngs::Xoshiro256PlusPlus};
        let (mut random, mut valid) = (Xoshiro256PlusPlus::seed_from_u64(1), 0);
        for _ in 0..2000 {
            let operation = |at: u64| {
                let (value, called) = (random.random_range(0..4u64), random.random_range(0..10u64));
                let seen = (value > 0).then_some(Seen { value, revision: value.cast_signed() });
                let (action, outcome) = match (at, value) {
                    (4.., _) => (Action::Get, Outcome::Read(seen)),
                    (_, 0) => (Action::Put(at), Outcome::Unknown),
                    _ => (Action::Put(at), Outcome::Written(at.cast_signed())),
                };
                Operation {
                    client: 0,
                    key: 0,
                    action,
                    outcome,
                    called,
                    returned: called + random.random_range(1..10u64),
                }
            };
            let journal = Journal {
                servers: vec!["m1".into()],
                operations: (1..7).map(operation).collect(),
                ..Journal::default()
            };
            let is_valid =
                check(&journal.operations, Duration::from_secs(600)) == Verdict::Linearizable;
            assert_eq!(
                journal.stale_reads().status == Passed,
                is_valid,
                "{:?}",
                journal.operations
            );
            valid += usize::from(is_valid);
        }
        assert!((100..1900).contains(&valid), "{valid}");
    }

    #[test]
    fn watches_may_lag_but_neither_skip_nor_repeat() {
        let status = |revisions: &[i64]| {
            journal(Action::Get, Outcome::Unknown, revisions).watch_gaps().status
        };
        assert_eq!(
            [status(&[11]), status(&[11, 12, 20]), status(&[12]), status(&[11, 11])],
            [Passed, Passed, Failed, Failed]
        );
    }

    #[test]
    fn a_revision_that_is_acknowledged_twice_is_a_fork() {
        let is_forked =
            |revision| !journal(Action::Put(4), Outcome::Written(revision), &[]).forks().is_empty();
        assert!(is_forked(12) && !is_forked(13));
    }
}
