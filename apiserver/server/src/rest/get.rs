//! GET: reads an object.

use api::status::Status;

use super::list_options::revision;
use super::{Answer, Call};

use crate::storage::Item;

pub(crate) async fn get(call: &Call) -> Result<Answer, Status> {
    let item = read(call).await?;
    let mut found = [(item.value, item.revision)];
    call.convert_read(&mut found).await?;
    let [(value, revision)] = found;
    Ok(Answer::stored(value, revision))
}

/// Reads the requested object at least as new as the requested resourceVersion.
pub(crate) async fn read(call: &Call) -> Result<Item, Status> {
    if call.info.query.flag("export") {
        let why = "the export parameter, deprecated since v1.14, is no longer supported";
        return Err(Status::bad_request(why));
    }
    let text = call.info.query.text("resourceVersion");
    let wanted = revision(text).map_err(|text| match call.kind.strategy.rules().expires {
        // Upstream reads objects that expire without its cache.
        true => Status::bad_request(&format!("invalid resource version: {text}")),
        false => Status::new(500, "", &text),
    })?;
    let key = call.key(call.namespace(), &call.info.name);
    let found = if text.is_empty() {
        call.server.storage.get_latest(&key).await?
    } else {
        wait_for(call, wanted).await?;
        call.server.storage.get_local(&key).await?
    };
    found.item.ok_or_else(|| call.not_found())
}

/// Waits until this replica has reached a revision, up to three seconds.
pub(crate) async fn wait_for(call: &Call, wanted: i64) -> Result<(), Status> {
    let storage = &call.server.storage;
    if storage.revision() >= wanted {
        return Ok(());
    }
    let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(3);
    loop {
        let reached = storage.barrier().await?;
        if reached >= wanted {
            return Ok(());
        }
        if tokio::time::Instant::now() >= deadline {
            return Err(too_large(wanted, reached));
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
}

/// 504: the revision lies in the future.
fn too_large(wanted: i64, current: i64) -> Status {
    let message = format!("Timeout: Too large resource version: {wanted}, current: {current}");
    let mut status = Status::new(504, "Timeout", &message);
    status.add_cause("ResourceVersionTooLarge", "Too large resource version", "");
    status.set_retry_after(1);
    status
}
