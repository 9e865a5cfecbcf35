//! Handlers of the two streaming calls, which are served over gRPC and as [bare streams](super::bare).

use std::sync::Arc;

use futures::{Stream, StreamExt, stream::BoxStream};
use proto::peer::{self as pb, forward_request::Request};
use tonic::Status;

use super::{bare::with_extras, link::Messages, requests};
use crate::{components::Components, wire};

/// Requests of one member's control stream in progress at once.
const MAX_CONCURRENT_REQUESTS: usize = 4096;

/// Serves the log entries or heartbeats of the member `from`.
pub(super) fn append(
    components: &Arc<Components>,
    from: u64,
    requests: Messages<pb::AppendRequest>,
) -> Messages<pb::AppendResponse> {
    let detector = components.leader_silence.clone();
    detector.stream_started(from);
    let requests = requests.scan((), move |(), message| {
        let request = message.ok().map(wire::to_append_request);
        std::future::ready(match request {
            Some(Ok(request)) => {
                detector.message_received(from);
                Some(request)
            }
            Some(Err(error)) => {
                tracing::error!(peer = format!("{from:x}"), %error, "invalid append request");
                None
            }
            None => None,
        })
    });
    let raft = &components.replica.raft;
    let results = raft.stream_append(until_ended(components, from, requests));
    let responses = results.map(|result| {
        result.map(wire::append_response).map_err(|error| Status::unavailable(error.to_string()))
    });
    until_ended(components, from, responses)
}

/// Serves the control stream of the member `from`.
pub(super) fn forward(
    components: &Arc<Components>,
    from: u64,
    requests: Messages<pb::ForwardRequest>,
) -> Messages<pb::ForwardResponse> {
    let (forwarded, announcements) = components.early_commits.clone().announcements(from);
    let announcements = announcements.map(|durable| {
        let durable = Some(wire::log_id(&durable));
        Ok(pb::ForwardResponse { durable, ..pb::ForwardResponse::default() })
    });
    let serving = components.clone();
    let responses = requests
        .scan((), |(), message| std::future::ready(message.ok()))
        .map(move |request| {
            let components = serving.clone();
            let is_proposal = matches!(request.request, Some(Request::Propose(_)));
            if is_proposal && request.commits_early {
                forwarded.record();
            }
            async move { Ok(requests::serve(&components, from, request).await) }
        })
        .buffer_unordered(MAX_CONCURRENT_REQUESTS);
    until_ended(components, from, with_extras(responses, announcements))
}

/// Ends a stream when the peer is removed from the cluster, or when this member ends: an
/// orderly shutdown waits for open streams.
fn until_ended<T: Send + 'static>(
    components: &Components,
    peer: u64,
    stream: impl Stream<Item = T> + Send + 'static,
) -> BoxStream<'static, T> {
    let stop = components.replica.stop.clone();
    let removed = components.removed.wait(peer);
    let end = async move {
        tokio::select! {
            biased;
            () = stop.triggered() => {}
            () = removed => {}
        }
    };
    stream.take_until(Box::pin(end)).boxed()
}
