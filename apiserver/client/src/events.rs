//! Event recorder: tells users what a component did to an object.
//!
//! [`Recorder::event`] neither blocks nor fails: events pass through a bounded queue to a task that
//! correlates repetitions ([`correlate`]) and writes them. If they come faster than they can be
//! written, some are dropped. An event with an action is written as `events.k8s.io/v1`, which
//! requires one; an event without as `v1`, as upstream's components do.

mod correlate;

use crate::{Client, Error, Kind, Patch};
use correlate::{Correlator, Write};
use http::Method;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::ObjectReference;
use std::{sync::Arc, time::Duration};
use stdx::{FailureLog, backoff::Backoff};
use tokio::sync::{Semaphore, mpsc};

/// Events waiting to be written; further ones are dropped.
const QUEUE_CAPACITY: usize = 4096;
/// Events written at the same time.
const MAX_CONCURRENT_WRITES: usize = 8;
/// Attempts to write an event.
const WRITE_ATTEMPTS: u32 = 4;
/// First delay between attempts; it doubles up to [`MAX_RETRY_DELAY`].
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(250);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);
/// Interval at which series without repetitions are ended.
const SERIES_CHECK_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Type {
    Normal,
    Warning,
}

/// An event before correlation.
#[derive(Clone, Debug)]
pub(crate) struct NewEvent {
    pub(crate) regarding: ObjectReference,
    pub(crate) kind: Type,
    /// Reason in CamelCase, such as `FailedScheduling`.
    pub(crate) reason: String,
    /// Message for users.
    pub(crate) note: String,
    /// Action that was taken; `None` for a `v1` event.
    pub(crate) action: Option<String>,
    pub(crate) at: Timestamp,
}

/// Records events of one component. Clones share one writer.
#[derive(Clone)]
pub struct Recorder {
    queue: mpsc::Sender<NewEvent>,
}

impl Recorder {
    /// `component` is a name such as `kubelet`, `default-scheduler` or `job-controller`. `instance`
    /// is the host for `v1` events, and `<component>-<host>` for `events.k8s.io/v1`. Must be called
    /// inside a tokio runtime; the writer ends with the last clone.
    pub fn new(client: Client, component: &str, instance: &str) -> Self {
        let (queue, events) = mpsc::channel(QUEUE_CAPACITY);
        let correlator = Correlator::new(component, instance);
        stdx::task::spawn("events", run(client, correlator, events));
        Self { queue }
    }

    /// Records an event. An empty `action` makes it a `v1` event.
    pub fn event(
        &self,
        regarding: ObjectReference,
        kind: Type,
        reason: &str,
        note: &str,
        action: &str,
    ) {
        let event = NewEvent {
            regarding,
            kind,
            reason: reason.into(),
            note: note.into(),
            action: (!action.is_empty()).then(|| action.into()),
            at: Timestamp::now(),
        };
        if self.queue.try_send(event).is_err() {
            tracing::debug!(reason, "event dropped: queue is full");
        }
    }

    pub fn about<K: Kind>(&self, object: &K, kind: Type, reason: &str, note: &str, action: &str) {
        self.event(reference(object), kind, reason, note, action);
    }
}

pub fn reference<K: Kind>(object: &K) -> ObjectReference {
    let metadata = object.metadata();
    ObjectReference {
        api_version: Some(K::API_VERSION.into()),
        kind: Some(K::KIND.into()),
        namespace: metadata.namespace.clone(),
        name: metadata.name.clone(),
        uid: metadata.uid.clone(),
        resource_version: metadata.resource_version.clone(),
        field_path: None,
    }
}

async fn run(client: Client, mut correlator: Correlator, mut events: mpsc::Receiver<NewEvent>) {
    let writers = Arc::new(Semaphore::new(MAX_CONCURRENT_WRITES));
    let log = Arc::new(parking_lot::Mutex::new(FailureLog::new("writing an event")));
    let mut series_check = tokio::time::interval(SERIES_CHECK_INTERVAL);
    loop {
        let writes = tokio::select! {
            event = events.recv() => match event {
                Some(event) => correlator.correlate(event).into_iter().collect(),
                None => break,
            },
            _ = series_check.tick() => correlator.end_series(Timestamp::now()),
        };
        for event in writes {
            let Ok(permit) = writers.clone().acquire_owned().await else { return };
            let (client, log) = (client.clone(), log.clone());
            stdx::task::spawn("event-write", async move {
                let written = write(&client, event).await;
                log.lock().record(&written);
                drop(permit);
            });
        }
    }
}

/// Writes an event; retries failures that may pass.
async fn write(client: &Client, mut write: Write) -> Result<(), Error> {
    let mut backoff = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
    for _ in 1..WRITE_ATTEMPTS {
        match attempt(client, &write).await {
            // The event to patch has expired or is still being created.
            Err(error) if error.is_not_found() && write.patch.is_some() => write.patch = None,
            Err(error) if error.code() == 0 || matches!(error.code(), 429 | 500 | 503 | 504) => {
                backoff.sleep().await;
            }
            Err(error)
                if error.is_not_found()
                    || error.is_namespace_terminating()
                    || error.is_already_exists() =>
            {
                tracing::debug!(path = write.path, error = stdx::chain(&error), "event rejected");
                return Ok(());
            }
            result => return result,
        }
    }
    attempt(client, &write).await
}

async fn attempt(client: &Client, write: &Write) -> Result<(), Error> {
    let written = match &write.patch {
        Some(patch) => {
            let path = format!("{}/{}", write.path, write.name);
            client.patch_path(&path, &Patch::Merge(patch.clone())).await
        }
        None => client.request(Method::POST, &write.path, Some(&write.event)).await,
    };
    match written {
        Err(error) if error.is_already_exists() => Ok(()),
        other => other.map(drop),
    }
}
