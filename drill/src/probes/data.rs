//! The writer, the reader and the watcher of the ledger at one server.

use super::{API_TIMEOUT, repeat};
use crate::checks::data::{Journal, Watched};
use crate::error::{Error, Result};
use crate::history::{Action, Operation, Outcome};
use crate::{ledger::Ledger, masters::RECONNECT_DELAY, timeline::Track};
use futures::StreamExt;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Writes to one page. It bounds the size of an object, and the time to check its reads.
const PAGE_LENGTH: usize = 32;
/// A watch is renewed before its server would end it, so that every other end is a sign of a fault.
const WATCH_LENGTH: Duration = Duration::from_secs(240);

pub(crate) struct DataProbe {
    /// Index of the server in the journal.
    pub client: usize,
    pub ledger: Arc<dyn Ledger>,
    pub journal: Arc<Mutex<Journal>>,
    pub writes: Track,
    pub watches: Option<Track>,
}

impl DataProbe {
    pub(crate) async fn run(self, interval: Duration) {
        let (servers, mut count) = (self.journal.lock().servers.len(), 0);
        let write = || {
            count += 1;
            self.write(
                count / PAGE_LENGTH * servers + self.client,
                (count * servers + self.client) as u64,
            )
        };
        tokio::join!(
            repeat(interval, API_TIMEOUT, |at, result| self.writes.record(at, result), write),
            repeat(interval * 2, API_TIMEOUT, |_, _| {}, || self.read()),
            self.watch(),
        );
    }

    fn now(&self) -> u64 {
        u64::try_from(self.writes.timeline.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Records an operation before it is sent: others may observe it before its response arrives.
    fn begin(&self, key: usize, action: Action) -> usize {
        let operations = &mut self.journal.lock().operations;
        let (client, called) = (self.client, self.now());
        operations.push(Operation {
            client,
            key,
            action,
            outcome: Outcome::Unknown,
            called,
            returned: called,
        });
        operations.len() - 1
    }

    fn end(&self, index: usize, outcome: Outcome) {
        let journal = &mut *self.journal.lock();
        let operation = &mut journal.operations[index];
        (operation.outcome, operation.returned) = (outcome, self.now());
        journal.newest =
            journal.newest.max(outcome.revision().map(|revision| (revision, operation.key)));
    }

    async fn write(&self, page: usize, value: u64) -> Result<bool> {
        let index = self.begin(page, Action::Put(value));
        self.end(index, Outcome::Written(self.ledger.write(page, value).await?));
        Ok(true)
    }

    /// Reads the newest write of any server, which a stale one lacks.
    async fn read(&self) -> Result<bool> {
        let Some((_, page)) = self.journal.lock().newest else { return Ok(false) };
        let index = self.begin(page, Action::Get);
        self.end(index, Outcome::Read(self.ledger.read(page).await?));
        Ok(true)
    }

    async fn watch(&self) {
        let mut current = None;
        loop {
            tokio::time::sleep(RECONNECT_DELAY).await;
            current = current.or_else(|| {
                let mut journal = self.journal.lock();
                let after = journal.newest?.0;
                journal.watches.push(Watched { client: self.client, after, revisions: Vec::new() });
                Some(journal.watches.len() - 1)
            });
            let Some(index) = current else { continue };
            match tokio::time::timeout(WATCH_LENGTH, self.resume(index)).await {
                // The server says that events are missing, so they are no gap.
                Ok(Err(Error::Expired)) => current = None,
                Ok(ended) => self.record_event(ended),
                Err(_) => {}
            }
        }
    }

    async fn resume(&self, index: usize) -> Result<()> {
        let position = self.journal.lock().watches[index].position();
        let mut changes = self.ledger.watch(position).await?;
        while let Some(revision) = changes.next().await {
            self.journal.lock().watches[index].revisions.push(revision?);
            self.record_event(Ok(()));
        }
        Err(Error::Failed("the server ended the watch".into()))
    }

    fn record_event(&self, result: Result<()>) {
        if let Some(track) = &self.watches {
            track.record(Instant::now(), result);
        }
    }
}
