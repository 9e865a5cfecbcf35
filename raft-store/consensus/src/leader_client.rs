//! Requests to the leader and to the [`LeaderService`] of other members.

use std::sync::Arc;

use bytes::Bytes;
use proto::peer::{ForwardResponse, forward_request::Request};
use tokio::time::{Instant, timeout};

use crate::{
    Error, LeaderService,
    config::PROPOSE_TIMEOUT,
    leadership::Leader,
    peers::{Peers, RequestFailure, check_response},
    replica::Replica,
};

/// Client of whichever member leads.
pub(crate) struct LeaderClient {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    service: Arc<dyn LeaderService>,
}

impl LeaderClient {
    pub(crate) fn new(
        replica: Arc<Replica>,
        peers: Arc<Peers>,
        service: Arc<dyn LeaderService>,
    ) -> Self {
        Self { replica, peers, service }
    }

    /// Sends a request to the leader of a term, which is another member.
    ///
    /// Stops waiting once a later term has a leader: a host that lost power never responds, and its
    /// connection breaks late.
    pub(crate) async fn request(
        &self,
        leader: Leader,
        request: Request,
    ) -> Result<ForwardResponse, Error> {
        let mut leadership = self.replica.watch_leadership();
        let superseded = async {
            let later = leadership.wait_for(|now| now.term > leader.term && now.leader.is_some());
            if later.await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        check_response(tokio::select! {
            biased;
            response = self.peers.request(leader.id, Some(leader.term), request) => response,
            () = superseded => Err(RequestFailure::Unknown),
        })
    }

    /// Calls the leader's [`LeaderService`], through elections.
    pub(crate) async fn call_leader(&self, request: Bytes) -> Result<Bytes, Error> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let call = |leader: Leader| {
            let request = request.clone();
            async move {
                if leader.id == self.replica.id {
                    return self.service.call(request).await;
                }
                let response = self.request(leader, Request::Call(request)).await?;
                Ok(response.answer)
            }
        };
        self.replica.with_leader(deadline, call).await
    }

    /// Calls the [`LeaderService`] of a particular member. Fails with [`Error::NotLeader`] when it
    /// is not connected.
    pub(crate) async fn ask_member(&self, id: u64, request: Bytes) -> Result<Bytes, Error> {
        if id == self.replica.id {
            return self.service.ask(request).await;
        }
        let asking = self.peers.request(id, None, Request::Ask(request));
        let response = timeout(PROPOSE_TIMEOUT, asking).await.map_err(|_| Error::Timeout)?;
        check_response(response).map(|response| response.answer)
    }
}
