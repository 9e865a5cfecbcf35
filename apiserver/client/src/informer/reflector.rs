//! Keeps a cache up to date: lists once, then follows a watch from master to master.

use super::{Selection, cache::Fill};
use crate::{
    Client, Error, ListOptions, Resource,
    client::{read_response, with_query},
    watch::{Event, RawWatch, Start},
};
use bytes::Bytes;
use http::{HeaderValue, Request, header};
use std::{sync::Arc, time::Duration};
use stdx::{FailureLog, backoff::Backoff};
use tokio::time::Instant;
use tracing::Instrument;

/// First delay after a failure; it doubles up to [`MAX_RETRY_DELAY`].
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(20);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);
/// After a watch that lasted this long the next one is opened without delay.
const STABLE_WATCH: Duration = Duration::from_secs(1);

/// Fills one cache.
pub(super) struct Reflector {
    client: Client,
    resource: Resource,
    selection: Selection,
    accept: Option<&'static str>,
    cache: Arc<dyn Fill>,
    state: State,
    initial_list: InitialList,
    log: FailureLog,
}

/// Progress of a reflector.
#[derive(Clone, PartialEq, Eq)]
enum State {
    /// The cache has to be filled: at the start, and after the server has compacted the resource
    /// version at which a watch would resume.
    Empty,
    /// The cache is complete up to this resource version, and the next watch resumes there.
    Synced { resource_version: String },
}

/// Method of filling the cache.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InitialList {
    /// A watch that begins with all objects (`sendInitialEvents`).
    Streaming,
    /// A list request, for servers that don't support the other.
    Request,
}

impl Reflector {
    pub(super) fn new(
        client: Client,
        resource: Resource,
        selection: Selection,
        accept: Option<&'static str>,
        cache: Arc<dyn Fill>,
    ) -> Self {
        let (state, initial_list) = (State::Empty, InitialList::Streaming);
        Self {
            client,
            resource,
            selection,
            accept,
            cache,
            state,
            initial_list,
            log: FailureLog::new("watch"),
        }
    }

    /// Never returns.
    pub(super) async fn run(self, is_optional: bool) {
        let span = tracing::error_span!("informer", resource = %self.resource.plural);
        self.run_in_span(is_optional).instrument(span).await;
    }

    async fn run_in_span(mut self, is_optional: bool) {
        let mut backoff = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        let mut has_failed = false;
        let mut is_reported = false;
        loop {
            let begin = Instant::now();
            let before = self.state.clone();
            let result = Box::pin(self.step()).await;
            let stable = begin.elapsed() >= STABLE_WATCH;
            if stable || before != self.state {
                backoff.reset();
                has_failed = false;
            }
            match result {
                Ok(()) if stable => continue,
                Ok(()) => {}
                Err(error) if error.is_expired() => {
                    tracing::info!("resource version compacted, listing again");
                    self.state = State::Empty;
                    continue;
                }
                Err(error) if is_optional && matches!(error.code(), 403 | 404) => {
                    if !std::mem::replace(&mut is_reported, true) {
                        tracing::info!(error = stdx::chain(&error), "optional kind not available");
                    }
                    // Known objects stay: an older master lacks kinds that the cluster has.
                    self.cache.mark_synced();
                }
                Err(error) => {
                    let is_first = !std::mem::replace(&mut has_failed, true);
                    // A connection that breaks under a good watch is no reason to wait.
                    if is_first && matches!(error, Error::Broken(_)) {
                        tracing::debug!(error = stdx::chain(&error), "watch interrupted");
                        continue;
                    }
                    self.log.failed(stdx::chain(&error));
                }
            }
            tokio::time::sleep(backoff.next_delay().mul_f64(rand::random_range(0.75..1.25))).await;
        }
    }

    /// Fills the cache if necessary, and follows a watch to its end.
    async fn step(&mut self) -> Result<(), Error> {
        match (&self.state, self.initial_list) {
            (State::Synced { resource_version }, _) => {
                let watch = self.open(Start::After(resource_version.clone())).await?;
                self.follow(watch).await
            }
            (State::Empty, InitialList::Request) => self.list().await,
            (State::Empty, InitialList::Streaming) => match self.open(Start::Initial).await {
                Ok(watch) => self.stream(watch).await,
                Err(error) if matches!(error.code(), 400 | 422) => {
                    tracing::debug!("server rejects initial events, listing");
                    self.initial_list = InitialList::Request;
                    Ok(())
                }
                Err(error) => Err(error),
            },
        }
    }

    async fn open(&self, start: Start) -> Result<RawWatch, Error> {
        self.client.watch_raw(&self.resource, &self.selection, &start, self.accept).await
    }

    /// Fills the cache from the initial events of a watch, and follows it.
    async fn stream(&mut self, mut watch: RawWatch) -> Result<(), Error> {
        let mut objects = Vec::new();
        while let Some(event) = watch.next().await {
            match event {
                Ok(Event::Added(json) | Event::Modified(json)) => match self.cache.read(&json) {
                    Ok(object) => objects.push(object),
                    Err(source) => skip_undecodable(watch.unreadable(source))?,
                },
                Ok(Event::Deleted(_) | Event::Bookmark { initial_end: false, .. }) => {}
                Ok(Event::Bookmark { revision, initial_end: true }) => {
                    self.cache.replace(objects, &revision);
                    self.state = State::Synced { resource_version: revision };
                    return self.follow(watch).await;
                }
                Err(error) => skip_undecodable(error)?,
            }
        }
        // A server that doesn't know initial events never announces their end.
        self.initial_list = InitialList::Request;
        Ok(())
    }

    /// Fills the cache from a list request.
    async fn list(&mut self) -> Result<(), Error> {
        let options = ListOptions {
            label_selector: self.selection.labels.clone(),
            field_selector: self.selection.fields.clone(),
            ..ListOptions::default()
        };
        let path =
            with_query(self.resource.collection(&self.selection.namespace), &options.query());
        let mut request = Request::new(Bytes::new());
        let bad = |_| Error::Config(format!("invalid request path {path:?}"));
        *request.uri_mut() = path.parse().map_err(bad)?;
        if self.accept.is_some() {
            let media_type = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
            request.headers_mut().insert(header::ACCEPT, HeaderValue::from_static(media_type));
        }
        let bytes = read_response(self.client.call(request).await?).await?;
        let (objects, resource_version) =
            self.cache.read_list(&bytes).map_err(|source| Error::Decode { path, source })?;
        self.cache.replace(objects, &resource_version);
        self.state = State::Synced { resource_version };
        Ok(())
    }

    /// Applies the events of a watch until it ends.
    async fn follow(&mut self, mut watch: RawWatch) -> Result<(), Error> {
        self.log.succeeded();
        while let Some(event) = watch.next().await {
            let (json, is_deleted) = match event {
                Ok(Event::Added(json) | Event::Modified(json)) => (json, false),
                Ok(Event::Deleted(json)) => (json, true),
                Ok(Event::Bookmark { revision, .. }) => {
                    self.cache.advance(&revision);
                    self.state = State::Synced { resource_version: revision };
                    continue;
                }
                Err(error) => {
                    skip_undecodable(error)?;
                    continue;
                }
            };
            let object = match self.cache.read(&json) {
                Ok(object) => object,
                Err(source) => {
                    skip_undecodable(watch.unreadable(source))?;
                    continue;
                }
            };
            if let Some(resource_version) = self.cache.revision(&object) {
                self.state = State::Synced { resource_version };
            }
            if is_deleted {
                self.cache.remove(object);
            } else {
                self.cache.put(object);
            }
        }
        Ok(())
    }
}

/// Logs an object that can't be decoded, which must not hide the others; returns any other error.
fn skip_undecodable(error: Error) -> Result<(), Error> {
    if !matches!(error, Error::Decode { .. }) {
        return Err(error);
    }
    tracing::error!(error = stdx::chain(&error), "object skipped: it can't be decoded");
    Ok(())
}
