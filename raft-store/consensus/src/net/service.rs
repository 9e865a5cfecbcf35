//! The service for the other members: gRPC, and upgrades to [bare streams](bare).

use std::{io, num::NonZeroU64, sync::Arc};

use futures::StreamExt;
use http_body_util::BodyExt;
use hyper::upgrade::OnUpgrade;
use openraft::raft::TransferLeaderRequest;
use prost::Message;
use proto::peer::{
    self as pb, membership_response::Freshness, peer_server::PeerServer, snapshot_chunk::Part,
};
use stdx::serve::{Accept, Body, PeerInfo};
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap};
use tower::ServiceExt;

use super::{
    bare,
    limits::MAX_MESSAGE_BYTES,
    link::{APPEND_PATH, FORWARD_PATH, Messages, check_headers},
    source_address::SourceAddressCheck,
    streams,
};
use crate::{
    adapter::Snapshot,
    components::Components,
    discovery::CONFIRMATION_TIMEOUT,
    incarnation,
    snapshot::{Receiver, blocking},
    types::{Membership, SnapshotMeta, Vote},
    wire,
};

/// Serves other members until this one ends.
pub(crate) async fn listen<L: Accept>(
    listener: L,
    tls: Option<Arc<rustls::ServerConfig>>,
    verifies_address: bool,
    components: Arc<Components>,
) {
    let sources = verifies_address.then(|| Arc::new(SourceAddressCheck::new()));
    let stop = components.replica.stop.clone();
    let service = Arc::new(Service { components });
    let grpc = PeerServer::from_arc(service.clone())
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    stdx::serve::listen("peer", listener, tls, stop, move |peer: PeerInfo, request| {
        let (service, grpc, sources) = (service.clone(), grpc.clone(), sources.clone());
        async move {
            if let Some(sources) = sources
                && let Err(status) = sources.check(&peer).await
            {
                return status.into_http();
            }
            if bare::is_requested(&request) {
                return service.upgrade(request).await.unwrap_or_else(Status::into_http);
            }
            let Ok(response) = grpc.oneshot(request).await;
            response.map(|body| body.map_err(Into::into).boxed_unsync())
        }
    })
    .await;
}

struct Service {
    components: Arc<Components>,
}

impl Service {
    /// Rejects requests for other members and of removed or wiped ones. Returns the sender's id.
    async fn check(&self, headers: &MetadataMap) -> Result<u64, Status> {
        let identity = &self.components.identity;
        let sender = check_headers(identity, headers)?;
        if identity.incarnations.predates_recovery(headers)
            && self.components.replica.membership().get_node(&sender.id).is_none()
        {
            self.components.removed.check(sender.id).map_err(incarnation::left_behind)?;
            return Err(Status::failed_precondition("a new cluster was forced without the sender"));
        }
        self.components.removed.check(sender.id)?;
        identity.incarnations.check(sender.id, headers).await?;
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

    /// Reads the committed membership linearizably; `None` without a leader.
    async fn confirmed_membership(&self) -> Option<Membership> {
        let replica = &self.components.replica;
        let reading = async {
            let index = self.components.read_indexes.get().await.ok()?;
            let mut applied = replica.watch_applied();
            applied.wait_for(|last| last.is_some_and(|log| log.index >= index)).await.ok()?;
            let raft = &replica.raft;
            raft.with_raft_state(|state| state.membership_state.committed().membership().clone())
                .await
                .ok()
        };
        tokio::time::timeout(CONFIRMATION_TIMEOUT, reading).await.ok()?
    }

    /// Accepts the upgrade of a connection to a [bare stream](bare), and serves that in a task of its own.
    async fn upgrade<B>(
        &self,
        mut request: http::Request<B>,
    ) -> Result<http::Response<Body>, Status> {
        let upgrade = hyper::upgrade::on(&mut request);
        let path = request.uri().path().to_owned();
        let headers = MetadataMap::from_headers(request.into_parts().0.headers);
        let from = self.check(&headers).await?;
        match path.as_str() {
            APPEND_PATH => self.serve_bare(upgrade, from, streams::append),
            FORWARD_PATH => self.serve_bare(upgrade, from, streams::forward),
            _ => return Err(Status::unimplemented(format!("{path} has no bare stream"))),
        }
        Ok(bare::accept())
    }

    fn serve_bare<Q: Message + Default + 'static, R: Message + 'static>(
        &self,
        upgrade: OnUpgrade,
        from: u64,
        handler: fn(&Arc<Components>, u64, Messages<Q>) -> Messages<R>,
    ) {
        let (components, stop) = (self.components.clone(), self.components.replica.stop.clone());
        let serving = async move {
            let connection = bare::Connection::after(upgrade).await.map_err(io::Error::other)?;
            connection.serve(|requests| handler(&components, from, requests)).await
        };
        self.components.peers.links.tasks.spawn("consensus-bare-stream", async move {
            if let Some(Err(error)) = stop.guard(serving).await {
                tracing::debug!(peer = format!("{from:x}"), %error, "bare stream failed");
            }
        });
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
                    let checkpoint = checkpoint.verified(self.components.machine.clone()).await;
                    self.components.snapshots.verifications.lock().record(&checkpoint);
                    let checkpoint = checkpoint.map_err(unavailable)?;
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
    type AppendStream = Messages<pb::AppendResponse>;
    type ForwardStream = Messages<pb::ForwardResponse>;

    async fn append(
        &self,
        request: Request<Streaming<pb::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let from = self.check(request.metadata()).await?;
        Ok(Response::new(streams::append(&self.components, from, request.into_inner().boxed())))
    }

    async fn vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteResponse>, Status> {
        self.check(request.metadata()).await?;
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
        self.check(request.metadata()).await?;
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
        let from = self.check(request.metadata()).await?;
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
        self.check(request.metadata()).await?;
        let id = NonZeroU64::new(request.into_inner().id);
        let progress = self.components.snapshots.progress(id);
        let (files, offset) = (progress.files, progress.offset);
        Ok(Response::new(pb::SnapshotProgressResponse { files, offset }))
    }

    /// Answers members that do not know their id yet, so their requests have no headers.
    async fn membership(
        &self,
        request: Request<pb::MembershipRequest>,
    ) -> Result<Response<pb::MembershipResponse>, Status> {
        let is_linearizable = request.into_inner().linearizable;
        let confirmed = if is_linearizable { self.confirmed_membership().await } else { None };
        let freshness = if confirmed.is_some() { Freshness::Current } else { Freshness::Stale };
        let membership = confirmed.unwrap_or_else(|| self.components.replica.membership());
        let identity = &self.components.identity;
        let record = identity.incarnations.record();
        Ok(Response::new(pb::MembershipResponse {
            cluster: identity.cluster().unwrap_or(0),
            membership: Some(wire::membership(&membership)),
            freshness: freshness.into(),
            id: identity.id(),
            incarnation: record.own,
            recovery: record.recovery,
            started: record.peers.into_keys().collect(),
        }))
    }

    async fn forward(
        &self,
        request: Request<Streaming<pb::ForwardRequest>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let from = self.check(request.metadata()).await?;
        Ok(Response::new(streams::forward(&self.components, from, request.into_inner().boxed())))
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

#[cfg(test)]
mod tests {
    use proto::peer::forward_request::Request::Pulse;
    use tokio::net::TcpListener;

    use super::*;
    use crate::{net::link::Links, task_group::TaskGroup, tests::cluster::Cluster};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_member_that_serves_only_grpc_gets_both_streams_over_grpc() {
        let cluster = Cluster::start(1).await;
        let components = cluster.handle(cluster.leader().await).components.clone();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let urls = [format!("http://{}", listener.local_addr().unwrap())];
        let (identity, stop) = (components.identity.clone(), components.replica.stop.clone());
        let grpc = PeerServer::new(Service { components });
        tokio::spawn(stdx::serve::listen("peer", listener, None, stop, move |_, request| {
            let called = grpc.clone().oneshot(request);
            async { called.await.unwrap().map(|body| body.map_err(Into::into).boxed_unsync()) }
        }));
        let links = Links::new(identity, None, None, TaskGroup::start().unwrap());
        let link = links.link(cluster.id(0), &urls);

        let request = Some(Pulse(pb::Pulse::default()));
        let request = pb::ForwardRequest { request, ..Default::default() };
        let mut responses = link.forward(tokio_stream::once(request)).await.unwrap();
        assert!(responses.next().await.unwrap().unwrap().pulse.is_some());

        let vote = Some(pb::Vote { term: 0, node: 1, committed: true });
        let request = pb::AppendRequest { vote, ..Default::default() };
        let mut responses = link.append(tokio_stream::once(request)).await.unwrap();
        let outcome = responses.next().await.unwrap().unwrap().outcome();
        assert_eq!(outcome, pb::append_response::Outcome::HigherVote);
    }
}
