//! Watch on etcd endpoints. When its endpoint fails, it resumes on another one at the next revision.

use async_trait::async_trait;
use bytes::Bytes;
use proto::etcdserverpb as pb;
use proto::mvccpb;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status, Streaming};

use super::Inner;
use super::endpoints::RETRY_DELAY;
use crate::storage::{Batch, Error, Event, Watch};

/// Interval of progress requests on a watch without events.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// Queue size of requests per stream: the creation and a few progress requests.
const REQUEST_QUEUE: usize = 4;

pub(super) struct Cursor {
    inner: Arc<Inner>,
    start: Bytes,
    end: Bytes,
    /// First revision that was not delivered; 0 starts at the latest.
    next: i64,
    every: Duration,
    next_progress_request: Instant,
    stream: Option<Stream>,
}

/// Watch stream on one endpoint.
struct Stream {
    at: usize,
    allows_progress_requests: bool,
    requests: mpsc::Sender<pb::WatchRequest>,
    responses: Streaming<pb::WatchResponse>,
}

fn request(request: pb::watch_request::RequestUnion) -> pb::WatchRequest {
    pb::WatchRequest { request_union: Some(request) }
}

impl Cursor {
    /// Opens a watch on etcd's keys.
    pub(super) async fn open(
        inner: Arc<Inner>,
        (start, end): (Bytes, Bytes),
        from: i64,
        every: Duration,
    ) -> Result<Self, Error> {
        let next_progress_request = Instant::now() + every;
        let mut cursor =
            Self { inner, start, end, next: from, every, next_progress_request, stream: None };
        cursor.reopen().await?;
        Ok(cursor)
    }

    /// Opens the stream on the first endpoint that responds, at the next revision.
    async fn reopen(&mut self) -> Result<(), Error> {
        let create = pb::WatchCreateRequest {
            key: self.start.clone(),
            range_end: self.end.clone(),
            start_revision: self.next,
            prev_kv: true,
            progress_notify: true,
            ..Default::default()
        };
        let endpoints = &self.inner.endpoints;
        let call = |at: usize| {
            let (mut client, create) = (endpoints.watch(at), create.clone());
            async move {
                let allows_progress_requests = endpoints.allows_progress_requests(at).await;
                let (requests, queue) = mpsc::channel(REQUEST_QUEUE);
                let create = request(pb::watch_request::RequestUnion::CreateRequest(create));
                let gone = |_| Status::internal("the request queue of a watch is closed");
                requests.send(create).await.map_err(gone)?;
                let mut opening = Request::new(ReceiverStream::new(queue));
                // Lets a member without leader cancel the watch.
                opening.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
                let mut responses = client.watch(opening).await?.into_inner();
                let ended = || Status::unavailable("the watch ended before it was created");
                let created = responses.message().await?.ok_or_else(ended)?;
                match created.created && !created.canceled || created.compact_revision > 0 {
                    true => {
                        Ok((Stream { at, allows_progress_requests, requests, responses }, created))
                    }
                    false => Err(Status::failed_precondition(created.cancel_reason)),
                }
            }
        };
        let (stream, created) = endpoints.call(call).await?;
        if created.compact_revision > 0 {
            return Err(Error::Compacted);
        }
        let revision = self.inner.learn(created.header.as_ref());
        if self.next == 0 {
            self.next = revision + 1;
        }
        self.stream = Some(stream);
        Ok(())
    }

    /// Converts a response; after an error, the stream must be reopened.
    fn take(&mut self, response: pb::WatchResponse) -> Result<Option<Batch>, String> {
        if response.canceled && response.compact_revision > 0 {
            return Ok(Some(Batch::Compacted));
        }
        if response.canceled {
            return Err(response.cancel_reason);
        }
        let reached = self.inner.learn(response.header.as_ref());
        if response.created {
            return Ok(None);
        }
        // A revision can span several responses, so only the events tell how far this one is complete.
        let revision = match response.events.last().and_then(|event| event.kv.as_ref()) {
            Some(kv) => kv.mod_revision,
            None => reached,
        };
        if revision < self.next {
            return Ok(None);
        }
        let (inner, next) = (&self.inner, self.next);
        let events = response.events.into_iter().filter_map(|event| {
            let kv = event.kv?;
            let deleted = event.r#type == i32::from(mvccpb::event::EventType::Delete);
            (kv.mod_revision >= next).then(|| Event {
                key: inner.prefix.without_prefix(kv.key),
                revision: kv.mod_revision,
                value: (!deleted).then_some(kv.value),
                previous: event.prev_kv.map(|kv| (kv.value, kv.mod_revision)),
            })
        });
        let events = events.collect();
        self.next = revision + 1;
        Ok(Some(Batch::Events { revision, events }))
    }

    /// Drops the stream and leaves its endpoint.
    fn fail_over(&mut self, why: &str) {
        if let Some(stream) = self.stream.take() {
            tracing::debug!(
                why,
                next = self.next,
                "watch interrupted, resuming on another endpoint"
            );
            self.inner.endpoints.fail_over(stream.at);
        }
    }
}

#[async_trait]
impl Watch for Cursor {
    async fn next(&mut self) -> Option<Batch> {
        loop {
            let Some(stream) = &mut self.stream else {
                match self.reopen().await {
                    Ok(()) => self.inner.watch_failures.lock().succeeded(),
                    Err(Error::Compacted) => return Some(Batch::Compacted),
                    Err(error) => {
                        self.inner.watch_failures.lock().failed(error);
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                }
                continue;
            };
            let response = tokio::select! {
                biased;
                response = stream.responses.message() => response,
                () = tokio::time::sleep_until(self.next_progress_request),
                    if stream.allows_progress_requests => {
                    self.next_progress_request = Instant::now() + self.every;
                    let ask = pb::watch_request::RequestUnion::ProgressRequest(
                        pb::WatchProgressRequest {},
                    );
                    // A full queue already has a progress request.
                    let _ = stream.requests.try_send(request(ask));
                    continue;
                }
            };
            match response {
                Ok(Some(response)) => match self.take(response) {
                    Ok(Some(batch)) => return Some(batch),
                    Ok(None) => {}
                    Err(why) => self.fail_over(&why),
                },
                Ok(None) => self.fail_over("the stream ended"),
                Err(status) => self.fail_over(status.message()),
            }
        }
    }

    fn progress(&self) -> Option<i64> {
        (self.next > 0).then(|| self.next - 1)
    }
}
