//! Sequential model of a register.

use crate::history::{Action, Operation, Outcome, Seen};

/// State of a register between two operations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Register {
    /// Value, and the revision that wrote it if a response has shown that.
    now: Option<(u64, Option<i64>)>,
    /// Highest revision that is known to have changed the register.
    floor: i64,
}

impl Register {
    /// State after an operation; `None` if the operation can't have this outcome here.
    pub(super) fn after(self, operation: &Operation) -> Option<Self> {
        let revision = operation.outcome.revision();
        match (operation.action, operation.outcome) {
            (Action::Get, Outcome::Read(seen)) => self.observed(seen),
            (Action::Put(value), Outcome::Written(_) | Outcome::Unknown) => {
                self.changed(Some(value), revision)
            }
            (Action::Delete, Outcome::Nothing) => self.observed(None),
            (Action::Delete, Outcome::Deleted { old, .. }) => {
                self.observed(Some(old))?.changed(None, revision)
            }
            // Deleting an absent key changes nothing.
            (Action::Delete, Outcome::Unknown) => self.now.and_then(|_| self.changed(None, None)),
            (action, Outcome::Written(_) | Outcome::Unknown) => {
                let new = action.writes()?;
                self.compared(action)?.changed(Some(new), revision)
            }
            (action, Outcome::Refused(seen)) => {
                action.writes()?;
                let observed = self.observed(seen)?;
                observed.compared(action).is_none().then_some(observed)
            }
            _ => None,
        }
    }

    /// State with the observed revision; `None` if the observation contradicts it.
    fn observed(self, seen: Option<Seen>) -> Option<Self> {
        match (self.now, seen) {
            (None, None) => Some(self),
            (Some((value, revision)), Some(seen)) if value == seen.value => {
                self.dated(value, revision, seen.revision)
            }
            _ => None,
        }
    }

    /// State with the revision of its last write; `None` if the value can't have been written
    /// there.
    fn dated(self, value: u64, revision: Option<i64>, wanted: i64) -> Option<Self> {
        match revision {
            Some(revision) => (revision == wanted).then_some(self),
            None if wanted <= self.floor => None,
            None => Some(Self { now: Some((value, Some(wanted))), floor: wanted }),
        }
    }

    /// State if a swap's condition holds, with the revision that this implies; `None` if it can't
    /// hold.
    fn compared(self, action: Action) -> Option<Self> {
        match (action, self.now) {
            (Action::SwapValue { expected, .. }, Some((value, _))) => {
                (expected == value).then_some(self)
            }
            (Action::SwapRevision { expected: 0, .. }, now) => now.is_none().then_some(self),
            (Action::SwapRevision { expected, .. }, Some((value, revision))) => {
                self.dated(value, revision, expected)
            }
            _ => None,
        }
    }

    /// State after a change; `None` if its revision is not higher than the last.
    fn changed(self, value: Option<u64>, revision: Option<i64>) -> Option<Self> {
        let floor = revision.unwrap_or(self.floor);
        let grows = revision.is_none_or(|revision| revision > self.floor);
        grows.then_some(Self { now: value.map(|value| (value, revision)), floor })
    }
}
