//! gRPC service for the other members.

use std::{
    io,
    num::NonZeroU64,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures::{StreamExt, stream::BoxStream};
use http_body_util::BodyExt;
use openraft::raft::TransferLeaderRequest;
use proto::peer::{
    self as pb, forward_request, forward_response::Failure, peer_server::PeerServer,
    snapshot_chunk::Part,
};
use stdx::serve::{Accept, PeerInfo};
use tonic::{Request, Response, Status, Streaming};
use tower::ServiceExt;

use super::{
    deferred::{Deferred, Urgency},
    link::MAX_MESSAGE_BYTES,
    requests,
};
use crate::{
    adapter::Snapshot,
    components::Components,
    net::link::check_headers,
    snapshot::{Receiver, blocking},
    types::{SnapshotMeta, Vote},
    wire,
};

/// Requests of one member's control stream in progress at once.
const MAX_CONCURRENT_REQUESTS: usize = 4096;

/// Serves other members until this one ends.
pub(crate) async fn listen<L: Accept>(
    listener: L,
    tls: Option<Arc<rustls::ServerConfig>>,
    components: Arc<Components>,
) {
    let stop = components.replica.stop.clone();
    let service = PeerServer::new(Service { components })
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    stdx::serve::listen("peer", listener, tls, stop, move |_: PeerInfo, request| {
        let service = service.clone();
        async move {
            let response = match service.oneshot(request).await {
                Ok(response) => response,
                Err(never) => match never {},
            };
            response.map(|body| body.map_err(Into::into).boxed_unsync())
        }
    })
    .await;
}

struct Service {
    components: Arc<Components>,
}

impl Service {
    /// Rejects requests for other members and of removed ones. Returns the sender's id.
    fn check<T>(&self, request: &Request<T>) -> Result<u64, Status> {
        let identity = &self.components.identity;
        let sender = check_headers(identity, request.metadata())?;
        self.components.removed.check(sender.id)?;
        if let Some(cluster) = sender.cluster
            && identity.learn_cluster(cluster)
        {
            let (identity, log) = (identity.clone(), self.components.log.clone());
            stdx::task::spawn("consensus-identity", async move {
                if let Err(error) = identity.save(&log).await {
                    tracing::error!(error = stdx::chain(&error), "cluster id not saved");
                }
            });
        }
        Ok(sender.id)
    }

    /// Ends a stream when the peer is removed from the cluster, or when this member ends: an
    /// orderly shutdown waits for open streams.
    fn until_ended<T: Send + 'static>(
        &self,
        peer: u64,
        stream: impl futures::Stream<Item = T> + Send + 'static,
    ) -> BoxStream<'static, T> {
        let stop = self.components.replica.stop.clone();
        let removed = self.components.removed.wait(peer);
        let end = async move {
            tokio::select! {
                biased;
                () = stop.triggered() => {}
                () = removed => {}
            }
        };
        stream.take_until(Box::pin(end)).boxed()
    }

    /// Receives the rest of a snapshot and installs it.
    async fn receive_snapshot(
        &self,
        chunks: &mut Streaming<pb::SnapshotChunk>,
        mut receiver: Receiver,
        id: Option<NonZeroU64>,
        (vote, meta): (Vote, SnapshotMeta),
    ) -> Result<pb::SnapshotResponse, Status> {
        loop {
            let message = match chunks.message().await {
                Ok(message) => message,
                Err(status) => {
                    self.components.snapshots.keep(id, receiver);
                    return Err(status);
                }
            };
            match message.and_then(|chunk| chunk.part) {
                Some(Part::Data(data)) => {
                    let written = blocking(move || receiver.write(&data).map(|()| receiver)).await;
                    receiver = written.map_err(|error| disk_error(&error))?;
                }
                Some(Part::End(end)) => {
                    let checkpoint = blocking(move || receiver.finish(&end)).await;
                    let checkpoint = checkpoint.map_err(|error| disk_error(&error))?;
                    let snapshot = Snapshot { meta, snapshot: checkpoint };
                    let raft = &self.components.replica.raft;
                    let installed = raft.install_full_snapshot(vote, snapshot).await;
                    let response = installed.map_err(unavailable)?;
                    return Ok(pb::SnapshotResponse { vote: Some(wire::vote(&response.vote)) });
                }
                Some(Part::Start(_)) | None => {
                    return Err(Status::invalid_argument("incomplete snapshot"));
                }
            }
        }
    }
}

#[tonic::async_trait]
impl pb::peer_server::Peer for Service {
    type AppendStream = BoxStream<'static, Result<pb::AppendResponse, Status>>;
    type ForwardStream = BoxStream<'static, Result<pb::ForwardResponse, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<pb::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let from = self.check(&request)?;
        let detector = self.components.leader_silence.clone();
        detector.stream_started(from);
        // Reads wait for the responses to heartbeats, whose stream never carries entries.
        let is_replication = Arc::new(AtomicBool::new(false));
        let has_entries = is_replication.clone();
        let requests = request.into_inner().scan((), move |(), message| {
            let request = message.ok().map(wire::to_append_request);
            std::future::ready(match request {
                Some(Ok(request)) => {
                    detector.message_received(from);
                    has_entries.fetch_or(!request.entries.is_empty(), Ordering::Relaxed);
                    Some(request)
                }
                Some(Err(error)) => {
                    tracing::error!(peer = format!("{from:x}"), %error, "invalid append request");
                    None
                }
                None => None,
            })
        });
        let raft = &self.components.replica.raft;
        let results = raft.stream_append(self.until_ended(from, requests));
        let mut reported = None;
        let responses = results.map(move |result| {
            let matched = result.as_ref().ok().and_then(|result| result.as_ref().ok().copied());
            let is_known =
                matched.is_some() && std::mem::replace(&mut reported, matched) == matched;
            let response = result.map(wire::append_response).map_err(unavailable);
            if is_known && is_replication.load(Ordering::Relaxed) {
                Urgency::Later(response)
            } else {
                Urgency::Now(response)
            }
        });
        Ok(Response::new(Deferred::new(self.until_ended(from, responses)).boxed()))
    }

    async fn vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteResponse>, Status> {
        self.check(&request)?;
        let request = request.into_inner();
        // A survivor asks before a fast election, see `failure_detection`.
        let is_survivor_query = request.pre && request.transfer;
        let raft = &self.components.replica.raft;
        let vote = wire::to_vote_request(request).map_err(|error| invalid(&error))?;
        let response = if request.pre { raft.pre_vote(vote).await } else { raft.vote(vote).await };
        let mut response = wire::vote_response(&response.map_err(unavailable)?);
        if is_survivor_query {
            // The question is not whether the lease has expired, but whether this member has lost
            // the leader.
            response.granted = self.components.leader_silence.has_lost_leader();
            if self.components.disk_space.yields_leadership() {
                // Without a log this member is no candidate that others would wait for.
                response.last_log = None;
            }
        }
        Ok(Response::new(response))
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        self.check(&request)?;
        let request = request.into_inner();
        let from = wire::to_vote(request.from).map_err(|error| invalid(&error))?;
        let last_log = wire::to_position(request.last_log).map_err(|error| invalid(&error))?;
        let request = TransferLeaderRequest::new(from, request.to, last_log);
        let response = self.components.replica.raft.handle_transfer_leader(request).await;
        let error = match response.map_err(unavailable)? {
            Ok(()) => String::new(),
            Err(refusal) => refusal.to_string(),
        };
        Ok(Response::new(pb::TransferLeaderResponse { error }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<Response<pb::SnapshotResponse>, Status> {
        let from = self.check(&request)?;
        let mut chunks = request.into_inner();
        let Some(Part::Start(start)) = chunks.message().await?.and_then(|c| c.part) else {
            return Err(Status::invalid_argument("a snapshot without a beginning"));
        };
        let vote = wire::to_vote(start.vote).map_err(|error| invalid(&error))?;
        let state = start.state.unwrap_or_default();
        let meta = wire::to_snapshot_meta(state).map_err(|error| invalid(&error))?;
        let id = NonZeroU64::new(start.id);
        let receiver = self.components.snapshots.receive(id).await;
        let receiver = receiver.map_err(|error| disk_error(&error))?;
        tracing::info!(
            peer = format!("{from:x}"),
            at = ?meta.last_log_id,
            received = ?receiver.progress(),
            "receiving snapshot"
        );
        let response = self.receive_snapshot(&mut chunks, receiver, id, (vote, meta)).await?;
        Ok(Response::new(response))
    }

    async fn snapshot_progress(
        &self,
        request: Request<pb::SnapshotProgressRequest>,
    ) -> Result<Response<pb::SnapshotProgressResponse>, Status> {
        self.check(&request)?;
        let id = NonZeroU64::new(request.into_inner().id);
        let progress = self.components.snapshots.progress(id);
        let (files, offset) = (progress.files, progress.offset);
        Ok(Response::new(pb::SnapshotProgressResponse { files, offset }))
    }

    /// Answers members that do not know their id yet, so their requests have no headers.
    async fn membership(
        &self,
        _: Request<pb::MembershipRequest>,
    ) -> Result<Response<pb::MembershipResponse>, Status> {
        let membership = Some(wire::membership(&self.components.replica.membership()));
        let cluster = self.components.identity.cluster().unwrap_or(0);
        Ok(Response::new(pb::MembershipResponse { cluster, membership }))
    }

    async fn forward(
        &self,
        request: Request<Streaming<pb::ForwardRequest>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let from = self.check(&request)?;
        let components = self.components.clone();
        let responses = request
            .into_inner()
            .scan((), |(), message| std::future::ready(message.ok()))
            .map(move |request| {
                let components = components.clone();
                let is_proposal =
                    matches!(request.request, Some(forward_request::Request::Propose(_)));
                async move {
                    let response = requests::serve(&components, from, request).await;
                    if is_proposal && response.failure() == Failure::None {
                        Urgency::Later(Ok(response))
                    } else {
                        Urgency::Now(Ok(response))
                    }
                }
            })
            .buffer_unordered(MAX_CONCURRENT_REQUESTS);
        Ok(Response::new(Deferred::new(self.until_ended(from, responses)).boxed()))
    }
}

fn invalid(error: &io::Error) -> Status {
    Status::invalid_argument(error.to_string())
}

fn unavailable(error: impl ToString) -> Status {
    Status::unavailable(error.to_string())
}

fn disk_error(error: &io::Error) -> Status {
    match error.kind() {
        io::ErrorKind::InvalidData => invalid(error),
        _ => unavailable(error),
    }
}
