//! Checks of the ledger: no acknowledged write lost, no stale read, no gap in a watch.

use crate::history::{Operation, Outcome, disorder, settled};
use crate::linearizable::{self, Verdict};
use crate::report::{Check, CheckReport};
use std::{collections::BTreeSet, time::Duration};

const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);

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
    fn writes(&self) -> impl Iterator<Item = (&Operation, u64, i64)> {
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

    pub(crate) fn stale_reads(&self) -> CheckReport {
        let reads =
            self.operations.iter().filter(|one| matches!(one.outcome, Outcome::Read(_))).count();
        let (violation, doubt) =
            match linearizable::check(&settled(&self.operations), SEARCH_TIMEOUT) {
                Verdict::Linearizable => (None, (reads == 0).then_some("no read succeeded")),
                Verdict::Violation(text) => (Some(self.outdated_read().unwrap_or(text)), None),
                Verdict::Unknown => (None, Some("the search for a linearization gave up")),
            };
        CheckReport::new(Check::StaleRead, format!("{reads} reads, linearizable"), violation)
            .doubted(doubt)
    }

    /// Explains the most common violation in plain words.
    fn outdated_read(&self) -> Option<String> {
        let mut operations = self.operations.clone();
        operations.sort_by_key(|one| one.key);
        let pages = operations.chunk_by(|a, b| a.key == b.key);
        pages.flat_map(|page| page.iter().map(move |one| (page, one))).find_map(|(page, read)| {
            let Outcome::Read(seen) = read.outcome else { return None };
            let found = seen.map(|seen| seen.revision);
            let write = page
                .iter()
                .find(|one| one.returned < read.called && one.outcome.revision() > found)?;
            let revision = write.outcome.revision()?;
            Some(format!(
                "a read from {} lacks revision {revision}, acknowledged by {}",
                self.origin(read),
                self.origin(write)
            ))
        })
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
