//! Observations of a run, in the order in which they were made. The [invariants](crate::INVARIANTS)
//! judge them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use harness::history::Operation;
use parking_lot::Mutex;
use proto::peer::Membership;

/// All observations of a run.
#[derive(Debug, Clone, Default)]
pub struct Evidence {
    /// Virtual time in milliseconds.
    pub now: u64,
    /// Logical clock: of two observations, the one with the lower number came first.
    pub moment: u64,
    /// Leaders that members reported.
    pub leaders: Vec<Leader>,
    /// New leaders, with their logs.
    pub new_leaders: Vec<NewLeader>,
    /// Entries that were written to logs.
    pub stored: Vec<Stored>,
    /// Entries that members reported as committed.
    pub committed: Vec<Committed>,
    /// Hashes of members' states.
    pub digests: Vec<Digest>,
    /// Operations on registers.
    pub operations: Vec<Operation>,
    pub pairs: Vec<Pair>,
    /// Revisions in linearizable responses.
    pub headers: Vec<Header>,
    pub watches: Vec<Watch>,
    pub leases: Vec<Lease>,
    /// Membership changes that were requested.
    pub changes: Vec<Change>,
    /// Indexes of the memberships that `--force-new-cluster` was meant to write.
    pub forced: Vec<u64>,
    pub final_states: Vec<FinalState>,
    /// Speed of the fastest clock of all members, as a multiple of true time.
    pub fastest_clock: f64,
    /// Liveness failures: what did not happen although it had to.
    pub liveness_failures: Vec<String>,
}

/// A member's report of a term's leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    pub at: u64,
    /// The member that reported it.
    pub observer: usize,
    pub term: u64,
    /// Id of the leader.
    pub leader: u64,
}

/// A leader's log when it was first seen to lead a term.
#[derive(Debug, Clone)]
pub struct NewLeader {
    pub at: u64,
    /// Id of the leader.
    pub leader: u64,
    pub term: u64,
    /// Index of the log's first entry.
    pub first: u64,
    /// Terms of all entries.
    pub terms: Vec<u64>,
}

/// An entry that is written to a log.
#[derive(Debug, Clone)]
pub struct Stored {
    pub member: usize,
    pub index: u64,
    pub term: u64,
    /// Term of the previous entry, if the log still has it.
    pub before: Option<u64>,
    /// Hash of the whole entry.
    pub hash: u64,
    /// The membership, if the entry changes it.
    pub config: Option<Membership>,
}

/// An entry that a member reported as committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Committed {
    pub at: u64,
    pub member: usize,
    pub index: u64,
    pub term: u64,
}

/// Hash of everything that a member has applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest {
    pub member: usize,
    /// Index of the last applied entry.
    pub index: u64,
    pub digest: u64,
}

/// A read of two keys that are always written together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pair {
    pub member: usize,
    /// Value of the first key.
    pub one: Option<u64>,
    /// Value of the second key.
    pub other: Option<u64>,
}

/// Revision in a linearizable response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    pub member: usize,
    /// Logical time of the request.
    pub called: u64,
    /// Logical time of the response.
    pub returned: u64,
    pub revision: i64,
}

/// A watch, which is resumed at other members.
#[derive(Debug, Clone, Default)]
pub struct Watch {
    /// First letter of the watched keys; empty for all keys.
    pub prefix: String,
    pub segments: Vec<Segment>,
}

/// The part of a watch at one member.
#[derive(Debug, Clone, Default)]
pub struct Segment {
    pub member: usize,
    /// First revision that was requested.
    pub start: i64,
    pub batches: Vec<Batch>,
    /// The requested revision was compacted; the oldest that is left.
    pub compacted: Option<i64>,
}

/// Events that were delivered together.
#[derive(Debug, Clone, Default)]
pub struct Batch {
    /// All events up to this revision have been delivered.
    pub upto: i64,
    pub events: Vec<Event>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub revision: i64,
    pub key: String,
    /// New value; `None` after a deletion.
    pub value: Option<String>,
}

#[derive(Debug, Clone, Default)]
pub struct Lease {
    pub id: i64,
    /// Key that is attached to the lease.
    pub key: String,
    /// Time to live in milliseconds.
    pub ttl: u64,
    /// Times at which grants and renewals were requested that were confirmed later.
    pub confirmed: Vec<u64>,
    /// Time at which a watch first reported the key as deleted.
    pub gone: Option<u64>,
}

/// A requested membership change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change {
    pub id: u64,
    /// Whether the member is added, not removed.
    pub adds: bool,
    /// Time of the acknowledgement.
    pub done: Option<u64>,
}

/// State of a member at the end of the run.
#[derive(Debug, Clone, Default)]
pub struct FinalState {
    pub member: usize,
    pub revision: i64,
    /// Keys, values and modification revisions.
    pub keys: Vec<(String, String, i64)>,
    pub leases: Vec<i64>,
    /// Ids in the member's membership.
    pub members: BTreeSet<u64>,
}

/// Collects observations. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Recorder {
    evidence: Arc<Mutex<Evidence>>,
}

impl Recorder {
    pub(crate) fn with<T>(&self, change: impl FnOnce(&mut Evidence) -> T) -> T {
        change(&mut self.evidence.lock())
    }

    /// Advances the logical clock and returns its time.
    pub(crate) fn moment(&self) -> u64 {
        self.with(|evidence| {
            evidence.moment += 1;
            evidence.moment
        })
    }

    pub(crate) fn store(&self, stored: Stored) {
        self.with(|evidence| evidence.stored.push(stored));
    }

    pub(crate) fn take(&self) -> Evidence {
        std::mem::take(&mut self.evidence.lock())
    }
}

impl Evidence {
    /// Whether all watches of these keys have delivered everything up to a revision.
    pub(crate) fn are_watches_complete(&self, prefix: &str, revision: i64) -> bool {
        let mut watches = self.watches.iter().filter(|watch| watch.prefix == prefix);
        watches.all(|watch| {
            let batches = watch.segments.iter().rev().flat_map(|segment| segment.batches.last());
            batches.map(|batch| batch.upto).max().is_some_and(|upto| upto >= revision)
        })
    }

    /// Committed memberships with their indexes, in order.
    pub(crate) fn memberships(&self) -> Vec<(u64, &Membership)> {
        let is_committed = |entry: &Stored| {
            let first = self.committed.iter().find(|one| one.index == entry.index);
            // Founders begin with the same entry.
            entry.index == 0 || first.is_some_and(|one| one.term == entry.term)
        };
        let memberships = self.stored.iter().filter_map(|entry| {
            Some((entry.index, entry.config.as_ref().filter(|_| is_committed(entry))?))
        });
        memberships.collect::<BTreeMap<_, _>>().into_iter().collect()
    }

    /// Whether the last committed membership has two sets of voters.
    pub(crate) fn is_joint(&self) -> bool {
        self.memberships().last().is_some_and(|(_, last)| last.configs.len() > 1)
    }

    /// Committed entries by index, as first reported.
    pub(crate) fn committed_entries(&self) -> BTreeMap<u64, Committed> {
        let mut committed_entries = BTreeMap::new();
        for one in &self.committed {
            committed_entries.entry(one.index).or_insert(*one);
        }
        committed_entries
    }
}
