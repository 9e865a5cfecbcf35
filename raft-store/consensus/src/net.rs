//! openraft's network.
//!
//! Log entries go over one pipelined [bare stream](bare) per follower. The rest is gRPC, on separate connections, so
//! that nothing waits behind a large message of another kind: heartbeats and votes, the search for the end of a
//! follower's log, and snapshots.

pub(crate) mod bare;
pub(crate) mod confirmations;
pub(crate) mod connector;
mod heartbeats;
mod limits;
pub(crate) mod link;
mod requests;
mod round_trips;
pub(crate) mod service;
mod source_address;
mod streams;

use std::{collections::VecDeque, future::Future, io, pin::Pin, sync::Arc, time::Duration};

use futures::{FutureExt, Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use openraft::{
    OptionalSend, RaftNetworkFactory,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{
        Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    },
    raft::{
        AppendEntriesRequest, SnapshotResponse, StreamAppendError, StreamAppendResult,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use parking_lot::Mutex;
use proto::peer as pb;
use stdx::backoff;
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;

use crate::{
    StateMachine,
    adapter::Snapshot,
    snapshot::{self, Checkpoint, Progress},
    types::{Node, TypeConfig, Vote},
    wire,
};
use confirmations::Sent;
use heartbeats::Heartbeats;
use link::{ConnectionKind, Link, Links, UPGRADE_TIMEOUT};

/// Time to open a stream, including a new connection.
const STREAM_OPEN_TIMEOUT: Duration = Duration::from_secs(1);
/// Attempts to continue a snapshot without any progress.
const MAX_SNAPSHOT_RETRIES: u32 = 50;
/// Delay before each of them.
const SNAPSHOT_RETRY_DELAY: Duration = Duration::from_millis(200);
/// Delays between attempts to reach a member that does not respond.
const RECONNECT_BACKOFF: backoff::Backoff =
    backoff::Backoff::new(Duration::from_millis(10), Duration::from_millis(200));

pub(crate) type Client = pb::peer_client::PeerClient<tonic::transport::Channel>;

/// Creates openraft's connections to other members.
pub(crate) struct Factory {
    pub(crate) links: Arc<Links>,
    pub(crate) machine: Arc<dyn StateMachine>,
}

impl RaftNetworkFactory<TypeConfig> for Factory {
    type Network = Network;

    async fn new_client(&mut self, target: u64, node: &Node) -> Network {
        Network::new(self, self.links.link(target, &node.peer_urls), ConnectionKind::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Node) -> Network {
        Network::new(self, self.links.link(target, &node.peer_urls), ConnectionKind::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Node) -> Network {
        Network::new(self, self.links.link(target, &node.peer_urls), ConnectionKind::Snapshot)
    }
}

/// openraft's connection to one member, for one purpose.
pub(crate) struct Network {
    links: Arc<Links>,
    machine: Arc<dyn StateMachine>,
    /// The link as of the creation. The member may have got other URLs since.
    first: Arc<Link>,
    kind: ConnectionKind,
    heartbeats: Heartbeats,
}

impl Network {
    fn new(factory: &Factory, first: Arc<Link>, kind: ConnectionKind) -> Self {
        let (links, machine) = (factory.links.clone(), factory.machine.clone());
        Self { links, machine, first, kind, heartbeats: Heartbeats::default() }
    }

    fn link(&self) -> Arc<Link> {
        self.links.get(self.first.id).unwrap_or_else(|| self.first.clone())
    }

    fn client(&self, kind: ConnectionKind) -> Client {
        self.link().client(kind)
    }
}

impl NetBackoff<TypeConfig> for Network {
    fn backoff(&self) -> Option<Backoff> {
        let mut backoff = RECONNECT_BACKOFF;
        Some(Backoff::new(std::iter::from_fn(move || Some(backoff.next_delay()))))
    }
}

impl NetStreamAppend<TypeConfig> for Network {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>,
            RPCError<TypeConfig>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if self.kind == ConnectionKind::Control {
                let heartbeats =
                    futures::stream::unfold((self, input), |(network, mut input)| async {
                        let (request, link) = (input.next().await?, network.link());
                        let response = network.heartbeats.send(&network.links, link, request).await;
                        let response =
                            response.ok_or_else(|| unreachable("no response to a heartbeat"));
                        Some((response, (network, input)))
                    });
                return Ok(Box::pin(heartbeats) as BoxStream<'s, _>);
            }
            // openraft delays the first request after a failure, not the stream: a stream that was
            // opened before that request would try an unreachable member without a delay.
            let mut input = input.peekable();
            let Some(first) = input.next().await else {
                return Ok(Box::pin(futures::stream::empty()) as BoxStream<'s, _>);
            };
            // A single request, of which a search may need many, is not worth a new connection.
            let is_single = matches!(Pin::new(&mut input).peek().now_or_never(), Some(None));
            let unanswered = Unanswered::new(self);
            let sent = unanswered.clone();
            let input = futures::stream::iter([first]).chain(input);
            let input = input.inspect(move |request| sent.add(request));
            let input = input.map(wire::append_request);
            let answer = move |response: &Rpc<_>| unanswered.answer(response);
            let link = self.link();
            let limit = option.soft_ttl().max(STREAM_OPEN_TIMEOUT) + link.round_trips.usual() * 2;
            let responses = if is_single {
                opened(limit, link.append_by_grpc(self.kind, input)).await?.boxed()
            } else {
                opened(limit + UPGRADE_TIMEOUT, link.append(input)).await?
            };
            Ok(Box::pin(responses.map(append_result).inspect(answer)) as BoxStream<'s, _>)
        })
    }
}

type Rpc<T> = Result<T, RPCError<TypeConfig>>;

/// The requests of a stream that have no response yet.
#[derive(Clone)]
struct Unanswered {
    links: Arc<Links>,
    link: Arc<Link>,
    requests: Arc<Mutex<VecDeque<Sent>>>,
}

impl Unanswered {
    fn new(network: &Network) -> Self {
        Self { links: network.links.clone(), link: network.link(), requests: Arc::default() }
    }

    fn add(&self, request: &AppendEntriesRequest<TypeConfig>) {
        let number = self.links.confirmations.next_number();
        self.requests.lock().push_back(Sent { term: request.vote.leader_id.term, number });
    }

    /// Matches a response to the oldest request. A conflict of logs confirms the leader, too.
    fn answer(&self, response: &Rpc<StreamAppendResult<TypeConfig>>) {
        let request = self.requests.lock().pop_front();
        if let (Some(request), Ok(Ok(_) | Err(StreamAppendError::Conflict(_)))) =
            (request, response)
        {
            self.links.confirmations.record(self.link.id, request);
        }
    }
}

fn append_result(
    response: Result<pb::AppendResponse, tonic::Status>,
) -> Rpc<StreamAppendResult<TypeConfig>> {
    let response = response.map_err(|status| rpc_error(&status))?;
    wire::to_append_response(response).map_err(|error| invalid_response(&error))
}

/// Waits for a stream of append requests to open.
async fn opened<T>(
    limit: Duration,
    opening: impl Future<Output = Result<T, tonic::Status>>,
) -> Rpc<T> {
    match timeout(limit, opening).await {
        Ok(opened) => opened.map_err(|status| rpc_error(&status)),
        Err(_) => Err(unreachable("no response to an append stream")),
    }
}

impl NetVote<TypeConfig> for Network {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(wire::vote_request(&request, false), option.soft_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(wire::vote_request(&request, true), option.soft_ttl()).await
    }
}

impl Network {
    async fn request_vote(
        &self,
        request: pb::VoteRequest,
        limit: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let response = self.link().request_vote(request, limit).await;
        let response = response.map_err(|status| rpc_error(&status))?;
        wire::to_vote_response(response).map_err(|error| invalid_response(&error))
    }
}

impl NetTransferLeader<TypeConfig> for Network {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let message = pb::TransferLeaderRequest {
            from: Some(wire::vote(request.from_leader())),
            to: *request.to_node_id(),
            last_log: request.last_log_id().map(wire::log_id),
        };
        let mut client = self.client(ConnectionKind::Control);
        let response = client.transfer_leader(self.link().request(message));
        match timeout(option.soft_ttl(), response).await {
            Ok(Ok(response)) if response.get_ref().error.is_empty() => Ok(Ok(())),
            Ok(Ok(response)) => {
                let error = response.into_inner().error;
                Err(RPCError::Network(NetworkError::from_string(error)))
            }
            Ok(Err(status)) => Err(rpc_error(&status)),
            Err(_) => Err(unreachable("no response to a leadership transfer")),
        }
    }
}

impl NetSnapshot<TypeConfig> for Network {
    type SnapshotData = Checkpoint;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let Snapshot { meta, snapshot: checkpoint } = snapshot;
        let state = wire::applied_state(meta.last_log_id.as_ref(), &meta.last_membership);
        let id = stdx::simulated::random().max(1);
        let start = pb::SnapshotStart { vote: Some(wire::vote(&vote)), state: Some(state), id };
        let sending = async {
            let checkpoint = self.verified(checkpoint).await?;
            self.send_snapshot(Arc::new(checkpoint), start).await
        };
        let response = tokio::select! {
            biased;
            response = sending => response?,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        let vote = wire::to_vote(response.vote);
        let vote = vote.map_err(|error| StreamingError::Network(network_error(&error)))?;
        Ok(SnapshotResponse::new(vote))
    }
}

impl Network {
    /// Verifies a copy of this member's state. That reads all of it, so only once the receiver is connected.
    async fn verified(
        &self,
        checkpoint: Checkpoint,
    ) -> Result<Checkpoint, StreamingError<TypeConfig>> {
        let failed = |text: String| StreamingError::Unreachable(Unreachable::from_string(text));
        let retry_delay = SNAPSHOT_RETRY_DELAY * MAX_SNAPSHOT_RETRIES;
        let connected = async {
            while !self.link().is_up() {
                sleep(SNAPSHOT_RETRY_DELAY).await;
            }
        };
        timeout(retry_delay, connected).await.map_err(|_| failed("not connected".to_owned()))?;
        match checkpoint.verified(self.machine.clone()).await {
            Ok(checkpoint) => Ok(checkpoint),
            Err(error) => {
                if error.kind() == io::ErrorKind::InvalidData {
                    self.machine.report_damage(&error);
                }
                tracing::warn!(%error, "snapshot not sent");
                sleep(retry_delay).await;
                Err(failed(error.to_string()))
            }
        }
    }

    /// Sends a copy of the state. When the stream breaks, sends the rest on a new one.
    async fn send_snapshot(
        &self,
        checkpoint: Arc<Checkpoint>,
        start: pb::SnapshotStart,
    ) -> Result<pb::SnapshotResponse, StreamingError<TypeConfig>> {
        let mut failures = 0;
        let mut log = stdx::FailureLog::new(format!("snapshot for member {:x}", self.first.id));
        let mut received = Progress::default();
        loop {
            let (chunks, queue) = mpsc::channel(snapshot::READ_AHEAD_CHUNKS);
            let (copy, first) = (checkpoint.clone(), start.clone());
            let reading = snapshot::send_chunks(copy, first, received, chunks);
            let mut client = self.client(ConnectionKind::Snapshot);
            let request = self.link().request(ReceiverStream::new(queue));
            let (read, response) = tokio::join!(reading, client.install_snapshot(request));
            read.map_err(|error| StreamingError::Network(network_error(&error)))?;
            let status = match response {
                Ok(response) => {
                    log.succeeded();
                    return Ok(response.into_inner());
                }
                Err(status) => status,
            };
            let error = match rpc_error(&status) {
                RPCError::Unreachable(error) if failures < MAX_SNAPSHOT_RETRIES => error,
                RPCError::Unreachable(error) => return Err(StreamingError::Unreachable(error)),
                error => return Err(StreamingError::Network(NetworkError::new(&error))),
            };
            log.failed(&error);
            let before = received;
            while failures < MAX_SNAPSHOT_RETRIES {
                failures += 1;
                sleep(SNAPSHOT_RETRY_DELAY).await;
                let request = pb::SnapshotProgressRequest { id: start.id };
                let request = client.snapshot_progress(self.link().request(request));
                if let Ok(Ok(response)) = timeout(STREAM_OPEN_TIMEOUT, request).await {
                    let progress = response.into_inner();
                    received = Progress { files: progress.files, offset: progress.offset };
                    break;
                }
            }
            if received > before {
                failures = 0;
            }
        }
    }
}

/// Converts a status. openraft retries an unreachable peer after a delay, and reports any other
/// error.
fn rpc_error(status: &tonic::Status) -> RPCError<TypeConfig> {
    let text = stdx::chain(status);
    match status.code() {
        tonic::Code::InvalidArgument | tonic::Code::Internal => {
            RPCError::Network(NetworkError::from_string(text))
        }
        _ => unreachable(&text),
    }
}

fn unreachable(text: &str) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(text))
}

fn invalid_response(error: &io::Error) -> RPCError<TypeConfig> {
    RPCError::Network(network_error(error))
}

fn network_error(error: &io::Error) -> NetworkError<TypeConfig> {
    NetworkError::new(error)
}
