//! List and watch on a prefix of the store: lists all keys, then watches changes, and lists again when the watch's
//! revision was compacted.

use bytes::Bytes;
use std::time::Duration;
use stdx::Shutdown;

use super::{Batch, Event, Item, Range, Shared, keys};

/// Delay before a retry after an error.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Receiver of a prefix's content and changes.
pub(crate) trait Follower: Send + Sync + 'static {
    /// Replaces the content with that of a list.
    fn replace(&self, items: Vec<Item>);
    /// Applies one change.
    fn change(&self, event: Event);
    /// Reports that all changes up to a revision were applied; `changed` tells whether there were any.
    fn reached(&self, _revision: i64, _changed: bool) {}
}

/// Lists and watches a prefix until shutdown.
pub(crate) async fn follow(
    storage: Shared,
    prefix: Bytes,
    follower: impl Follower,
    shutdown: Shutdown,
) {
    while !shutdown.is_triggered() {
        let round = shutdown.guard(list_and_watch(&storage, &prefix, &follower)).await;
        if let Some(Err(error)) = round {
            tracing::debug!(%error, "watch on the store failed, listing again");
            if shutdown.guard(tokio::time::sleep(RETRY_DELAY)).await.is_none() {
                return;
            }
        }
    }
}

/// Lists once and watches until the watch ends.
async fn list_and_watch(
    storage: &Shared,
    prefix: &Bytes,
    to: &impl Follower,
) -> Result<(), super::Error> {
    storage.barrier().await?;
    let end = keys::prefix_end(prefix);
    let range = Range { start: prefix.clone(), end: end.clone(), ..Range::default() };
    let page = storage.range(range).await?;
    to.replace(page.items);
    to.reached(page.revision, true);
    let mut watch = storage.watch(prefix.clone(), end, page.revision + 1).await?;
    loop {
        match watch.next().await {
            Some(Batch::Events { revision, events }) => {
                let changed = !events.is_empty();
                events.into_iter().for_each(|event| to.change(event));
                to.reached(revision, changed);
            }
            Some(Batch::Compacted) => return Ok(()),
            None => return Err(super::Error::Unavailable("the watch ended".to_owned())),
        }
    }
}
