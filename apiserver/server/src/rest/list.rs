//! LIST: pages of objects at one revision, filtered by selectors.

use api::status::Status;
use bytes::Bytes;

use super::list_options::{self, ListOptions, Match};
use super::predicate::Predicate;
use super::{Answer, Call, List, Payload, continue_token, get};

use crate::storage::{self, keys, pages::Pages};

/// Items per read from the store.
const CHUNK: usize = 500;

pub(crate) async fn list(call: &Call) -> Result<Answer, Status> {
    let options = ListOptions::parse(&call.info, false)?;
    let mut page = read(call, &options).await?;
    if let Some(control) = &call.server.flow_control {
        control.costs.observe(&call.info, &page);
    }
    if call.info.is_policy_view {
        for (stored, _) in &mut page.items {
            *stored = crate::policy_views::reduce(stored)?;
            tokio::task::consume_budget().await;
        }
    }
    Ok(Answer { code: 200, payload: Payload::List(page) })
}

/// Extent of a page.
struct Plan {
    start: Bytes,
    /// Revision to read at; 0 for the latest.
    revision: i64,
    /// Maximum number of items; 0 for all.
    limit: usize,
    /// Key of the continue token, relative to the prefix.
    from: Option<String>,
}

/// Reads the selected objects, in the version of the request.
pub(crate) async fn read(call: &Call, options: &ListOptions) -> Result<List, Status> {
    let predicate = Predicate::new(&call.kind, options)?;
    let prefix = keys::prefix(&call.kind.folder, Some(call.namespace()));
    let plan = plan(call, options, &prefix).await?;
    let mut pages = pages(call, &predicate, &prefix, &plan).await;
    let mut list = List::default();
    let mut scanned = 0;
    let converts_first = predicate.needs_conversion(&call.kind);
    while pages.has_more() && (plan.limit == 0 || list.items.len() < plan.limit) {
        if scanned > 0 {
            tokio::task::yield_now().await;
        }
        let limit = match (plan.limit, predicate.all()) {
            (0, _) => CHUNK,
            (limit, true) => limit - list.items.len(),
            (limit, false) => CHUNK.max(limit),
        };
        let items = pages.next(limit).await.map_err(|error| gone(error, &plan))?;
        let count = items.len();
        scanned += count;
        let (keys, mut items): (Vec<_>, Vec<_>) =
            items.into_iter().map(|item| (item.key, (item.value, item.revision))).unzip();
        if converts_first {
            call.convert_read(&mut items).await?;
        }
        for (at, (key, (value, revision))) in keys.into_iter().zip(items).enumerate() {
            if !predicate.matches(&value) {
                continue;
            }
            list.items.push((value, revision));
            list.keys.push(key.clone());
            if list.items.len() == plan.limit {
                if at + 1 < count || pages.has_more() {
                    let start = String::from_utf8_lossy(&key[prefix.len()..]);
                    list.continue_token =
                        continue_token::encode(&format!("{start}\0"), pages.revision());
                }
                break;
            }
        }
    }
    if predicate.all() && !list.continue_token.is_empty() {
        list.remaining = Some(pages.count_rest().await.map_err(|error| gone(error, &plan))?);
    }
    call.server.selector_indexes.scanned(&call.kind.folder, predicate.terms(), scanned);
    list.revision = pages.revision();
    if !converts_first {
        call.convert_read(&mut list.items).await?;
    }
    Ok(list)
}

/// Objects to read: the one that the field selector names, those that an index finds, or all.
async fn pages(call: &Call, predicate: &Predicate, prefix: &Bytes, plan: &Plan) -> Pages {
    let storage = call.server.storage.clone();
    let one = !call.kind.resource.namespaced || !call.namespace().is_empty();
    if let Some(name) = predicate.only_name().filter(|_| one && plan.from.is_none()) {
        let key = call.key(call.namespace(), name);
        return Pages::of_range(storage, key.clone()..keys::after(&key), plan.revision);
    }
    let (start, end) = (plan.start.clone(), keys::prefix_end(prefix));
    let (indexes, folder) = (&call.server.selector_indexes, &call.kind.folder);
    if plan.revision == 0
        && let Some(found) = indexes.candidates(folder, predicate.terms(), (&start, &end)).await
    {
        return Pages::of_keys(storage, found.keys, found.revision);
    }
    Pages::of_range(storage, start..end, plan.revision)
}

/// Determines revision, limit and start from the options.
async fn plan(call: &Call, options: &ListOptions, prefix: &Bytes) -> Result<Plan, Status> {
    let mut plan = Plan { start: prefix.clone(), revision: 0, limit: options.limit, from: None };
    let cached = options.revision == "0";
    if !options.continue_token.is_empty() {
        let token = continue_token::decode(&options.continue_token);
        let (start, revision) = token.map_err(|text| Status::bad_request(&text))?;
        if !matches!(options.revision.as_str(), "" | "0") {
            let text = "specifying resource version is not allowed when using continue";
            return Err(Status::bad_request(text));
        }

        let mut key = prefix.to_vec();
        key.extend_from_slice(start.as_bytes());
        plan.start = key.into();
        plan.from = Some(start);
        if cached {
            plan.limit = 0;
        }
        if revision > 0 {
            plan.revision = revision;
            get::wait_for(call, revision).await?;
        } else {
            call.server.storage.barrier().await?;
        }
        return Ok(plan);
    }
    let wanted = list_options::revision(&options.revision)
        .map_err(|text| Status::bad_request(&format!("invalid resource version: {text}")))?;
    if options.revision.is_empty() {
        call.server.storage.barrier().await?;
        return Ok(plan);
    }
    if cached {
        plan.limit = 0;
        return Ok(plan);
    }
    get::wait_for(call, wanted).await?;
    let exact = match options.revision_match {
        Match::Exact => true,
        Match::NotOlderThan => false,
        Match::Unset => options.limit > 0,
    };
    if exact {
        plan.revision = wanted;
    }
    Ok(plan)
}

/// Converts a store error; 410 for compacted history, with a token that continues at the latest revision.
fn gone(error: storage::Error, plan: &Plan) -> Status {
    if !matches!(error, storage::Error::Compacted) {
        return error.into();
    }
    let Some(from) = &plan.from else {
        let text = "The resourceVersion for the provided list is too old.";
        return Status::new(410, "Expired", text);
    };
    let text = "The provided continue parameter is too old to display a consistent list result. You \
                can start a new list without the continue parameter, or use the continue token in this \
                response to retrieve the remainder of the results. Continuing with the provided token \
                results in an inconsistent list - objects that were created, modified, or deleted \
                between the time the first chunk was returned and now may show up in the list.";
    let mut status = Status::new(410, "Expired", text);
    status.set_continue(&continue_token::encode(from, -1));
    status
}
