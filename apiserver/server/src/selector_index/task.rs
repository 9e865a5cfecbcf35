//! The task that owns one index.

use bytes::Bytes;
use futures::channel::mpsc as queue;
use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use stdx::Shutdown;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};

use super::Candidates;
use super::attribute::{Attribute, ValueFinder};
use crate::storage::{self, Batch, Error, Event, Watch, keys, pages::Pages};

/// Time without requests and watches after which an index ends.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// Interval at which the store's progress is passed on, for bookmarks.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// That interval while a list waits for a revision, which may have no event for the index.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(1);
/// Batches that may wait for a watch. One that falls further behind reads from the store.
pub(super) const MAX_QUEUED_BATCHES: usize = 256;
/// Requests that may wait for the task.
const MAX_QUEUED_REQUESTS: usize = 4096;
/// Objects per read from the store.
const CHUNK: usize = 500;

/// Handle of a running index.
#[derive(Clone)]
pub(super) struct Index {
    requests: mpsc::Sender<Request>,
    reached: Arc<AtomicI64>,
}

/// Events of one value.
pub(super) struct Subscription {
    /// Revision after which `events` is complete.
    pub(super) since: oneshot::Receiver<i64>,
    /// Events, each batch with the revision that it completes. Tokio's channel would take 1.5 kB while it is empty.
    pub(super) events: queue::Receiver<(i64, Vec<Event>)>,
    /// Revision up to which all events were queued.
    pub(super) reached: Arc<AtomicI64>,
}

enum Request {
    Query(Query),
    Subscribe { value: Vec<u8>, subscriber: Subscriber, since: oneshot::Sender<i64> },
}

struct Query {
    value: Vec<u8>,
    keys: Range<Bytes>,
    /// Oldest acceptable revision.
    revision: i64,
    found: oneshot::Sender<Candidates>,
}

struct Subscriber {
    keys: Range<Bytes>,
    events: queue::Sender<(i64, Vec<Event>)>,
}

impl Index {
    pub(super) fn start(
        storage: storage::Shared,
        prefix: Bytes,
        attribute: &Attribute,
        shutdown: Shutdown,
    ) -> Self {
        let (requests, received) = mpsc::channel(MAX_QUEUED_REQUESTS);
        let reached = Arc::<AtomicI64>::default();
        let state = State {
            finder: ValueFinder::new(attribute),
            keys: HashMap::new(),
            subscribers: HashMap::new(),
            reached: reached.clone(),
        };
        stdx::task::spawn("selector index", async move {
            if let Some(Err(error)) = shutdown.guard(state.run(storage, prefix, received)).await {
                tracing::debug!(%error, "selector index ended");
            }
        });
        Self { requests, reached }
    }

    pub(super) fn is_running(&self) -> bool {
        !self.requests.is_closed()
    }

    /// Keys with a value, at `revision` or a later one; `None` if the index has ended.
    pub(super) async fn candidates(
        &self,
        value: &str,
        keys: Range<Bytes>,
        revision: i64,
    ) -> Option<Candidates> {
        let (found, candidates) = oneshot::channel();
        let query = Query { value: value.into(), keys, revision, found };
        self.requests.send(Request::Query(query)).await.ok()?;
        candidates.await.ok()
    }

    /// Subscribes to the events of a value; `None` if the index has ended.
    pub(super) async fn subscribe(&self, value: &str, keys: Range<Bytes>) -> Option<Subscription> {
        let (sender, events) = queue::channel(MAX_QUEUED_BATCHES);
        let (started, since) = oneshot::channel();
        let subscriber = Subscriber { keys, events: sender };
        let request = Request::Subscribe { value: value.into(), subscriber, since: started };
        self.requests.send(request).await.ok()?;
        Some(Subscription { since, events, reached: self.reached.clone() })
    }
}

struct State {
    finder: ValueFinder,
    /// Keys by value.
    keys: HashMap<Vec<u8>, BTreeSet<Bytes>>,
    /// Watches by value.
    subscribers: HashMap<Vec<u8>, Vec<Subscriber>>,
    /// All changes up to this revision are applied and queued.
    reached: Arc<AtomicI64>,
}

impl State {
    async fn run(
        mut self,
        storage: storage::Shared,
        prefix: Bytes,
        mut requests: mpsc::Receiver<Request>,
    ) -> Result<(), Error> {
        let mut watch = self.load(&storage, prefix).await?;
        let mut queries: Vec<Query> = Vec::new();
        let mut used = Instant::now();
        let mut tick = tokio::time::interval(PROGRESS_INTERVAL);
        while used.elapsed() < IDLE_TIMEOUT {
            tokio::select! {
                batch = watch.next() => match batch {
                    Some(Batch::Events { revision, events }) => self.apply(revision, &events),
                    Some(Batch::Compacted) | None => return Err(Error::Compacted),
                },
                request = requests.recv() => {
                    used = Instant::now();
                    match request {
                        Some(Request::Query(query)) => queries.push(query),
                        Some(Request::Subscribe { value, subscriber, since }) => {
                            // Most values have one watch.
                            let one = || Vec::with_capacity(1);
                            self.subscribers.entry(value).or_insert_with(one).push(subscriber);
                            _ = since.send(self.reached());
                        }
                        None => break,
                    }
                }
                _ = tick.tick() => {
                    self.drop_ended_watches();
                    if !self.subscribers.is_empty() {
                        used = Instant::now();
                    }
                }
                () = sleep(CATCH_UP_INTERVAL), if !queries.is_empty() => {}
            }
            self.reached.fetch_max(watch.progress().unwrap_or(0), Ordering::AcqRel);
            let reached = self.reached();
            let is_due = |query: &mut Query| query.revision <= reached || query.found.is_closed();
            queries.extract_if(.., is_due).for_each(|query| self.answer(query));
        }
        Ok(())
    }

    fn reached(&self) -> i64 {
        self.reached.load(Ordering::Acquire)
    }

    /// Reads all objects, and returns the watch of their changes.
    async fn load(
        &mut self,
        storage: &storage::Shared,
        prefix: Bytes,
    ) -> Result<Box<dyn Watch>, Error> {
        let (end, revision) = (keys::prefix_end(&prefix), storage.revision());
        let mut pages = Pages::of_range(storage.clone(), prefix.clone()..end.clone(), revision);
        while pages.has_more() {
            for item in pages.next(CHUNK).await? {
                self.insert(&item.key, &item.value);
            }
            tokio::task::yield_now().await;
        }
        self.reached.store(pages.revision(), Ordering::Release);
        storage.watch(prefix, end, pages.revision() + 1).await
    }

    fn insert(&mut self, key: &[u8], stored: &[u8]) {
        for value in self.finder.values(stored) {
            // A copy: the key may share its memory with the object.
            self.keys.entry(value.into()).or_default().insert(Bytes::copy_from_slice(key));
        }
    }

    /// Applies a batch and queues its events for the watches of their old and new values.
    fn apply(&mut self, revision: i64, events: &[Event]) {
        let mut routed: HashMap<&[u8], Vec<&Event>> = HashMap::new();
        for event in events {
            let old = event.previous.as_ref().map(|(old, _)| self.finder.values(old));
            let new = event.value.as_ref().map(|new| self.finder.values(new));
            let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
            let left = || old.iter().filter(|value| new.binary_search(value).is_err());
            for value in left() {
                let Some(keys) = self.keys.get_mut(*value) else { continue };
                keys.remove(&event.key);
                if keys.is_empty() {
                    self.keys.remove(*value);
                }
            }
            if let Some(stored) = event.value.as_ref().filter(|_| new != old) {
                self.insert(&event.key, stored);
            }
            for value in left().chain(&new).filter(|value| self.subscribers.contains_key(**value)) {
                routed.entry(value).or_default().push(event);
            }
        }
        for (value, events) in routed {
            let Some(subscribers) = self.subscribers.get_mut(value) else { continue };
            subscribers.retain_mut(|subscriber| {
                let own = events.iter().filter(|event| subscriber.keys.contains(&event.key));
                let own: Vec<Event> = own.map(|event| (*event).clone()).collect();
                own.is_empty() || subscriber.events.try_send((revision, own)).is_ok()
            });
        }
        self.reached.fetch_max(revision, Ordering::AcqRel);
    }

    fn answer(&self, query: Query) {
        let keys = self
            .keys
            .get(&query.value)
            .filter(|_| !query.keys.is_empty())
            .map(|keys| keys.range(query.keys).cloned());
        let keys = keys.into_iter().flatten().collect();
        _ = query.found.send(Candidates { keys, revision: self.reached() });
    }

    fn drop_ended_watches(&mut self) {
        self.subscribers.retain(|_, subscribers| {
            subscribers.retain(|subscriber| !subscriber.events.is_closed());
            !subscribers.is_empty()
        });
    }
}
