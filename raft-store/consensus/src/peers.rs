//! Requests to other members over one *control stream* to each.
//!
//! The stream stays open. It carries requests for the leader and questions to particular members,
//! and when it breaks, [failure detection](crate::failure_detection) checks at once whether the
//! other process has died.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::StreamExt;
use parking_lot::Mutex;
use proto::peer::{
    ForwardRequest, ForwardResponse, forward_request::Request, forward_response::Failure,
};
use stdx::{FailureLog, Shutdown, backoff::Backoff};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;

use crate::{
    Error,
    early_commit::Announcement,
    net::link::{Links, Messages},
    removed_members,
    types::Membership,
    wire,
};

/// Requests to one member that may wait to be sent.
const MAX_QUEUED_REQUESTS: usize = 4096;
/// Events that may wait for the component that handles them.
const MAX_QUEUED_EVENTS: usize = 64;
/// Time to open a stream, which takes up to seven round trips.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// Delays between attempts to open a stream.
const RECONNECT_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(5), Duration::from_millis(300));

/// Change of a control stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerEvent {
    Connected(u64),
    Disconnected(u64),
    /// A peer reports that this member was removed from the cluster.
    Removed,
}

/// A request without a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestFailure {
    /// The request was not sent.
    NotSent,
    /// The request may have arrived.
    Unknown,
}

type Response = Result<ForwardResponse, RequestFailure>;

struct Outgoing {
    request: ForwardRequest,
    response: oneshot::Sender<Response>,
}

/// The control streams to all other members.
pub(crate) struct Peers {
    own_id: u64,
    pub(crate) links: Arc<Links>,
    streams: Mutex<BTreeMap<u64, StreamHandle>>,
    events: mpsc::Sender<PeerEvent>,
    announcements: watch::Sender<Option<Announcement>>,
    stop: Shutdown,
}

struct StreamHandle {
    requests: mpsc::Sender<Outgoing>,
    stop: Shutdown,
}

impl Peers {
    pub(crate) fn new(
        own_id: u64,
        links: Arc<Links>,
        stop: Shutdown,
    ) -> (Self, mpsc::Receiver<PeerEvent>) {
        let (events, received) = mpsc::channel(MAX_QUEUED_EVENTS);
        let (streams, announcements) = (Mutex::default(), watch::Sender::new(None));
        (Self { own_id, links, streams, events, announcements, stop }, received)
    }

    /// The last [announcement](crate::early_commit) that this member has received.
    pub(crate) fn announcements(&self) -> watch::Receiver<Option<Announcement>> {
        self.announcements.subscribe()
    }

    /// Whether the control stream to a member is open.
    pub(crate) fn is_connected(&self, id: u64) -> bool {
        self.links.get(id).is_some_and(|link| link.is_up())
    }

    /// Sends a request to a member and waits for the response.
    ///
    /// With a `term`, the member acts on the request only as that term's leader.
    pub(crate) async fn request(&self, to: u64, term: Option<u64>, request: Request) -> Response {
        let requests = self.streams.lock().get(&to).map(|stream| stream.requests.clone());
        let requests = requests.ok_or(RequestFailure::NotSent)?;
        let (term, request) = (term.unwrap_or(0), Some(request));
        let request = ForwardRequest { id: 0, term, request, commits_early: true };
        let (response, received) = oneshot::channel();
        let sent = requests.send(Outgoing { request, response }).await;
        sent.map_err(|_| RequestFailure::NotSent)?;
        received.await.unwrap_or(Err(RequestFailure::Unknown))
    }

    /// Opens streams to new members and closes those to removed ones.
    pub(crate) fn connect_to_members(&self, members: &Membership) {
        let mut streams = self.streams.lock();
        streams.retain(|id, stream| {
            let is_member = members.get_node(id).is_some();
            if !is_member {
                stream.stop.trigger();
                self.links.remove(*id);
            }
            is_member
        });
        for (id, node) in members.nodes().filter(|(id, _)| **id != self.own_id) {
            self.links.link(*id, &node.peer_urls);
            streams.entry(*id).or_insert_with(|| self.open_stream(*id));
        }
    }

    fn open_stream(&self, id: u64) -> StreamHandle {
        let (requests, queue) = mpsc::channel(MAX_QUEUED_REQUESTS);
        let (links, events) = (self.links.clone(), self.events.clone());
        let announcements = self.announcements.clone();
        let stream = ControlStream { links, events, announcements, id, requests: queue };
        let stop = self.stop.child();
        let guard = stop.clone();
        self.links
            .tasks
            .spawn("consensus-peer", async move { _ = guard.guard(stream.run()).await });
        StreamHandle { requests, stop }
    }
}

/// Converts a response to [`Error`]: [`Error::NotLeader`] if the request certainly had no effect,
/// [`Error::LeaderChanged`] if that is unknown.
pub(crate) fn check_response(response: Response) -> Result<ForwardResponse, Error> {
    match response {
        Ok(response) => match response.failure() {
            Failure::None => Ok(response),
            Failure::NotLeader | Failure::NoLeader => Err(Error::NotLeader),
            Failure::LeaderChanged | Failure::Stopped => Err(Error::LeaderChanged),
            Failure::Membership => Err(Error::Membership(response.message)),
            Failure::Timeout => Err(Error::Timeout),
            Failure::Other | Failure::TooLarge => Err(Error::Remote(response.message)),
        },
        Err(RequestFailure::NotSent) => Err(Error::NotLeader),
        Err(RequestFailure::Unknown) => Err(Error::LeaderChanged),
    }
}

/// Task that keeps the control stream to one member open.
struct ControlStream {
    links: Arc<Links>,
    events: mpsc::Sender<PeerEvent>,
    announcements: watch::Sender<Option<Announcement>>,
    id: u64,
    requests: mpsc::Receiver<Outgoing>,
}

impl ControlStream {
    async fn run(mut self) {
        let peer = format!("{:x}", self.id);
        let mut backoff = RECONNECT_BACKOFF;
        let mut failures = FailureLog::new(format!("connection to member {peer}"));
        while let Some(link) = self.links.get(self.id) {
            let urls = link.connector.urls.join(",");
            let (out, queue) = mpsc::channel(MAX_QUEUED_REQUESTS);
            match timeout(OPEN_TIMEOUT, link.forward(ReceiverStream::new(queue))).await {
                Ok(Ok(responses)) => {
                    backoff.reset();
                    failures.succeeded();
                    tracing::debug!(peer, "peer connected");
                    link.set_up(true);
                    self.report(PeerEvent::Connected(self.id)).await;
                    self.exchange(out, responses).await;
                    tracing::debug!(peer, "peer disconnected");
                    link.set_up(false);
                    self.report(PeerEvent::Disconnected(self.id)).await;
                }
                Ok(Err(status)) if removed_members::is_removal(&status) => {
                    self.report(PeerEvent::Removed).await;
                    return;
                }
                Ok(Err(status)) => failures.failed(format!("{urls}: {}", status.message())),
                Err(_) => failures.failed(format!("{urls}: timeout")),
            }
            self.reject_requests(backoff.next_delay()).await;
        }
    }

    async fn report(&self, event: PeerEvent) {
        if self.events.send(event).await.is_err() {
            tracing::trace!(?event, "member is ending, peer event dropped");
        }
    }

    /// Fails all requests while there is no stream.
    async fn reject_requests(&mut self, delay: Duration) {
        let end = sleep(delay);
        tokio::pin!(end);
        loop {
            tokio::select! {
                biased;
                () = &mut end => return,
                outgoing = self.requests.recv() => match outgoing {
                    Some(outgoing) => respond(outgoing.response, Err(RequestFailure::NotSent)),
                    None => return end.await,
                },
            }
        }
    }

    /// Sends requests and receives responses until the stream breaks.
    async fn exchange(
        &mut self,
        out: mpsc::Sender<ForwardRequest>,
        mut responses: Messages<ForwardResponse>,
    ) {
        let mut waiting: BTreeMap<u64, oneshot::Sender<Response>> = BTreeMap::new();
        let mut next_id = 0;
        loop {
            tokio::select! {
                biased;
                // Requests first, so that all that wait leave together. Never without the responses being polled: that
                // sends the requests of a bare stream.
                (room, outgoing) = async { (out.reserve().await, self.requests.recv().await) } => {
                    let (Ok(room), Some(outgoing)) = (room, outgoing) else { break };
                    let Outgoing { mut request, response } = outgoing;
                    next_id += 1;
                    request.id = next_id;
                    waiting.insert(next_id, response);
                    room.send(request);
                }
                received = responses.next() => match received {
                    Some(Ok(response)) => {
                        self.pass_announcement(&response);
                        if let Some(waiter) = waiting.remove(&response.id) {
                            respond(waiter, Ok(response));
                        }
                    }
                    None | Some(Err(_)) => break,
                },
            }
        }
        for waiter in waiting.into_values() {
            respond(waiter, Err(RequestFailure::Unknown));
        }
    }

    fn pass_announcement(&self, response: &ForwardResponse) {
        if let Ok(Some(durable)) = wire::to_position(response.durable) {
            self.announcements.send_replace(Some(Announcement { leader: self.id, durable }));
        }
    }
}

fn respond(waiter: oneshot::Sender<Response>, response: Response) {
    if waiter.send(response).is_err() {
        tracing::trace!("sender of a peer request is gone");
    }
}
