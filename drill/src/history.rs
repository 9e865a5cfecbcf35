//! Operations of clients on registers with their outcomes: the input of the linearizability check.
//!
//! Each key of a store is a register. A write without a response may take effect at any time after
//! its call, or never. [`settled`] resolves such writes by the observations of other clients, which
//! keeps the search short.

use std::collections::{BTreeMap, BTreeSet};

/// Requested operation on a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Get,
    /// Writes a value.
    Put(u64),
    Delete,
    /// Writes a value if the register has an expected one.
    SwapValue {
        expected: u64,
        new: u64,
    },
    /// Writes a value if the register was last modified at an expected revision.
    SwapRevision {
        /// Expected revision; 0 is an absent key.
        expected: i64,
        new: u64,
    },
}

impl Action {
    /// Value that the operation writes.
    pub fn writes(self) -> Option<u64> {
        match self {
            Self::Put(value) => Some(value),
            Self::SwapValue { new, .. } | Self::SwapRevision { new, .. } => Some(new),
            Self::Get | Self::Delete => None,
        }
    }
}

/// Observed state of an existing register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seen {
    pub value: u64,
    /// Revision of the last write.
    pub revision: i64,
}

/// Outcome of an operation according to its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Result of a get; `None` if the key is absent.
    Read(Option<Seen>),
    /// A put or swap succeeded at this revision.
    Written(i64),
    /// The condition of a swap failed, with the current state.
    Refused(Option<Seen>),
    /// A deletion succeeded.
    Deleted {
        /// State before the deletion.
        old: Seen,
        /// Revision of the deletion.
        revision: i64,
    },
    /// The key to delete was absent.
    Nothing,
    /// No response: the operation may have taken effect, may still do so, or never will.
    Unknown,
}

impl Outcome {
    /// State of the register before the operation, as far as the outcome shows it.
    pub fn seen(self) -> Option<Seen> {
        match self {
            Self::Read(seen) | Self::Refused(seen) => seen,
            Self::Deleted { old, .. } => Some(old),
            Self::Written(_) | Self::Nothing | Self::Unknown => None,
        }
    }

    /// Revision that the operation created.
    pub fn revision(self) -> Option<i64> {
        match self {
            Self::Written(revision) | Self::Deleted { revision, .. } => Some(revision),
            Self::Read(_) | Self::Refused(_) | Self::Nothing | Self::Unknown => None,
        }
    }
}

/// Request of a client with its outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operation {
    pub client: usize,
    pub key: usize,
    pub action: Action,
    pub outcome: Outcome,
    /// Time of the call in nanoseconds since the start of the history.
    pub called: u64,
    /// Time of the response in nanoseconds since the start of the history; meaningless without a
    /// response.
    pub returned: u64,
}

/// Observations of one register's values.
#[derive(Default)]
struct Known {
    /// Number of writes by value.
    writers: BTreeMap<u64, usize>,
    /// First observation of each value: time of its response, and revision.
    seen: BTreeMap<u64, (u64, i64)>,
    /// Values that swaps expect.
    expected: BTreeSet<u64>,
    /// Revisions in responses.
    revisions: BTreeSet<i64>,
    /// Revisions that swaps expect.
    expected_revisions: BTreeSet<i64>,
}

impl Known {
    fn add(&mut self, operation: &Operation) {
        if let Some(value) = operation.action.writes() {
            *self.writers.entry(value).or_default() += 1;
        }
        match operation.action {
            Action::SwapValue { expected, .. } => drop(self.expected.insert(expected)),
            Action::SwapRevision { expected, .. } if expected != 0 => {
                self.expected_revisions.insert(expected);
            }
            _ => {}
        }
        if let Some(seen) = operation.outcome.seen() {
            let first = (operation.returned, seen.revision);
            let entry = self.seen.entry(seen.value).or_insert(first);
            *entry = first.min(*entry);
            self.revisions.insert(seen.revision);
        }
        self.revisions.extend(operation.outcome.revision());
    }

    /// Resolves an operation without a response; `None` if it can be left out.
    fn settle(&self, operation: &Operation) -> Option<Operation> {
        let Some(value) = operation.action.writes() else {
            return (operation.action == Action::Delete).then_some(*operation);
        };
        if self.writers.get(&value) != Some(&1) {
            return Some(*operation);
        }
        if let Some((returned, revision)) = self.seen.get(&value) {
            let outcome = Outcome::Written(*revision);
            let returned = (*returned).max(operation.called);
            return Some(Operation { outcome, returned, ..*operation });
        }
        let is_expected =
            self.expected.contains(&value) || !self.expected_revisions.is_subset(&self.revisions);
        is_expected.then_some(*operation)
    }
}

/// Resolves operations without a response where that can't change the result: the returned history
/// is linearizable exactly if the original is.
///
/// - A read without a response is left out.
/// - A write of a unique value took effect if another client observed the value: at the observed revision, and before
///   the response with the observation.
/// - A write whose value is neither observed nor expected by a swap is left out. Every response shows the state that
///   its operation found, so no other operation can depend on that write.
pub fn settled(operations: &[Operation]) -> Vec<Operation> {
    let mut known: BTreeMap<usize, Known> = BTreeMap::new();
    for operation in operations {
        known.entry(operation.key).or_default().add(operation);
    }
    let settle = |operation: &Operation| match operation.outcome {
        Outcome::Unknown => known[&operation.key].settle(operation),
        _ => Some(*operation),
    };
    operations.iter().filter_map(settle).collect()
}

/// Returns pairs of changes, of any keys, that violate the order of revisions: two with the same
/// revision, or a later one with a lower revision than one whose response came before its call.
pub fn disorder(operations: &[Operation]) -> Vec<(Operation, Operation)> {
    let mut by_call: Vec<(i64, Operation)> =
        operations.iter().filter_map(|one| Some((one.outcome.revision()?, *one))).collect();
    by_call.sort_by_key(|(_, one)| one.called);
    let mut by_return = by_call.clone();
    by_return.sort_by_key(|(_, one)| one.returned);
    let mut broken = Vec::new();
    let mut answered = by_return.iter().peekable();
    let mut highest: Option<&(i64, Operation)> = None;
    for (revision, one) in &by_call {
        while let Some(before) = answered.next_if(|(_, before)| before.returned < one.called) {
            highest = highest.into_iter().chain([before]).max_by_key(|(revision, _)| *revision);
        }
        broken.extend(highest.filter(|(before, _)| before >= revision).map(|(_, b)| (*b, *one)));
    }
    by_return.sort_by_key(|(revision, _)| *revision);
    let same = by_return.windows(2).filter(|pair| pair[0].0 == pair[1].0);
    broken.extend(same.map(|pair| (pair[0].1, pair[1].1)));
    broken
}
