//! Subresources: status, scale, binding, eviction and the like.
//!
//! Most subresources are views of the object in which the kind's strategy accepts changes of other fields. The others
//! have a file each.

mod binding;
mod eviction;
mod gang_binding;
mod scale;

mod token;

use api::status::Status;

use super::{Answer, Call, Payload, get, not_allowed, patch, update};
use crate::request_info::{Subresource, Verb};

pub(crate) use self::binding::bindings;

pub(crate) async fn serve(call: &Call) -> Result<Answer, Status> {
    match (&call.info.subresource, call.info.verb) {
        (Subresource::Scale, _) => scale::serve(call).await,
        (Subresource::Binding, Verb::Create) if !call.info.rest.is_empty() => {
            Box::pin(gang_binding::bind(call)).await
        }
        (Subresource::Binding, Verb::Create) => binding::binding(call).await,
        (Subresource::Eviction, Verb::Create) => eviction::evict(call).await,
        (Subresource::Token, Verb::Create) => token::request(call).await,
        (_, Verb::Get) => get::get(call).await,
        (_, Verb::Update) => update::update(call).await,
        (_, Verb::Patch) => patch::patch(call).await,
        _ => Err(not_allowed()),
    }
}

/// 201 without an object.
fn done() -> Answer {
    Answer { code: 201, payload: Payload::Status(Box::new(Status::success(201))) }
}
