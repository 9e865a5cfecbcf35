//! Container logs, for `kubectl logs`.

use bytes::Bytes;
use futures::StreamExt;
use http::Response;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use jiff::Timestamp;
use runtime::log::{Query, follow};
use std::sync::Arc;
use stdx::serve::{Body, BoxError};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::request::{Request, plain, respond};
use super::{ContainerTarget, PodSource};

/// Reads that may wait for a slow client.
const QUEUE_LENGTH: usize = 16;

/// Serves a container's log as a stream of text.
pub(super) fn serve(
    request: &Request,
    target: ContainerTarget,
    pod: PodName,
    pods: Arc<dyn PodSource>,
) -> Response<Body> {
    let query = match query(request) {
        Ok(query) => query,
        Err(text) => return plain(400, &text),
    };
    let is_previous = request.flag("previous");
    let path = if is_previous { &target.previous_log_path } else { &target.log_path };
    let Some(path) = path.clone() else {
        let (container, pod) = (&target.name, &pod.name);
        let text = if is_previous {
            format!("previous terminated container {container:?} in pod {pod:?} not found")
        } else {
            let reason = match target.waiting_reason.as_deref() {
                Some("ErrImagePull") => "image can't be pulled",
                Some("ImagePullBackOff") => "trying and failing to pull image",
                reason => reason.unwrap_or("ContainerCreating"),
            };
            format!("container {container:?} in pod {pod:?} is waiting to start: {reason}")
        };
        return plain(400, &text);
    };
    let query = Query { follow: query.follow && !is_previous, ..query };
    let (sender, receiver) = mpsc::channel::<Bytes>(QUEUE_LENGTH);
    stdx::task::spawn("logs", async move {
        let is_running = || {
            let now = pods.find(&pod.namespace, &pod.name, Some(&target.name));
            now.is_some_and(|now| now.is_running && now.container_id == target.container_id)
        };
        if let Err(error) = follow(&path, query, is_running, sender).await
            && error.kind() != std::io::ErrorKind::NotFound
        {
            let container = target.name;
            tracing::warn!(container, path = %path.display(), %error, "container log not read");
        }
    });
    let frames = ReceiverStream::new(receiver).map(|bytes| Ok::<_, BoxError>(Frame::data(bytes)));
    respond(200, "text/plain", StreamBody::new(frames).boxed_unsync())
}

pub(super) struct PodName {
    pub(super) namespace: String,
    pub(super) name: String,
}

/// Parses the options of `kubectl logs`.
fn query(request: &Request) -> Result<Query, String> {
    let number = |name: &str| match request.get(name).filter(|value| !value.is_empty()) {
        None => Ok(None),
        Some(text) => text.parse::<i64>().map(Some).map_err(|_| format!("{name}: {text:?}")),
    };
    let not_negative = |value: Option<i64>| value.and_then(|value| u64::try_from(value).ok());
    let since_seconds = number("sinceSeconds")?;
    let since = match request.get("sinceTime").filter(|text| !text.is_empty()) {
        Some(text) => Some(text.parse::<Timestamp>().map_err(|_| format!("sinceTime: {text:?}"))?),
        None => since_seconds.and_then(|seconds| {
            Timestamp::now().checked_sub(jiff::SignedDuration::from_secs(seconds)).ok()
        }),
    };
    Ok(Query {
        follow: request.flag("follow"),
        tail: not_negative(number("tailLines")?),
        since,
        timestamps: request.flag("timestamps"),
        limit_bytes: not_negative(number("limitBytes")?),
        stream: match request.get("stream") {
            Some("Stdout") => Some("stdout"),
            Some("Stderr") => Some("stderr"),
            _ => None,
        },
    })
}
