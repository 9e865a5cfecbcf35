//! Request verbs, one file each, for all kinds. A verb turns a [`Call`], which is an authorized request, into an
//! [`Answer`].

pub(crate) mod before;
pub(crate) mod call;
pub(crate) mod commit;
pub(crate) mod continue_token;
pub(crate) mod create;
pub(crate) mod delete;
pub(crate) mod delete_collection;
pub(crate) mod delete_options;
mod empty_lists;
mod footprint;
pub(crate) mod get;
pub(crate) mod input;
pub(crate) mod list;
pub(crate) mod list_options;
pub(crate) mod patch;
pub(crate) mod predicate;
pub(crate) mod review;
pub(crate) mod subresource;
pub(crate) mod unstored;
pub(crate) mod update;
pub(crate) mod watch;
pub(crate) mod write_options;

use api::status::Status;
use http::Response;
use stdx::serve::Body;

pub(crate) use self::call::{Answer, Call, List, Payload};
use crate::audit;
use crate::custom;
use crate::kind::Kind;
use crate::negotiate::Offer;
use crate::request_info::{RequestInfo, Subresource, Verb};
use crate::respond;

/// Retries of a write whose definition changes while it runs.
const DEFINITION_RETRIES: usize = 4;

/// Representations that a kind supports.
pub(crate) fn offer(kind: &Kind, info: &RequestInfo) -> Offer {
    let watch = info.verb == Verb::Watch;
    let tables = !kind.is_built_in()
        || match info.subresource {
            Subresource::None => kind.resource.allows("get"),
            Subresource::Status => kind.strategy.rules().has_status_tables,
            Subresource::Scale => true,
            _ => false,
        };
    Offer { protobuf: kind.is_built_in(), yaml: !watch, metadata: true, tables, watch }
}

/// Runs the verb and encodes its result.
pub(crate) async fn serve(call: &Call) -> Response<Body> {
    let custom = call.kind.custom.as_ref().map(|custom| custom.version().deprecation.as_deref());
    if let Some(warning) = custom.unwrap_or(call.kind.strategy.rules().deprecation) {
        call.warn(warning);
        audit::annotate("k8s.io/deprecated", "true");
    }
    let mut answer = answer(call).await;
    for _ in 0..DEFINITION_RETRIES {
        if !answer.as_ref().is_err_and(custom::is_outdated) {
            break;
        }
        let Some(again) = with_present_definition(call).await else { break };
        answer = Box::pin(self::answer(&again)).await;
        again.warnings.lock().drain(..).for_each(|warning| call.warn(warning));
    }
    respond::answer(call, answer.map_err(|status| settled(call, status)))
}

/// Runs the verb, and once more if its result is due to outdated objects of this replica.
async fn answer(call: &Call) -> Result<Answer, Status> {
    let warnings = call.warnings.lock().len();
    let answer = attempt(call).await;
    let is_outdated = || Box::pin(call.footprint.is_outdated(&call.server.storage));
    let repeats = match &answer {
        _ if call.footprint.has_written()
            || matches!(call.info.verb, Verb::Get | Verb::List | Verb::Watch) =>
        {
            false
        }
        Ok(_) => is_outdated().await?,
        // Forbidden, Conflict and Invalid.
        Err(status) => {
            matches!(status.code, 403 | 409 | 422) && is_outdated().await.unwrap_or(false)
        }
    };
    if !repeats {
        return answer;
    }
    call.warnings.lock().truncate(warnings);
    Box::pin(attempt(call)).await
}

async fn attempt(call: &Call) -> Result<Answer, Status> {
    if call.info.subresource.is_none() {
        verb(call).await
    } else {
        Box::pin(subresource::serve(call)).await
    }
}

/// Repeats a request for the kind as its definition is now.
async fn with_present_definition(call: &Call) -> Option<Call> {
    let (server, info) = (&call.server, &call.info);
    server.custom.catch_up(server, &info.group, &info.resource).await;
    let kind = server.kinds.load().get(&info.group, &info.version, &info.resource)?;
    Some(call.derived(kind, info.clone()))
}

/// Turns a 503, which invites a retry, into a 500 when the request has already written something.
fn settled(call: &Call, status: Status) -> Status {
    if status.code == 503 && call.footprint.has_written() {
        return Status::new(500, "", &status.message);
    }
    status
}

async fn verb(call: &Call) -> Result<Answer, Status> {
    if let Some(answer) = unstored::serve(call).await {
        return answer;
    }
    // In boxes: every request would otherwise move as many bytes as the largest verb needs.
    match call.info.verb {
        Verb::Create => Box::pin(create::create(call)).await,
        Verb::Get => get::get(call).await,
        Verb::List => Box::pin(list::list(call)).await,
        Verb::Watch => Box::pin(watch::watch(call)).await,
        Verb::Update => Box::pin(update::update(call)).await,
        Verb::Patch => Box::pin(patch::patch(call)).await,
        Verb::Delete => Box::pin(delete::delete(call)).await,
        Verb::DeleteCollection => Box::pin(delete_collection::delete_collection(call)).await,
        _ => Err(not_allowed()),
    }
}

pub(crate) fn not_allowed() -> Status {
    Status::new(
        405,
        "MethodNotAllowed",
        "the server does not allow this method on the requested resource",
    )
}
