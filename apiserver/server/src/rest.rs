//! Request verbs, one file each, for all kinds. A verb turns a [`Call`], which is an authorized request, into an
//! [`Answer`].

pub(crate) mod admission;
mod attempts;
pub(crate) mod before;
pub(crate) mod commit;
pub(crate) mod continue_token;
pub(crate) mod create;
pub(crate) mod delete;
pub(crate) mod delete_collection;
pub(crate) mod delete_options;
mod empty_lists;
pub(crate) mod get;
pub(crate) mod input;
pub(crate) mod list;
pub(crate) mod list_options;
pub(crate) mod patch;
pub(crate) mod predicate;
pub(crate) mod review;
mod scaled;
pub(crate) mod subresource;
pub(crate) mod unstored;
pub(crate) mod update;
pub(crate) mod watch;
pub(crate) mod write_options;

use api::status::Status;
use http::Response;
use std::time::Duration;
use stdx::serve::Body;
use tokio::time::Instant;

use crate::answer::{Answer, List, Payload};
use crate::audit;
use crate::call::Call;
use crate::kind::{Kind, custom};
use crate::negotiate::Offer;
use crate::request_info::{RequestInfo, Subresource, Verb};
use crate::respond;

/// Retries of a write whose definition changes while it runs.
const DEFINITION_RETRIES: usize = 4;
/// Time after which a 503 has no `Retry-After`: the store has then waited for a leader, and client-go would repeat that
/// wait ten times without a word.
const MAX_REPEATED_WAIT: Duration = Duration::from_secs(2);

/// Representations that a kind supports.
pub(crate) fn offer(kind: &Kind, info: &RequestInfo) -> Offer {
    let watch = info.verb == Verb::Watch;
    if info.is_policy_view {
        // The cache of objects in protobuf has them whole.
        return Offer { protobuf: false, yaml: false, metadata: false, tables: false, watch };
    }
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
    let (started, warnings) = (Instant::now(), call.warnings.lock().len());
    let mut answer = answer(call).await;
    for _ in 0..DEFINITION_RETRIES {
        if !answer.as_ref().is_err_and(custom::is_outdated) {
            break;
        }
        let again = match with_present_definition(call).await {
            Ok(again) => again,
            Err(status) => {
                answer = Err(status);
                break;
            }
        };
        call.warnings.lock().truncate(warnings);
        answer = Box::pin(self::answer(&again)).await;
        again.warnings.lock().drain(..).for_each(|warning| call.warn(warning));
    }
    respond::answer(call, answer.map_err(|status| settled(call, status, started.elapsed())))
}

/// Runs the verb, and once more if its result is due to outdated objects of this replica.
async fn answer(call: &Call) -> Result<Answer, Status> {
    let warnings = call.warnings.lock().len();
    let answer = attempt(call).await;
    // After a 503 the store would not confirm anything either.
    let is_final = |status: &Status| status.code == 503 || custom::is_outdated(status);
    if !call.footprint.is_repeatable()
        || matches!(call.info.verb, Verb::Get | Verb::List | Verb::Watch)
        || answer.as_ref().is_err_and(is_final)
    {
        return answer;
    }
    match Box::pin(is_outdated(call)).await {
        Ok(true) => {
            call.warnings.lock().truncate(warnings);
            Box::pin(attempt(call)).await
        }
        Err(status) if answer.is_ok() || custom::is_outdated(&status) => Err(status),
        _ => answer,
    }
}

/// Whether a write without a transaction has read outdated objects; an error if its definition is outdated.
async fn is_outdated(call: &Call) -> Result<bool, Status> {
    if let Some(custom) = &call.kind.custom {
        custom.confirm(&call.server.storage).await?;
    }
    Ok(call.footprint.is_outdated(&call.server.storage).await?)
}

async fn attempt(call: &Call) -> Result<Answer, Status> {
    if call.info.subresource.is_none() {
        verb(call).await
    } else {
        Box::pin(subresource::serve(call)).await
    }
}

/// Repeats a request for the kind as its definition is now.
async fn with_present_definition(call: &Call) -> Result<Call, Status> {
    let (server, info) = (&call.server, &call.info);
    server.custom.catch_up(&info.group, &info.resource).await?;
    let kind = server.kinds.load().get(&info.group, &info.version, &info.resource);
    Ok(call.derived(kind.ok_or_else(|| call.not_found())?, info.clone()))
}

/// Keeps a 503 from inviting a retry when the request has already written something, or has waited long.
fn settled(call: &Call, status: Status, waited: Duration) -> Status {
    match status.code {
        503 if call.footprint.has_written() => Status::new(500, "", &status.message),
        503 if waited >= MAX_REPEATED_WAIT => Status::new(503, &status.reason, &status.message),
        _ => status,
    }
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
