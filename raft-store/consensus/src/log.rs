//! The Raft log.
//!
//! Entries can be read as soon as they are queued for the [writer], which makes them durable in
//! groups.
//!
//! When a log is opened, a torn end is cut off if its entries were never [acknowledged] as durable.
//! A log that lost acknowledged entries or notes, or is damaged in a part that it needs, is refused.

mod acknowledged;
mod committed;
mod directory;
mod entry_cache;
mod faults;
mod format_1;
mod fsync_latency;
#[cfg(test)]
pub(crate) mod fuzz;
mod records;
mod segments;
#[cfg(test)]
mod tests;
mod writer;

pub use committed::read_committed;
pub use faults::Faults;
pub use fsync_latency::Fsyncs;

use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::Arc,
    time::Duration,
};

use futures::{Stream, StreamExt};
use openraft::{
    LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    Config, LogDisk, Reserve, StateMachine, damaged,
    snapshot::blocking,
    types::{LogId, RaftEntry, TypeConfig, Vote},
    with_advice,
};
use acknowledged::{Acknowledged, AcknowledgedNotes};
use entry_cache::EntryCache;
use fsync_latency::FsyncLatency;
use records::Records;
use writer::Request;

/// Requests that may wait for the writer before `append` waits too.
const WRITE_QUEUE: usize = 4096;
/// Entries in memory at once for the state machine.
const APPLY_PAGE_ENTRIES: u64 = 1024;
/// Bytes of entries in one message to a follower. One entry may exceed it.
const MAX_APPEND_BYTES: usize = 1 << 20;

/// The log. Clones share it.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
    requests: mpsc::Sender<Request>,
}

/// State that readers and the writer share.
struct Shared {
    records: Records,
    reserve: Reserve,
    fsync_latency: FsyncLatency,
    committed: watch::Sender<Option<LogId>>,
    /// Last entry of the newest fsync; `None` before the first, and after a truncation.
    durable: watch::Sender<Option<LogId>>,
    state: Mutex<State>,
}

/// The log as it will be once all queued requests are written.
struct State {
    cache: EntryCache,
    vote: Option<Vote>,
    purged: Option<LogId>,
    last: Option<LogId>,
}

impl LogStore {
    /// Opens or creates the log of a member.
    pub(crate) async fn open(config: &Config) -> io::Result<Self> {
        let dir = config.data_dir.join("log");
        let load = |records: &Records| {
            let saved = records.load()?;
            let path = dir.with_extension("acknowledged");
            let acknowledged = Acknowledged::open(&path)?;
            check_end(saved.last, acknowledged.position())?;
            let notes = AcknowledgedNotes::open(&path, records.note_count()?)?;
            Ok((saved, acknowledged, notes))
        };
        let check = |old| load(&Records::new(old)).map(drop);
        let disk: Arc<dyn LogDisk> = match &config.environment.disk {
            Some(disk) => disk.clone(),
            None => directory::open(&dir, &config.reserve, &check).await.map_err(with_advice)?,
        };
        let records = Records::new(config.faults.wrap(disk));
        let (saved, acknowledged, notes) = load(&records).map_err(with_advice)?;
        let state = State {
            cache: EntryCache::default(),
            vote: saved.vote,
            purged: saved.purged,
            last: saved.last,
        };
        let shared = Arc::new(Shared {
            records,
            reserve: config.reserve.clone(),
            fsync_latency: FsyncLatency::default(),
            committed: watch::Sender::new(saved.committed),
            durable: watch::Sender::new(None),
            state: Mutex::new(state),
        });
        let (requests, queue) = mpsc::channel(WRITE_QUEUE);
        writer::spawn(shared.clone(), acknowledged, notes, queue)?;
        Ok(Self { shared, requests })
    }

    /// Refuses a state that this log can't continue.
    pub(crate) fn check_state(&self, machine: &dyn StateMachine) -> io::Result<()> {
        let applied = crate::wire::decode_meta(machine.meta()?)?.last_log_id;
        let log = self.shared.state.lock();
        match (applied, log.purged) {
            // A state may be ahead of the entries after a crash, but a vote is durable before anything is applied.
            (Some(applied), _) if log.vote.is_none() && log.last.is_none() => {
                Err(damaged(format!(
                    "the log is missing, although the state has applied entry {}",
                    applied.index
                )))
            }
            (_, Some(purged)) if applied < Some(purged) => Err(damaged(format!(
                "the state is missing or outdated: it lacks entries up to {}, which the log has purged",
                purged.index
            ))),
            _ => Ok(()),
        }
    }

    /// Histogram of fsyncs since the start.
    pub(crate) fn fsyncs(&self) -> Fsyncs {
        self.shared.fsync_latency.histogram()
    }

    /// 99th percentile of recent fsyncs; `None` while there are too few.
    pub(crate) fn fsync_p99(&self) -> Option<Duration> {
        self.shared.fsync_latency.p99()
    }

    /// Position up to which entries are known to be committed.
    pub(crate) fn committed(&self) -> watch::Receiver<Option<LogId>> {
        self.shared.committed.subscribe()
    }

    /// Position up to which entries are known to be on this member's disk.
    pub(crate) fn durable(&self) -> watch::Receiver<Option<LogId>> {
        self.shared.durable.subscribe()
    }

    /// The last entry, durable or not.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.shared.state.lock().last
    }

    /// The newest term that this member has seen, durable or not.
    pub(crate) fn term(&self) -> u64 {
        self.shared.state.lock().vote.map_or(0, |vote| vote.leader_id.term)
    }

    /// Returns a value that is kept beside the log.
    pub(crate) fn note(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        self.shared.records.note(name)
    }

    /// Saves a value beside the log, durably.
    pub(crate) async fn set_note(&self, name: &'static str, value: Vec<u8>) -> io::Result<()> {
        self.request(|done| Request::Note { name, value, done }).await
    }

    /// Appends an entry and sets the vote, both without openraft. For a log that openraft has not
    /// opened yet.
    pub(crate) async fn force(&self, entry: RaftEntry, vote: Vote) -> io::Result<()> {
        {
            let mut state = self.shared.state.lock();
            state.vote = Some(vote);
            state.last = Some(entry.log_id);
        }
        self.request(|done| Request::Force { entry, vote, done }).await
    }

    /// Makes everything that is queued durable, the committed position included.
    pub(crate) async fn sync(&self) -> io::Result<()> {
        self.request(|done| Request::Sync { done }).await
    }

    /// Makes everything that is queued durable and stops the writer. Later writes fail.
    pub(crate) async fn close(&self) -> io::Result<()> {
        self.request(|done| Request::Close { done }).await
    }

    /// Queues a request and waits until it is done.
    async fn request(
        &self,
        request: impl FnOnce(oneshot::Sender<io::Result<()>>) -> Request,
    ) -> io::Result<()> {
        let (done, outcome) = oneshot::channel();
        self.send(request(done)).await?;
        outcome.await.map_err(|_| writer_stopped())?
    }

    async fn send(&self, request: Request) -> io::Result<()> {
        self.requests.send(request).await.map_err(|_| writer_stopped())
    }

    /// Returns entries in `[start, end)`: at most `bytes` of them, but at least one.
    async fn read(&self, start: u64, end: u64, bytes: usize) -> io::Result<Vec<RaftEntry>> {
        let (from_cache, disk_end) = {
            let state = self.shared.state.lock();
            let first = state.purged.map_or(0, |log| log.index + 1);
            if end <= start || end <= first {
                return Ok(Vec::new());
            }
            let cache_start = state.cache.first().unwrap_or(u64::MAX);
            if start >= cache_start {
                return Ok(state.cache.range(start, end, bytes));
            }
            let last = state.last.map_or(0, |log| log.index + 1);
            (state.cache.range(start.max(cache_start), end, bytes), end.min(cache_start).min(last))
        };
        let shared = self.shared.clone();
        let mut entries = blocking(move || shared.records.range(start, disk_end, bytes))
            .await
            .map_err(with_advice)?;
        let reached = entries.last().map_or(start, |entry| entry.log_id.index + 1);
        if reached == disk_end {
            entries.extend(from_cache);
        }
        Ok(entries)
    }
}

/// Converts a range of indexes to `[start, end)`.
fn limits(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(at) => *at,
        Bound::Excluded(at) => at + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(at) => at + 1,
        Bound::Excluded(at) => *at,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

/// Refuses a log that lost acknowledged entries.
fn check_end(last: Option<LogId>, acknowledged: Option<LogId>) -> io::Result<()> {
    let Some(acknowledged) = acknowledged else { return Ok(()) };
    if last.is_some_and(|last| last.index >= acknowledged.index) {
        return Ok(());
    }
    let end = last.map_or_else(|| "holds no entry".to_owned(), |log| format!("ends at {log}"));
    Err(crate::wire::invalid(&format!(
        "the log {end}, but entry {acknowledged} was acknowledged: its end is damaged or missing"
    )))
}

/// Stops this member rather than let its log get a hole, or terms that go back.
fn assert_consecutive(mut last: Option<LogId>, entries: &[RaftEntry]) {
    for entry in entries {
        let next = &entry.log_id;
        if let Some(last) = last {
            assert!(next.index == last.index + 1, "log entry {next} appended after {last}");
            assert!(
                next.leader_id.term >= last.leader_id.term,
                "log entry {next} appended after {last}"
            );
        }
        last = Some(*next);
    }
}

fn writer_stopped() -> io::Error {
    io::Error::other("the log's writer has stopped")
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<RaftEntry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = limits(&range);
        self.read(start, end, usize::MAX).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        self.read(start, end, MAX_APPEND_BYTES).await
    }

    /// Reads page by page: the state machine may have to catch up on a long log.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<RaftEntry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = limits(&range);
        let log = self.clone();
        let pages = futures::stream::unfold(Some(start), move |next| {
            let log = log.clone();
            async move {
                let start = next.filter(|start| *start < end)?;
                let page_end = end.min(start.saturating_add(APPLY_PAGE_ENTRIES));
                let page: Vec<io::Result<RaftEntry>> =
                    match log.read(start, page_end, usize::MAX).await {
                        Ok(entries) => entries.into_iter().map(Ok).collect(),
                        Err(error) => vec![Err(error)],
                    };
                let next = (page.len() as u64 == page_end - start).then_some(page_end);
                Some((futures::stream::iter(page), next))
            }
        });
        Box::pin(pages.flatten().fuse())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.shared.state.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.shared.state.lock();
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last.or(state.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        {
            let mut state = self.shared.state.lock();
            let old = state.vote.map_or(0, |vote| vote.leader_id.term);
            assert!(vote.leader_id.term >= old, "vote {vote} saved after one of term {old}");
            state.vote = Some(*vote);
        }
        let vote = *vote;
        self.request(|done| Request::Vote { vote, done }).await
    }

    /// Written with the next batch. If it is lost, entries are only applied again later.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let last = self.shared.state.lock().last;
        assert!(committed <= last, "committed {committed:?} beyond the log's last entry {last:?}");
        let old = self.shared.committed.send_replace(committed);
        assert!(committed >= old, "committed position went back from {old:?} to {committed:?}");
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(*self.shared.committed.borrow())
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<RaftEntry> = entries.into_iter().collect();
        if let Some(last) = entries.last() {
            let mut state = self.shared.state.lock();
            assert_consecutive(state.last, &entries);
            state.last = Some(last.log_id);
            state.cache.push(&entries);
        }
        self.send(Request::Append { entries, done }).await
    }

    async fn truncate_after(&mut self, after: Option<LogId>) -> Result<(), io::Error> {
        let committed = *self.shared.committed.borrow();
        assert!(after >= committed, "log truncated to {after:?}, below committed {committed:?}");
        let start = after.map_or(0, |log| log.index + 1);
        let end = self.shared.state.lock().last.map_or(0, |log| log.index + 1);
        self.request(|done| Request::Truncate { start, end, done }).await?;
        // Only now: earlier writes must not mark the entries that follow here as durable.
        let mut state = self.shared.state.lock();
        state.cache.truncate(start);
        state.last = after.max(state.purged);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        {
            let mut state = self.shared.state.lock();
            state.purged = state.purged.max(Some(upto));
            state.last = state.last.max(Some(upto));
            state.cache.purge(upto.index);
        }
        self.send(Request::Purge { upto }).await
    }
}
