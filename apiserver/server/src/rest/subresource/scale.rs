//! `scale`: wanted and running replicas of an object as `autoscaling/v1 Scale`.

use api::status::Status;

use crate::request_info::Verb;
use crate::rest::scaled::shown;
use crate::rest::{Answer, Call, Payload, get, not_allowed, patch, update};

pub(super) async fn serve(call: &Call) -> Result<Answer, Status> {
    let answer = match call.info.verb {
        Verb::Get => get::get(call).await?,
        Verb::Update => Box::pin(update::update(call)).await?,
        Verb::Patch => Box::pin(patch::patch(call)).await?,
        _ => return Err(not_allowed()),
    };
    Ok(match answer.payload {
        Payload::Object(object) => Answer::object(shown(call, &object)?),
        Payload::Stored { value, revision } => {
            let object = crate::document::decode(&value, revision);
            let object = object.map_err(|error| Status::internal(&error.to_string()))?;
            Answer::object(shown(call, &object)?)
        }
        payload => Answer { code: answer.code, payload },
    })
}
