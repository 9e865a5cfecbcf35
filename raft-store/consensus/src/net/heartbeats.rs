//! Heartbeats to one member, pipelined on a stream that stays open.
//!
//! openraft waits for a response for one heartbeat interval only (`core/heartbeat/worker.rs`). Here a later response counts
//! for the next heartbeat, so round trips may be longer than the interval. openraft then takes the acknowledgement for
//! newer than it is. Reads don't rely on that: they have [their own confirmations](super::confirmations).

use std::{collections::VecDeque, sync::Arc};

use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use parking_lot::Mutex;
use proto::peer as pb;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    confirmations::Sent,
    link::{ConnectionKind, Link, Links},
};
use crate::{types::TypeConfig, wire};

/// Heartbeats without a response after which a stream is replaced.
const MAX_UNANSWERED: usize = 128;

type Response = StreamAppendResult<TypeConfig>;

/// Sender of the heartbeats to one member.
#[derive(Default)]
pub(super) struct Heartbeats(Option<HeartbeatStream>);

struct HeartbeatStream {
    requests: mpsc::Sender<pb::AppendRequest>,
    unanswered: Arc<Mutex<VecDeque<Sent>>>,
    /// The newest response. No rejection is overwritten: the member ends the stream with it.
    response: watch::Receiver<Option<Response>>,
}

impl Heartbeats {
    /// Sends a heartbeat and waits for a response that hasn't been returned yet; `None` if the stream breaks. The caller
    /// may stop waiting.
    pub(super) async fn send(
        &mut self,
        links: &Arc<Links>,
        link: Arc<Link>,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Option<Response> {
        let late = self.0.as_mut().and_then(HeartbeatStream::take_response);
        self.0.take_if(|stream| stream.is_broken());
        let stream = self.0.get_or_insert_with(|| HeartbeatStream::open(links, link));
        let (term, number) = (request.vote.leader_id.term, links.confirmations.next_number());
        if let Ok(permit) = stream.requests.try_reserve() {
            stream.unanswered.lock().push_back(Sent { term, number });
            permit.send(wire::append_request(request));
        }
        if late.is_some() {
            return late;
        }
        stream.response.changed().await.ok()?;
        stream.response.borrow_and_update().clone()
    }
}

impl HeartbeatStream {
    fn open(links: &Arc<Links>, link: Arc<Link>) -> Self {
        let (requests, queue) = mpsc::channel(MAX_UNANSWERED);
        let (newest, response) = watch::channel(None);
        let stream = Self { requests, unanswered: Arc::default(), response };
        let (all, unanswered) = (links.clone(), stream.unanswered.clone());
        links.tasks.spawn("consensus-heartbeats", async move {
            let receiving = async {
                let requests = ReceiverStream::new(queue);
                let mut responses =
                    link.append_by_grpc(ConnectionKind::Control, requests).await.ok()?;
                while let Some(response) = responses.message().await.ok()? {
                    let response = wire::to_append_response(response).ok()?;
                    let request = unanswered.lock().pop_front()?;
                    if matches!(response, Ok(_) | Err(StreamAppendError::Conflict(_))) {
                        all.confirmations.record(link.id, request);
                    }
                    newest.send_replace(Some(response));
                }
                Some(())
            };
            tokio::select! {
                biased;
                () = newest.closed() => {}
                _ = receiving => {}
            }
        });
        stream
    }

    fn take_response(&mut self) -> Option<Response> {
        let newest = self.response.borrow_and_update();
        newest.clone().filter(|_| newest.has_changed())
    }

    fn is_broken(&self) -> bool {
        self.requests.is_closed()
            || self.response.has_changed().is_err()
            || self.unanswered.lock().len() >= MAX_UNANSWERED
    }
}
