//! Connections to other members, opened on first use and again after they break.
//!
//! Every request carries headers with the ids of the cluster, the receiver and the sender, so that
//! a request to an address that now belongs to another member or cluster is rejected.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{Stream, StreamExt, stream::BoxStream};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use proto::peer as pb;
use tokio::time::{Instant, timeout};
use tonic::{
    Status, Streaming,
    metadata::{MetadataMap, MetadataValue},
    transport::{Channel, Endpoint},
};

use super::{
    Client, bare,
    confirmations::Confirmations,
    connector::Connector,
    limits::{KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, MAX_MESSAGE_BYTES},
    round_trips::RoundTrips,
};
use crate::{
    Network,
    identity::Identity,
    task_group::{TaskGroup, outside_group},
};

/// Id of the cluster that the request is for; 0 if the sender does not know it yet.
const CLUSTER_HEADER: &str = "trireme-cluster";
/// Id of the member that the request is for.
const RECEIVER_HEADER: &str = "trireme-to";
/// Id of the member that sends the request.
const SENDER_HEADER: &str = "trireme-from";

pub(super) const APPEND_PATH: &str = "/trireme.peer.Peer/Append";
pub(super) const FORWARD_PATH: &str = "/trireme.peer.Peer/Forward";

/// HTTP/2 window of a stream and of a connection.
const FLOW_CONTROL_WINDOW: u32 = 8 << 20;
/// Time to open a bare stream, after which the call uses gRPC. If a member's first address is silent, only gRPC reaches
/// the next one: its channel keeps connecting after a call has timed out.
pub(super) const UPGRADE_TIMEOUT: Duration = Duration::from_millis(900);

/// One direction of a streaming call.
pub(crate) type Messages<M> = BoxStream<'static, Result<M, Status>>;

/// Sender of a request, from its headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sender {
    pub(crate) id: u64,
    /// The cluster that the sender belongs to, if it knows it.
    pub(crate) cluster: Option<u64>,
}

/// Rejects a request that is meant for another member or cluster.
pub(crate) fn check_headers(identity: &Identity, headers: &MetadataMap) -> Result<Sender, Status> {
    let cluster = Some(header(headers, CLUSTER_HEADER)?).filter(|id| *id != 0);
    if let (Some(cluster), Some(own)) = (cluster, identity.cluster())
        && cluster != own
    {
        if identity.predecessors.contains(&cluster) {
            let removal = Status::permission_denied(crate::removed_members::REMOVED_MESSAGE);
            return Err(crate::incarnation::left_behind(removal));
        }
        return Err(Status::failed_precondition(format!(
            "cluster {own:x} got a request for cluster {cluster:x}"
        )));
    }
    let receiver = header(headers, RECEIVER_HEADER)?;
    if receiver != identity.id() {
        return Err(Status::failed_precondition(format!(
            "member {:x} got a request for member {receiver:x}",
            identity.id()
        )));
    }
    Ok(Sender { id: header(headers, SENDER_HEADER)?, cluster })
}

fn header(headers: &MetadataMap, name: &'static str) -> Result<u64, Status> {
    let value = headers.get(name).and_then(|value| value.to_str().ok());
    value
        .and_then(|value| u64::from_str_radix(value, 16).ok())
        .ok_or_else(|| Status::invalid_argument(format!("header {name} is missing")))
}

/// Connections to a member are separate by purpose, so that no request waits behind a large one of
/// another kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionKind {
    /// Log entries while the leader searches the end of the member's log.
    Append,
    /// Heartbeats and votes.
    Control,
    Snapshot,
}

/// Connections to all other members.
pub(crate) struct Links {
    identity: Arc<Identity>,
    tls: Option<Arc<rustls::ClientConfig>>,
    network: Option<Arc<dyn Network>>,
    links: Mutex<HashMap<u64, Arc<Link>>>,
    pub(crate) confirmations: Confirmations,
    /// Runs the streams between members.
    pub(crate) tasks: TaskGroup,
}

impl Links {
    pub(crate) fn new(
        identity: Arc<Identity>,
        tls: Option<Arc<rustls::ClientConfig>>,
        network: Option<Arc<dyn Network>>,
        tasks: TaskGroup,
    ) -> Self {
        Self {
            identity,
            tls,
            network,
            links: Mutex::default(),
            confirmations: Confirmations::default(),
            tasks,
        }
    }

    /// Returns the connections to a member: new ones if its URLs have changed.
    pub(crate) fn link(&self, id: u64, urls: &[String]) -> Arc<Link> {
        let mut links = self.links.lock();
        match links.get(&id) {
            Some(link) if link.connector.urls == urls => link.clone(),
            old => {
                // The control stream to the old URLs stays open until it breaks.
                let up_since = old.map(|old| old.up_since.clone()).unwrap_or_default();
                let link = Arc::new(self.open(id, urls, up_since));
                links.insert(id, link.clone());
                link
            }
        }
    }

    /// Returns the connections to a member that [`link`](Self::link) has made.
    pub(crate) fn get(&self, id: u64) -> Option<Arc<Link>> {
        self.links.lock().get(&id).cloned()
    }

    /// The longest usual round trip to a connected member.
    pub(crate) fn round_trip(&self) -> Duration {
        let links = self.links.lock();
        let connected = links.values().filter(|link| link.is_up());
        connected.map(|link| link.round_trips.usual()).max().unwrap_or_default()
    }

    pub(crate) fn remove(&self, id: u64) {
        self.links.lock().remove(&id);
    }

    fn open(&self, id: u64, urls: &[String], up_since: UpSince) -> Link {
        let connector =
            Connector { urls: urls.to_vec(), tls: self.tls.clone(), network: self.network.clone() };
        Link {
            id,
            identity: self.identity.clone(),
            append: channel(&connector),
            control: channel(&connector),
            snapshot: channel(&connector),
            connector,
            up_since,
            round_trips: RoundTrips::default(),
            needs_grpc: AtomicBool::new(false),
        }
    }
}

type UpSince = Arc<Mutex<Option<Instant>>>;

/// Connections to one member.
pub(crate) struct Link {
    pub(crate) id: u64,
    pub(crate) connector: Connector,
    pub(crate) round_trips: RoundTrips,
    identity: Arc<Identity>,
    append: Channel,
    control: Channel,
    snapshot: Channel,
    /// When the control stream was opened, if it is open.
    up_since: UpSince,
    /// Whether the last control stream got no upgrade, so that append streams don't try.
    needs_grpc: AtomicBool,
}

impl Link {
    pub(crate) fn client(&self, kind: ConnectionKind) -> Client {
        let channel = match kind {
            ConnectionKind::Append => &self.append,
            ConnectionKind::Control => &self.control,
            ConnectionKind::Snapshot => &self.snapshot,
        };
        Client::new(channel.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Adds the headers to a message.
    pub(crate) fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        let values = [
            (CLUSTER_HEADER, self.identity.cluster().unwrap_or(0)),
            (RECEIVER_HEADER, self.id),
            (SENDER_HEADER, self.identity.id()),
        ];
        for (name, value) in values {
            let value = MetadataValue::try_from(format!("{value:x}"));
            request.metadata_mut().insert(name, value.expect("hex digits are valid in headers"));
        }
        self.identity.incarnations.add_headers(self.id, request.metadata_mut());
        request
    }

    /// Opens a [bare stream](bare) for the call with this path; `None` if the call is to use gRPC.
    async fn open_bare(&self, path: &'static str) -> Result<Option<bare::Connection>, Status> {
        let (connector, headers) = (self.connector.clone(), self.request(()).into_parts().0);
        let opening = async move {
            let io = connector.connect().await;
            let io = io.map_err(|error| Status::unavailable(stdx::chain(&error)))?;
            // A proxy between the members may speak HTTP/2 only.
            let upgraded = bare::request_upgrade(io, path, headers.into_headers()).await;
            Ok(upgraded
                .inspect_err(|error| tracing::debug!(%error, "upgrade failed"))
                .ok()
                .flatten())
        };
        let opened = outside_group(timeout(UPGRADE_TIMEOUT, opening)).await;
        opened.and_then(Result::ok).unwrap_or(Ok(None))
    }

    /// Opens the pipelined stream of log entries: a bare one if possible.
    pub(crate) async fn append(
        &self,
        requests: impl Stream<Item = pb::AppendRequest> + Send + 'static,
    ) -> Result<Messages<pb::AppendResponse>, Status> {
        let needs_grpc = self.needs_grpc.load(Ordering::Relaxed);
        match if needs_grpc { None } else { self.open_bare(APPEND_PATH).await? } {
            Some(connection) => Ok(connection.call(requests).boxed()),
            None => {
                self.append_by_grpc(ConnectionKind::Append, requests).await.map(StreamExt::boxed)
            }
        }
    }

    /// Opens a stream of append requests on a gRPC channel of this link.
    pub(crate) async fn append_by_grpc(
        &self,
        kind: ConnectionKind,
        requests: impl Stream<Item = pb::AppendRequest> + Send + 'static,
    ) -> Result<Streaming<pb::AppendResponse>, Status> {
        Ok(self.client(kind).append(self.request(requests)).await?.into_inner())
    }

    /// Opens the control stream, and the connection for votes, so that an election needs no handshake.
    pub(crate) async fn forward(
        &self,
        requests: impl Stream<Item = pb::ForwardRequest> + Send + 'static,
    ) -> Result<Messages<pb::ForwardResponse>, Status> {
        let mut client = self.client(ConnectionKind::Control);
        let peer = client.membership(pb::MembershipRequest::default()).await?.into_inner();
        let started = Instant::now();
        let bare = self.open_bare(FORWARD_PATH).await?;
        // A first estimate, from the connection and its upgrade.
        self.round_trips.record(started.elapsed() / 2);
        self.needs_grpc.store(bare.is_none(), Ordering::Relaxed);
        let opened = match bare {
            Some(connection) => Ok(connection.call(requests).boxed()),
            None => self.forward_by_grpc(requests).await,
        };
        let incarnations = &self.identity.incarnations;
        match opened {
            Ok(responses) => {
                if peer.id == self.id {
                    incarnations.remember(peer.id, peer.incarnation).await;
                }
                Ok(responses)
            }
            Err(status) => {
                incarnations.handle_rejection(&status).await;
                Err(status)
            }
        }
    }

    pub(crate) async fn forward_by_grpc(
        &self,
        requests: impl Stream<Item = pb::ForwardRequest> + Send + 'static,
    ) -> Result<Messages<pb::ForwardResponse>, Status> {
        let mut client = self.client(ConnectionKind::Control);
        Ok(client.forward(self.request(requests)).await?.into_inner().boxed())
    }

    pub(crate) async fn request_vote(
        &self,
        request: pb::VoteRequest,
        limit: Duration,
    ) -> Result<pb::VoteResponse, Status> {
        let mut client = self.client(ConnectionKind::Control);
        match timeout(limit, client.vote(self.request(request))).await {
            Ok(response) => response.map(tonic::Response::into_inner),
            Err(_) => Err(Status::deadline_exceeded("no response to a vote request")),
        }
    }

    /// Whether the control stream is open.
    pub(crate) fn is_up(&self) -> bool {
        self.up_since().is_some()
    }

    pub(crate) fn up_since(&self) -> Option<Instant> {
        *self.up_since.lock()
    }

    pub(crate) fn set_up(&self, is_up: bool) {
        *self.up_since.lock() = is_up.then(Instant::now);
    }
}

/// A connection that is opened on first use.
pub(crate) fn channel(connector: &Connector) -> Channel {
    let connector = connector.clone();
    let open = tower::service_fn(move |_: http::Uri| {
        let connector = connector.clone();
        async move { connector.connect().await.map(TokioIo::new) }
    });
    Endpoint::from_static("http://peer")
        .initial_stream_window_size(FLOW_CONTROL_WINDOW)
        .initial_connection_window_size(FLOW_CONTROL_WINDOW)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .connect_with_connector_lazy(open)
}
