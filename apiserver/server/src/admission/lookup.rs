//! Reads objects for admission plugins from the store.

use api::status::Status;
use serde_json::Value;

use crate::document;
use crate::rest::Call;
use crate::storage::{Range, keys};

/// Reads an object by name: from this replica at first, linearizably if it is missing there.
pub(super) async fn object(
    call: &Call,
    group: &str,
    plural: &str,
    namespace: &str,
    name: &str,
) -> Result<Option<Value>, Status> {
    let key = keys::object(&keys::folder(group, plural), namespace, name);
    let storage = &call.server.storage;
    let item = storage.get_for_update(&key, false).await?;
    let decoded = item.map(|item| document::decode(&item.value, item.revision)).transpose();
    decoded.map_err(|error| Status::internal(&error.to_string()))
}

/// Lists a resource in one namespace, or in all if `namespace` is empty.
pub(super) async fn all(
    call: &Call,
    group: &str,
    plural: &str,
    namespace: &str,
) -> Result<Vec<Value>, Status> {
    let start = keys::prefix(&keys::folder(group, plural), Some(namespace));
    let end = keys::prefix_end(&start);
    let range = Range { start, end, ..Range::default() };
    let page = call.server.storage.range(range).await?;
    let decoded = page.items.iter().map(|item| document::decode(&item.value, item.revision));
    let decoded: Result<Vec<Value>, _> = decoded.collect();
    decoded.map_err(|error| Status::internal(&error.to_string()))
}

/// Checks that a name can be that of an object, in the words of upstream's client.
pub(super) fn check_name(name: &str) -> Result<(), String> {
    let messages = api::meta::path_segment(name);
    if messages.is_empty() {
        Ok(())
    } else {
        Err(format!("invalid resource name {name:?}: [{}]", messages.join(" ")))
    }
}
