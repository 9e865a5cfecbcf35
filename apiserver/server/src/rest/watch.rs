//! WATCH: events from any revision that is not compacted.
//!
//! There is no watch cache: the store's ring of events serves every watch, so that a watch resumes at any replica at
//! the same revision. Watchers share encoded events ([`SharedEvents`]).
//!
//! The bindings of a gang share a revision, and a client that resumes there may have received only some of them. So
//! the events of that revision are sent again, if the watch selects more than one. A bookmark of a later revision
//! follows them soon, from which a client resumes without repetitions.

mod encode;

use api::status::Status;
use bytes::{Bytes, BytesMut};
use futures::stream;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use rand::RngExt;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

use self::encode::{EVENT_OVERHEAD_BYTES, Encoder};
use super::list_options::{self, ListOptions};
use super::predicate::{self, Predicate};
use super::{Answer, Call, Payload, get};
use crate::conversion;
use crate::shared_events::{Kind, SharedEvents};
use crate::storage::{self, Batch, Event, Watch, keys, pages::Pages};

/// Interval of bookmarks.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);
/// Their interval while the client's revision is one of several events.
const EARLY_BOOKMARK_INTERVAL: Duration = Duration::from_millis(250);
/// Initial objects per read from the store.
const CHUNK: usize = 100;
/// Size from which a frame is sent.
const FRAME_BYTES: usize = 32 * 1024;

/// Opens a watch.
pub(crate) async fn watch(call: &Call) -> Result<Answer, Status> {
    let options = ListOptions::parse(&call.info, true)?;
    let predicate = Predicate::new(&call.kind, &options)?;
    let wanted =
        list_options::revision(&options.revision).map_err(|text| Status::new(500, "", &text))?;
    let initial = options.initial_events == Some(true);
    let session = open(call, &options, predicate, wanted, initial).await?;
    let frames = stream::unfold(session, |mut session| async move {
        let frame = session.next().await?;
        Some((Ok(Frame::data(frame)), session))
    });
    let body = StreamBody::new(frames).boxed_unsync();
    Ok(Answer { code: 200, payload: Payload::Stream(body) })
}

/// Determines start revision and initial events of a watch.
async fn open(
    call: &Call,
    options: &ListOptions,
    predicate: Predicate,
    wanted: i64,
    initial: bool,
) -> Result<Session, Status> {
    let storage = call.server.storage.clone();
    let prefix = keys::prefix(&call.kind.folder, Some(call.namespace()));
    let (start, end) = bounds(call, &predicate, &prefix);
    let predicate = if start == prefix { predicate } else { predicate.within_name() };
    let (indexes, folder) = (&call.server.selector_indexes, &call.kind.folder);
    let mut first = None;
    let mut since = wanted;
    if initial || wanted == 0 {
        match wanted {
            0 if options.revision.is_empty() => since = storage.barrier().await?,
            0 => since = storage.revision(),
            _ => {
                if let Err(status) = get::wait_for(call, wanted).await {
                    return Ok(Session::failed(call, options, predicate, status));
                }
                since = storage.revision();
            }
        }
        if initial {
            let pages = match indexes.candidates(folder, predicate.terms(), (&start, &end)).await {
                Some(found) => Pages::of_keys(storage.clone(), found.keys, found.revision),
                None => Pages::of_range(storage.clone(), start.clone()..end.clone(), since),
            };
            since = pages.revision();
            first = Some(Box::new(pages));
        }
    }
    let resumes = wanted > 0 && !initial && call.kind.strategy.rules().shares_revisions;
    let from = if resumes { since } else { since + 1 };
    let watch = match indexes.watch(folder, predicate.terms(), (start, end), from).await {
        Ok(watch) => watch,
        Err(storage::Error::Compacted) => {
            return Ok(Session::failed(call, options, predicate, expired(since)));
        }
        Err(error) => return Err(error.into()),
    };
    let mut session = Session::new(call, options, predicate, Some(watch));
    session.initial = first;
    session.announce = initial && options.bookmarks;
    session.seen = since;
    session.since = since;
    session.told = since;
    Ok(session)
}

/// Range to watch: the whole prefix, or the object that the field selector names.
fn bounds(call: &Call, predicate: &Predicate, prefix: &Bytes) -> (Bytes, Bytes) {
    let one = !call.kind.resource.namespaced || !call.namespace().is_empty();
    match predicate.only_name().filter(|_| one) {
        Some(name) => {
            let key = call.key(call.namespace(), name);
            let end = keys::after(&key);
            (key, end)
        }
        None => (prefix.clone(), keys::prefix_end(prefix)),
    }
}

/// 410: the revision was compacted.
fn expired(since: i64) -> Status {
    Status::new(410, "Expired", &format!("too old resource version: {since}"))
}

/// Resolves when the definition of a custom resource stops serving the watched version.
async fn no_longer_served(kind: &crate::kind::Kind) {
    match &kind.custom {
        Some(custom) => custom.served.triggered().await,
        None => std::future::pending().await,
    }
}

/// Converts changed objects to the version that is watched.
async fn convert(kind: &crate::kind::Kind, events: &mut [Event]) -> Result<(), Status> {
    if kind.converter.is_none() {
        return Ok(());
    }
    let mut items = Vec::new();
    for event in &*events {
        items.extend(event.value.clone().map(|value| (value, event.revision)));
        items.extend(event.previous.clone());
    }
    conversion::to_version(kind, &mut items).await?;
    let mut items = items.into_iter();
    for event in events {
        if event.value.is_some() {
            event.value = items.next().map(|(value, _)| value);
        }
        if event.previous.is_some() {
            event.previous = items.next();
        }
    }
    Ok(())
}

struct Session {
    watch: Option<Box<dyn Watch>>,
    kind: Arc<crate::kind::Kind>,
    predicate: Predicate,
    shared: Arc<SharedEvents>,
    encoder: Encoder,
    /// Initial objects that are still to be sent.
    initial: Option<Box<Pages>>,
    /// The bookmark after the initial objects is still to be sent.
    announce: bool,
    bookmarks: bool,
    /// Revision that the client had at the start.
    since: i64,
    /// Revision up to which all events were processed.
    seen: i64,
    /// Last revision that was sent to the client.
    told: i64,
    /// Last revision of which several events were sent.
    ambiguous: Option<i64>,
    pending: VecDeque<Event>,
    bookmark_at: Instant,
    ends_at: Instant,
    shutdown: stdx::Shutdown,
    failure: Option<Box<Status>>,
    over: bool,
}

impl Session {
    fn new(
        call: &Call,
        options: &ListOptions,
        predicate: Predicate,
        watch: Option<Box<dyn Watch>>,
    ) -> Self {
        let random = || match u64::from(call.server.config.min_watch_seconds) {
            0 => u64::from(u32::MAX),
            least => rand::rng().random_range(least..2 * least),
        };
        let seconds = options.timeout_seconds.filter(|s| *s > 0).unwrap_or_else(random);
        let now = Instant::now();
        let shared = Arc::clone(&call.server.shared_events);
        Self {
            watch,
            kind: call.kind.clone(),
            predicate,
            shared: Arc::clone(&shared),
            encoder: Encoder::new(call.kind.clone(), call.form, &call.info, shared),
            initial: None,
            announce: false,
            bookmarks: options.bookmarks,
            since: 0,
            seen: 0,
            told: 0,
            ambiguous: None,
            pending: VecDeque::new(),
            bookmark_at: now + BOOKMARK_INTERVAL,
            ends_at: now + Duration::from_secs(seconds),
            shutdown: call.server.shutdown.clone(),
            failure: None,
            over: false,
        }
    }

    fn failed(call: &Call, options: &ListOptions, predicate: Predicate, status: Status) -> Self {
        let mut session = Self::new(call, options, predicate, None);
        session.failure = Some(Box::new(status));
        session
    }

    /// Returns the next frame; `None` at the end.
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if self.over {
                return None;
            }
            if let Some(status) = self.failure.take() {
                self.over = true;
                return Some(self.encoder.error(&status));
            }
            if let Some(frame) = self.next_initial().await {
                return Some(frame);
            }
            if self.failure.is_some() {
                continue;
            }
            if std::mem::take(&mut self.announce) {
                self.told = self.seen;
                return Some(self.encoder.bookmark(self.seen, true));
            }
            if let Some(frame) = self.drain() {
                return Some(frame);
            }
            if let Some(frame) = self.wait().await {
                return Some(frame);
            }
        }
    }

    /// Returns a frame of initial objects.
    async fn next_initial(&mut self) -> Option<Bytes> {
        while self.initial.as_ref()?.has_more() {
            // In a box: a watch waits for most of its life, and would keep the memory.
            match Box::pin(self.read_initial()).await {
                Ok(frame) if frame.is_empty() => {}
                Ok(frame) => return Some(frame),
                Err(status) => {
                    self.failure = Some(Box::new(status));
                    break;
                }
            }
        }
        self.initial = None;
        None
    }

    async fn read_initial(&mut self) -> Result<Bytes, Status> {
        let Some(pages) = &mut self.initial else { return Ok(Bytes::new()) };
        let items = pages.next(CHUNK).await.map_err(|error| match error {
            storage::Error::Compacted => expired(pages.revision()),
            error => error.into(),
        })?;
        let mut items: Vec<_> = items.into_iter().map(|item| (item.value, item.revision)).collect();
        conversion::to_version(&self.kind, &mut items).await?;
        tokio::task::consume_budget().await;
        Ok(self.frame_of(&items))
    }

    fn frame_of(&self, items: &[(Bytes, i64)]) -> Bytes {
        let bytes = |(value, _): &(Bytes, i64)| value.len() + EVENT_OVERHEAD_BYTES;
        let capacity = if self.predicate.all() { items.iter().map(bytes).sum() } else { 0 };
        let mut frame = BytesMut::with_capacity(capacity);
        for (value, revision) in items.iter().filter(|(value, _)| self.predicate.matches(value)) {
            self.encoder.append(&mut frame, Kind::Added, value, *revision);
        }
        frame.freeze()
    }

    /// Returns a frame of pending events.
    fn drain(&mut self) -> Option<Bytes> {
        let mut single = None;
        let mut frame = BytesMut::new();
        while let Some(event) = self.pending.pop_front() {
            let Some((kind, value)) = self.classify(&event) else { continue };
            if self.told == event.revision {
                self.ambiguous = Some(event.revision);
            }
            self.told = event.revision;
            let bytes = self.encoder.shared(kind, &event, &value);
            match single.take() {
                None if frame.is_empty() => single = Some(bytes),
                None => frame.extend_from_slice(&bytes),
                Some(first) => {
                    frame.extend_from_slice(&first);
                    frame.extend_from_slice(&bytes);
                }
            }
            if frame.len() >= FRAME_BYTES {
                break;
            }
        }
        if self.pending.is_empty() {
            // A watch waits for most of its life, and would keep the memory of its largest batch.
            self.pending = VecDeque::new();
        }
        single.or_else(|| (!frame.is_empty()).then(|| frame.freeze()))
    }

    /// Event type of a change for this watch, whose selectors the object may begin or cease to match.
    fn classify(&self, event: &Event) -> Option<(Kind, Bytes)> {
        let matches = |value: &Bytes, revision: i64| {
            // Versions of a custom resource differ in their selectable fields, so their watchers share nothing.
            if !self.predicate.all() && self.kind.is_built_in() {
                if !self.predicate.may_match(value) {
                    return false;
                }
                let is_deep = self.predicate.is_deep();
                let attributes = || predicate::attributes(&self.kind, value, is_deep);
                let tree = self.shared.tree((&event.key, revision, is_deep), attributes);
                return tree.is_some_and(|tree| self.predicate.matches_attributes(&tree));
            }
            self.predicate.matches(value)
        };
        let before = event.previous.as_ref().map(|(value, _)| value);
        let was =
            event.previous.as_ref().is_some_and(|(value, revision)| matches(value, *revision));
        match (&event.value, before) {
            (Some(value), _) if matches(value, event.revision) => {
                let kind = if was { Kind::Modified } else { Kind::Added };
                Some((kind, value.clone()))
            }
            // No longer selected: the watcher gets the last state that matched.
            (_, Some(before)) if was => Some((Kind::Deleted, before.clone())),
            _ => None,
        }
    }

    /// Removes the events of the start revision, unless the client may lack one.
    fn drop_known(&self, events: &mut Vec<Event>) -> Result<(), Status> {
        let known = events.partition_point(|event| event.revision <= self.since);
        // At the compacted revision, events lack the previous state, which tells whether a Pod has left the selection.
        if known > 1 && events[0].previous.is_none() && !self.predicate.all() {
            return Err(expired(self.since));
        }
        if events[..known].iter().filter_map(|event| self.classify(event)).nth(1).is_none() {
            events.drain(..known);
        }
        Ok(())
    }

    /// Waits for events, the next bookmark or the end of the watch.
    async fn wait(&mut self) -> Option<Bytes> {
        let Some(watch) = &mut self.watch else {
            self.over = true;
            return None;
        };
        if self.bookmarks && self.ambiguous == Some(self.told) {
            self.bookmark_at = self.bookmark_at.min(Instant::now() + EARLY_BOOKMARK_INTERVAL);
        }
        tokio::select! {
            biased;
            batch = watch.next() => match batch {
                Some(Batch::Events { revision, mut events }) => {
                    let converted = Box::pin(convert(&self.kind, &mut events)).await;
                    if let Err(status) = converted.and_then(|()| self.drop_known(&mut events)) {
                        self.failure = Some(Box::new(status));
                        return None;
                    }
                    self.seen = self.seen.max(revision);
                    self.pending = events.into();
                    None
                }
                Some(Batch::Compacted) => {
                    self.failure = Some(Box::new(expired(self.seen)));
                    None
                }
                None => {
                    self.over = true;
                    None
                }
            },
            () = tokio::time::sleep_until(self.bookmark_at.min(self.ends_at)) => {
                self.over = self.ends_at <= self.bookmark_at;
                self.bookmark_at = Instant::now() + BOOKMARK_INTERVAL;
                self.mark()
            }
            () = no_longer_served(&self.kind) => {
                self.over = true;
                None
            }
            () = self.shutdown.triggered() => {
                self.over = true;
                None
            }
        }
    }

    /// Returns a bookmark if the client allows them and the revision has advanced.
    fn mark(&mut self) -> Option<Bytes> {
        if let Some(reached) = self.watch.as_ref().and_then(|watch| watch.progress()) {
            self.seen = self.seen.max(reached);
        }
        if !self.bookmarks || self.seen <= self.told {
            return None;
        }
        self.told = self.seen;
        Some(self.encoder.bookmark(self.seen, false))
    }
}
