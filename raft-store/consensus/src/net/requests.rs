//! Requests that other members send on the control stream: for the leader, or for this member in
//! particular.

use proto::peer::{
    ForwardRequest, ForwardResponse, ReadIndex, forward_request::Request, forward_response::Failure,
};

use crate::{
    Error, components::Components, membership::Change, net::confirmations::Witness,
    task_group::outside_group,
};

/// Serves one request of the member `from`.
pub(super) async fn serve(
    components: &Components,
    from: u64,
    request: ForwardRequest,
) -> ForwardResponse {
    let (id, term) = (request.id, request.term);
    let outcome = match request.request {
        Some(request) => respond(components, from, term, request).await,
        None => Err(Error::Remote("a request that this version does not know".into())),
    };
    let mut response = outcome.unwrap_or_else(|error| {
        let mut response =
            ForwardResponse { message: stdx::chain(&error), ..ForwardResponse::default() };
        response.set_failure(failure(&error));
        response
    });
    response.id = id;
    response
}

async fn respond(
    components: &Components,
    from: u64,
    term: u64,
    request: Request,
) -> Result<ForwardResponse, Error> {
    let mut response = ForwardResponse::default();
    // Large futures are boxed: thousands of proposals in progress would each have their size.
    match request {
        Request::Propose(payload) => components.proposals.propose_locally(term, payload).await?,
        Request::ReadIndex(kind) => {
            let is_witness = kind == i32::from(ReadIndex::Witnessed);
            let witness = is_witness.then_some(Witness { id: from, term });
            response.index = Box::pin(components.read_indexes.confirm_leadership(witness)).await?;
        }
        // The state machine may wait for its locks.
        Request::Call(request) => {
            let service = components.service.clone();
            let answer = outside_group(async move { service.call(request).await }).await;
            response.answer = answer.ok_or(Error::Stopped)??;
        }
        Request::Ask(request) => {
            let service = components.service.clone();
            let answer = outside_group(async move { service.ask(request).await }).await;
            response.answer = answer.ok_or(Error::Stopped)??;
        }
        Request::Change(change) => {
            let unknown = || Error::Membership("a change that this version does not know".into());
            let change = Change::from_wire(change).ok_or_else(unknown)?;
            Box::pin(components.membership.change_as_leader(change)).await?;
        }
        Request::Pulse(_) => {
            let health = components.health.clone();
            response.pulse = outside_group(async move { health.message() }).await;
        }
        Request::IsDead(id) => {
            response.is_dead = Box::pin(components.process_deaths.confirms_death(id)).await;
        }
    }
    Ok(response)
}

fn failure(error: &Error) -> Failure {
    match error {
        Error::NoLeader => Failure::NoLeader,
        Error::NotLeader => Failure::NotLeader,
        Error::LeaderChanged => Failure::LeaderChanged,
        Error::Timeout => Failure::Timeout,
        Error::TooLarge(_) => Failure::TooLarge,
        Error::Membership(_) => Failure::Membership,
        Error::Stopped | Error::Fatal(_) | Error::Removed => Failure::Stopped,
        Error::Remote(_) | Error::Config(_) | Error::Tls(_) | Error::Io { .. } => Failure::Other,
    }
}
