//! Connects openraft to a [`StateMachine`]: passes it committed entries in batches, and keeps the
//! applied position and the membership in its `meta`.
//!
//! Building a snapshot only makes the state durable. The copy is made when a snapshot is sent to a
//! member, from the state of that moment, so snapshots cost nothing while no member needs one.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use futures::{FutureExt, Stream, StreamExt};
use openraft::{
    OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};
use prost::Message as _;
use tokio::sync::watch;

use crate::{
    Entry, Payload, StateMachine,
    past_members::PastMembers,
    snapshot::{Checkpoint, blocking},
    types::{self, LogId, RaftPayload, SnapshotMeta, StoredMembership, TypeConfig},
    wire,
};

/// Entries in one call of [`StateMachine::apply`].
const MAX_BATCH_ENTRIES: usize = 1024;
/// Bytes of entries in one call of [`StateMachine::apply`]. The last entry may exceed it.
const MAX_BATCH_BYTES: usize = 4 << 20;

pub(crate) type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, Checkpoint>;

/// openraft's view of the state machine.
pub(crate) struct Adapter {
    machine: Arc<dyn StateMachine>,
    /// Decoded `meta` of the machine; `None` before it is first read, and after a snapshot was
    /// installed.
    state: Option<SnapshotMeta>,
    applied: watch::Sender<Option<LogId>>,
    /// Position up to which the log is known to be committed.
    committed: watch::Receiver<Option<LogId>>,
    /// Directory for copies of the state.
    scratch: PathBuf,
    /// Whether openraft has started. While it starts, it asks for a snapshot that it does not need.
    running: Arc<AtomicBool>,
    copies: AtomicU64,
    past_members: PastMembers,
}

impl Adapter {
    pub(crate) fn new(
        machine: Arc<dyn StateMachine>,
        applied: watch::Sender<Option<LogId>>,
        committed: watch::Receiver<Option<LogId>>,
        scratch: PathBuf,
        running: Arc<AtomicBool>,
        past_members: PastMembers,
    ) -> Self {
        let copies = AtomicU64::new(0);
        Self { machine, state: None, applied, committed, scratch, running, copies, past_members }
    }

    fn state(&mut self) -> io::Result<&mut SnapshotMeta> {
        if self.state.is_none() {
            let state = wire::decode_meta(self.machine.meta()?)?;
            self.applied.send_replace(state.last_log_id);
            self.past_members.record(&state.last_membership);
            self.state = Some(state);
        }
        Ok(self.state.as_mut().expect("loaded just above"))
    }

    /// Applies entries in a task of their own: that may take long, and must not delay heartbeats.
    async fn apply_batch(&mut self, batch: Batch) -> io::Result<()> {
        let committed = *self.committed.borrow();
        let state = self.state()?;
        let last = batch.assert_applicable(state.last_log_id, committed);
        let span = tracing::debug_span!(
            "raft_apply",
            first = batch.entries.first().map(|entry| entry.index),
            last = last.index,
        );
        state.last_log_id = Some(last);
        if let Some(membership) = batch.memberships.last() {
            state.last_membership = membership.clone();
        }
        let meta = wire::applied_state(Some(&last), &state.last_membership).encode_to_vec();
        batch.memberships.iter().for_each(|one| self.past_members.record(one));
        let (machine, applied) = (self.machine.clone(), self.applied.clone());
        let applying = stdx::task::spawn("consensus-apply", async move {
            span.in_scope(|| machine.apply(batch.entries, meta.into()))?;
            applied.send_replace(Some(last));
            Ok(())
        });
        applying.await.map_err(io::Error::other)?.map_err(crate::with_advice)
    }
}

/// Entries that are applied together.
#[derive(Default)]
struct Batch {
    entries: Vec<Entry>,
    bytes: usize,
    memberships: Vec<StoredMembership>,
}

impl Batch {
    fn push(&mut self, log_id: LogId, payload: RaftPayload) {
        let payload = match payload {
            RaftPayload::Blank => Payload::Blank,
            RaftPayload::Normal(command) => {
                self.bytes += command.0.len();
                Payload::Normal(command.0)
            }
            RaftPayload::Membership(membership) => {
                let members = types::members(&membership);
                self.memberships.push(StoredMembership::new(Some(log_id), membership));
                Payload::Membership(members)
            }
        };
        self.entries.push(Entry { index: log_id.index, term: log_id.leader_id.term, payload });
    }

    fn is_full(&self) -> bool {
        self.entries.len() >= MAX_BATCH_ENTRIES || self.bytes >= MAX_BATCH_BYTES
    }

    /// Stops this member rather than let it apply entries out of order, or entries that are not
    /// committed. Returns the position after the batch.
    fn assert_applicable(&self, applied: Option<LogId>, committed: Option<LogId>) -> LogId {
        let mut last = applied;
        for Entry { index, term, .. } in &self.entries {
            if let Some(last) = last {
                assert!(*index == last.index + 1, "entry {index} applied after {last}");
                assert!(*term >= last.leader_id.term, "entry of term {term} applied after {last}");
            } else {
                assert!(*index == 0, "entry {index} applied to an empty state");
            }
            last = Some(LogId::new_term_index(*term, *index));
        }
        assert!(last <= committed, "applied up to {last:?}, committed up to {committed:?}");
        last.expect("a batch has at least one entry")
    }
}

impl RaftStateMachine<TypeConfig> for Adapter {
    type SnapshotData = Checkpoint;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let state = self.state()?;
        Ok((state.last_log_id, state.last_membership.clone()))
    }

    async fn apply<S>(&mut self, stream: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut stream = stream.fuse();
        while let Some(first) = stream.next().await {
            let mut next = Some(first);
            let mut batch = Batch::default();
            let mut responders = Vec::new();
            while let Some(item) = next {
                let (entry, responder) = item?;
                responders.extend(responder);
                batch.push(entry.log_id, entry.payload);
                if batch.is_full() {
                    break;
                }
                next = stream.next().now_or_never().flatten();
            }
            self.apply_batch(batch).await?;
            for responder in responders {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { machine: self.machine.clone() }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Checkpoint,
    ) -> Result<(), io::Error> {
        let Some(dir) = snapshot.dir().map(ToOwned::to_owned) else {
            return Err(io::Error::other("a snapshot without files cannot be installed"));
        };
        let applied = self.state()?.last_log_id;
        assert!(
            meta.last_log_id >= applied,
            "snapshot at {:?} is older than the applied entry {applied:?}",
            meta.last_log_id
        );
        let machine = self.machine.clone();
        let started = tokio::time::Instant::now();
        blocking(move || machine.install(&dir)).await?;
        self.state = None;
        let position = self.state()?.last_log_id;
        if position != meta.last_log_id {
            return Err(io::Error::other(format!(
                "the installed state is at {position:?}, its sender announced {:?}",
                meta.last_log_id
            )));
        }
        let index = types::index(position.as_ref());
        tracing::info!(index, took = ?started.elapsed(), "snapshot installed");
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        if !self.running.load(Ordering::Acquire) {
            return Ok(None);
        }
        let meta = self.state()?.clone();
        let number = self.copies.fetch_add(1, Ordering::Relaxed);
        let dir = self.scratch.join(format!("out-{number}"));
        let machine = self.machine.clone();
        let copy = dir.clone();
        let checkpoint = Checkpoint::at(dir);
        blocking(move || machine.checkpoint(&copy)).await?;
        Ok(Some(Snapshot { meta, snapshot: checkpoint }))
    }
}

/// Builds snapshots without files, see the [module](self).
pub(crate) struct Builder {
    machine: Arc<dyn StateMachine>,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = Checkpoint;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let machine = self.machine.clone();
        let meta = blocking(move || {
            machine.flush()?;
            machine.flushed_meta()
        })
        .await?;
        Ok(Snapshot { meta: wire::decode_meta(meta)?, snapshot: Checkpoint::none() })
    }
}

pub(crate) type Raft = openraft::Raft<TypeConfig, Adapter>;

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, index: u64) -> LogId {
        LogId::new_term_index(term, index)
    }

    fn batch(entries: &[(u64, u64)]) -> Batch {
        let mut batch = Batch::default();
        entries.iter().for_each(|(term, index)| batch.push(at(*term, *index), RaftPayload::Blank));
        batch
    }

    #[test]
    fn committed_entries_are_applied_in_order() {
        let batch = batch(&[(1, 5), (2, 6)]);
        assert_eq!(batch.assert_applicable(Some(at(1, 4)), Some(at(2, 6))), at(2, 6));
    }

    #[test]
    #[should_panic(expected = "applied after")]
    fn a_skipped_entry_panics() {
        batch(&[(1, 6)]).assert_applicable(Some(at(1, 4)), Some(at(1, 6)));
    }

    #[test]
    #[should_panic(expected = "applied after")]
    fn an_entry_that_was_applied_before_panics() {
        batch(&[(1, 4)]).assert_applicable(Some(at(1, 4)), Some(at(1, 6)));
    }

    #[test]
    #[should_panic(expected = "of term 1 applied after")]
    fn an_entry_of_an_older_term_panics() {
        batch(&[(1, 5)]).assert_applicable(Some(at(2, 4)), Some(at(2, 6)));
    }

    #[test]
    #[should_panic(expected = "committed up to")]
    fn an_entry_that_is_not_committed_panics() {
        batch(&[(1, 5)]).assert_applicable(Some(at(1, 4)), Some(at(1, 4)));
    }
}
