//! List and watch on a prefix of the store: lists all keys, then watches changes, and lists again when the watch's
//! revision was compacted.

use bytes::Bytes;
use std::time::Duration;
use stdx::{FailureLog, Shutdown};
use tokio::sync::{Notify, watch};

use super::{Batch, Event, Item, Range, Shared, keys};

/// Delay before a retry after an error.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Interval at which a watch is asked for its revision while a request waits for a later one.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Receiver of a prefix's content and changes.
pub(crate) trait Follower: Send + Sync + 'static {
    /// Replaces the content with that of a list.
    fn replace(&self, items: Vec<Item>);
    /// Applies one change.
    fn change(&self, event: Event);
    /// Reports that all changes up to a revision were applied; `changed` tells whether there were any.
    fn reached(&self, _revision: i64, _changed: bool) {}
    /// Progress that requests wait for, if any do.
    fn progress(&self) -> Option<&Progress> {
        None
    }
}

/// Revision up to which a [`Follower`] has applied all changes.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    reached: watch::Sender<i64>,
    /// Wakes the watch: it gets no message for revisions that change other keys.
    asked: Notify,
}

impl Progress {
    /// Waits until all changes up to a revision are applied.
    pub(crate) async fn reach(&self, revision: i64) {
        let mut reached = self.reached.subscribe();
        while *reached.borrow_and_update() < revision {
            self.asked.notify_one();
            _ = tokio::time::timeout(POLL_INTERVAL, reached.changed()).await;
        }
    }
}

/// Raises a follower's progress.
fn advance(follower: &impl Follower, revision: i64) {
    let Some(progress) = follower.progress() else { return };
    progress.reached.send_if_modified(|reached| {
        let is_later = revision > *reached;
        *reached = revision.max(*reached);
        is_later
    });
}

/// Waits until a request asks for a follower's progress, for at least `pause`.
async fn asked(follower: &impl Follower, pause: Duration) {
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
    match follower.progress() {
        Some(progress) => progress.asked.notified().await,
        None => std::future::pending().await,
    }
}

/// Lists and watches a prefix until shutdown.
pub(crate) async fn follow(
    storage: Shared,
    prefix: Bytes,
    follower: impl Follower,
    shutdown: Shutdown,
) {
    let mut failures = FailureLog::new(format!("watch of {}", String::from_utf8_lossy(&prefix)));
    while !shutdown.is_triggered() {
        let round =
            shutdown.guard(list_and_watch(&storage, &prefix, &follower, &mut failures)).await;
        if let Some(Err(error)) = round.filter(|_| !shutdown.is_triggered()) {
            failures.failed(error);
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
    failures: &mut FailureLog,
) -> Result<(), super::Error> {
    storage.barrier().await?;
    let end = keys::prefix_end(prefix);
    let range = Range { start: prefix.clone(), end: end.clone(), ..Range::default() };
    let page = storage.range(range).await?;
    to.replace(page.items);
    to.reached(page.revision, true);
    advance(to, page.revision);
    let mut watch = storage.watch(prefix.clone(), end, page.revision + 1).await?;
    failures.succeeded();
    // A question cancels the watch's read of history. The pause between questions grows until the read fits into it.
    let mut pause = Duration::ZERO;
    loop {
        let batch = tokio::select! {
            biased;
            batch = watch.next() => batch,
            () = asked(to, pause) => {
                let revision = watch.progress();
                pause = if revision.is_some() { Duration::ZERO } else { POLL_INTERVAL + 2 * pause };
                advance(to, revision.unwrap_or(0));
                continue;
            }
        };
        pause = Duration::ZERO;
        match batch {
            Some(Batch::Events { revision, events }) => {
                let changed = !events.is_empty();
                events.into_iter().for_each(|event| to.change(event));
                to.reached(revision, changed);
                advance(to, revision);
            }
            Some(Batch::Compacted) => return Ok(()),
            None => return Err(super::Error::Unavailable("the watch ended".to_owned())),
        }
    }
}
