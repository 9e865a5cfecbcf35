//! The only writer of the log, with *group commit*.
//!
//! All changes go through one queue. The writer takes everything that is queued, writes it as one
//! batch with one fsync, and then completes the requests in order. While it waits for the disk the
//! next batch accumulates, so throughput grows with load although each batch costs one fsync.
//!
//! After a failed write the log accepts nothing more, because the content of a disk after a failed
//! fsync is unknown. The one exception is a full disk, see [`Reserve`](crate::Reserve).

use std::io;

use openraft::storage::IOFlushed;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep},
};
use tracing::Instrument;

use super::{
    Arc, Shared,
    acknowledged::{Acknowledged, AcknowledgedNotes},
    records::Batch,
};
use crate::{
    is_full,
    reserve::RETRY_INTERVAL,
    task_group,
    types::{LogId, RaftEntry, TypeConfig, Vote},
};

/// Requests in one batch.
const MAX_BATCH_REQUESTS: usize = 4096;
/// Bytes in one batch. The last request of a batch may exceed it.
const MAX_BATCH_BYTES: usize = 16 << 20;

/// A change of the log. Order is kept.
pub(super) enum Request {
    /// Appends entries that follow the last one.
    Append { entries: Vec<RaftEntry>, done: IOFlushed<TypeConfig> },
    /// Saves this member's vote, or the leader that it follows.
    Vote { vote: Vote, done: Done },
    /// Deletes entries in `[start, end)` from the end.
    Truncate { start: u64, end: u64, done: Done },
    /// Deletes entries from the beginning. Needs no fsync: entries that reappear are only obsolete.
    Purge { upto: LogId },
    /// Saves a value beside the log.
    Note { name: &'static str, value: Vec<u8>, done: Done },
    /// Appends an entry and a vote that openraft has not decided.
    Force { entry: RaftEntry, vote: Vote, done: Done },
    /// Makes all earlier requests durable.
    Sync { done: Done },
    /// Makes all earlier requests durable, then stops the writer and releases the disk.
    Close { done: Done },
}

type Done = oneshot::Sender<io::Result<()>>;

/// Notifies the sender of a request.
enum Completion {
    /// Entries below this index are durable then.
    Append(IOFlushed<TypeConfig>, u64),
    Other(Done),
}

/// Starts the writer. It stops after [`Request::Close`], or when the last sender is gone.
///
/// It has a thread of its own, because a sync blocks. In the deterministic simulation, whose disk
/// waits in virtual time instead, it is a task.
pub(super) fn spawn(
    shared: Arc<Shared>,
    acknowledged: Acknowledged,
    notes: AcknowledgedNotes,
    queue: mpsc::Receiver<Request>,
) -> io::Result<()> {
    let writer = Writer { shared, acknowledged, notes, failure: None, committed: None };
    if stdx::simulated::is_on() {
        stdx::task::spawn("consensus-log", writer.run(queue));
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let thread = std::thread::Builder::new().name("raft-log".to_owned());
    thread.spawn(move || {
        task_group::wake_by_io_from_this_thread();
        runtime.block_on(writer.run(queue));
    })?;
    Ok(())
}

struct Writer {
    shared: Arc<Shared>,
    acknowledged: Acknowledged,
    notes: AcknowledgedNotes,
    /// The error after which nothing is written any more.
    failure: Option<String>,
    /// Committed position on disk.
    committed: Option<LogId>,
}

impl Writer {
    async fn run(mut self, mut queue: mpsc::Receiver<Request>) {
        let mut closing = None;
        while closing.is_none()
            && let Some(first) = queue.recv().await
        {
            closing = self.write_group(first, &mut queue).await;
        }
        let outcome = self.outcome();
        // The disk is released before the member's shutdown continues.
        drop((self, queue));
        if let Some(done) = closing {
            complete(done, outcome);
        }
    }

    /// Writes all queued requests; returns the sender of a [`Request::Close`] among them.
    async fn write_group(
        &mut self,
        first: Request,
        queue: &mut mpsc::Receiver<Request>,
    ) -> Option<Done> {
        let Group { changes, completions, closing } = self.gather(first, queue);
        let span = tracing::debug_span!(
            "raft_batch",
            requests = completions.len(),
            first = changes.first,
            last = changes.last.map(|log| log.index),
        );
        async {
            if self.failure.is_none() {
                match self.write_or_wait(&changes, queue).await {
                    Ok(()) => self.committed = changes.committed,
                    Err(error) => {
                        let last = changes.last.map(|log| log.index);
                        tracing::error!(%error, first = changes.first, last, "log write failed");
                        self.failure = Some(error.to_string());
                    }
                }
            }
            self.complete(completions);
        }
        .instrument(span)
        .await;
        closing
    }

    /// Drains the queue into one batch.
    fn gather(&self, first: Request, queue: &mut mpsc::Receiver<Request>) -> Group {
        let mut group = Group::default();
        let mut next = Some(first);
        while let Some(request) = next {
            group.changes.needs_sync |= !matches!(request, Request::Purge { .. });
            group.changes.has_notes |=
                matches!(request, Request::Vote { .. } | Request::Note { .. });
            if let Request::Close { done } = request {
                group.closing = Some(done);
                break;
            }
            group.add(request);
            if group.completions.len() >= MAX_BATCH_REQUESTS
                || group.changes.batch.bytes() >= MAX_BATCH_BYTES
            {
                break;
            }
            next = queue.try_recv().ok();
        }
        if group.changes.has_notes {
            group.changes.batch.note_count(self.notes.count + 1);
        }
        group.changes.committed = *self.shared.committed.borrow();
        if let Some(committed) = &group.changes.committed
            && self.committed.as_ref() != Some(committed)
        {
            group.changes.batch.committed(committed);
        }
        group
    }

    /// Writes changes. Retries while the disk is full, as long as there are senders to wait for it.
    async fn write_or_wait(
        &mut self,
        changes: &Changes,
        queue: &mpsc::Receiver<Request>,
    ) -> io::Result<()> {
        let mut outcome = self.write(changes).await;
        let reserve = self.shared.reserve.clone();
        if let Err(error) = &outcome
            && is_full(error)
            && !queue.is_closed()
        {
            let mut retries = reserve.start_retries(error);
            loop {
                sleep(RETRY_INTERVAL).await;
                outcome = self.write(changes).await;
                match &outcome {
                    Err(error) if !queue.is_closed() && retries.should_continue(error) => {}
                    Err(_) => break,
                    Ok(()) => {
                        retries.succeeded();
                        break;
                    }
                }
            }
        }
        outcome
    }

    async fn write(&mut self, changes: &Changes) -> io::Result<()> {
        let started = Instant::now();
        if let Some(end) = changes.truncated_to {
            self.shared.durable.send_replace(None);
            self.acknowledged.lower(end)?;
        }
        self.shared.records.write(&changes.batch, changes.needs_sync).await?;
        if changes.needs_sync {
            self.shared.fsync_latency.record(started.elapsed());
        }
        if let Some(last) = changes.last {
            self.acknowledged.raise(last)?;
            self.shared.durable.send_replace(Some(last));
        }
        if changes.has_notes {
            self.notes.increment()?;
        }
        Ok(())
    }

    /// Whether everything has been written so far.
    fn outcome(&self) -> io::Result<()> {
        match &self.failure {
            None => Ok(()),
            Some(text) => Err(io::Error::other(text.clone())),
        }
    }

    fn complete(&self, completions: Vec<Completion>) {
        if self.failure.is_none() {
            let durable = completions.iter().filter_map(|completion| match completion {
                Completion::Append(_, next) => Some(*next),
                Completion::Other(_) => None,
            });
            if let Some(next) = durable.max() {
                self.shared.state.lock().cache.set_durable(next);
            }
        }
        for completion in completions {
            match completion {
                Completion::Append(done, _) => done.io_completed(self.outcome()),
                Completion::Other(done) => complete(done, self.outcome()),
            }
        }
    }
}

fn complete(done: Done, outcome: io::Result<()>) {
    if done.send(outcome).is_err() {
        tracing::trace!("sender of a log request is gone");
    }
}

/// Requests that are written together.
#[derive(Default)]
struct Group {
    changes: Changes,
    completions: Vec<Completion>,
    /// Sender of the request to stop the writer.
    closing: Option<Done>,
}

/// Effect of a group on the disk.
#[derive(Default)]
struct Changes {
    batch: Batch,
    needs_sync: bool,
    has_notes: bool,
    /// Committed position that is written along.
    committed: Option<LogId>,
    /// The log is first truncated to entries below this index.
    truncated_to: Option<u64>,
    /// Index of the first entry that is appended and not truncated again.
    first: Option<u64>,
    /// The last one.
    last: Option<LogId>,
}

impl Group {
    fn add(&mut self, request: Request) {
        let changes = &mut self.changes;
        let completion = match request {
            Request::Append { entries, done } => {
                let next = entries.last().map_or(0, |entry| entry.log_id.index + 1);
                entries.into_iter().for_each(|entry| changes.append(entry));
                Completion::Append(done, next)
            }
            Request::Vote { vote, done } => {
                changes.batch.vote(&vote);
                Completion::Other(done)
            }
            Request::Truncate { start, end, done } => {
                changes.truncate(start, end);
                Completion::Other(done)
            }
            Request::Purge { upto } => {
                changes.batch.purge(&upto);
                return;
            }
            Request::Note { name, value, done } => {
                changes.batch.note(name, &value);
                Completion::Other(done)
            }
            Request::Force { entry, vote, done } => {
                changes.append(entry);
                changes.batch.vote(&vote);
                Completion::Other(done)
            }
            Request::Sync { done } | Request::Close { done } => Completion::Other(done),
        };
        self.completions.push(completion);
    }
}

impl Changes {
    fn append(&mut self, entry: RaftEntry) {
        self.first.get_or_insert(entry.log_id.index);
        self.last = Some(entry.log_id);
        self.batch.entry(entry);
    }

    fn truncate(&mut self, start: u64, end: u64) {
        self.batch.truncate(start, end);
        self.truncated_to = Some(self.truncated_to.map_or(start, |old| old.min(start)));
        (self.first, self.last) = (None, None);
    }
}
