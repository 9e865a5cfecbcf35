//! A watch that gets its events from an index.
//!
//! It begins with a watch of its own on the store, which has the events before the subscription. Once that has passed
//! the start of the subscription, it is closed. If the subscription ends, the watch continues on the store.

use async_trait::async_trait;
use bytes::Bytes;
use futures::{Stream as _, StreamExt as _};
use std::ops::Range;
use std::sync::atomic::Ordering;

use super::task::Subscription;
use crate::storage::{self, Batch, Error, Watch};

pub(super) struct RoutedWatch {
    storage: storage::Shared,
    keys: Range<Bytes>,
    /// All events up to this revision were returned.
    delivered: i64,
    /// Watch on the store; it has precedence.
    own: Option<Box<dyn Watch>>,
    subscription: Option<Subscription>,
    /// Start of the subscription, once it is known.
    since: Option<i64>,
}

impl RoutedWatch {
    pub(super) fn new(
        storage: storage::Shared,
        keys: Range<Bytes>,
        from: i64,
        own: Box<dyn Watch>,
        subscription: Subscription,
    ) -> Self {
        let (own, subscription) = (Some(own), Some(subscription));
        Self { storage, keys, delivered: from - 1, own, subscription, since: None }
    }

    /// Closes the watch on the store if the subscription has all further events.
    fn hand_over(&mut self) {
        let Some(subscription) = &mut self.subscription else { return };
        self.since = self.since.or_else(|| subscription.since.try_recv().ok());
        if self.since.is_some_and(|since| since <= self.delivered) {
            self.own = None;
        }
    }
}

#[async_trait]
impl Watch for RoutedWatch {
    async fn next(&mut self) -> Option<Batch> {
        loop {
            self.hand_over();
            if let Some(own) = &mut self.own {
                let batch = own.next().await?;
                if let Batch::Events { revision, .. } = &batch {
                    self.delivered = self.delivered.max(*revision);
                }
                return Some(batch);
            }
            if let Some(subscription) = &mut self.subscription
                && let Some((revision, mut events)) = subscription.events.next().await
            {
                events.retain(|event| event.revision > self.delivered);
                if events.is_empty() {
                    continue;
                }
                self.delivered = revision;
                return Some(Batch::Events { revision, events });
            }
            self.subscription = None;
            let Range { start, end } = self.keys.clone();
            match self.storage.watch(start, end, self.delivered + 1).await {
                Ok(own) => self.own = Some(own),
                Err(Error::Compacted) => return Some(Batch::Compacted),
                Err(_) => return None,
            }
        }
    }

    fn progress(&self) -> Option<i64> {
        if let Some(own) = &self.own {
            return own.progress();
        }
        let Subscription { events, reached, .. } = self.subscription.as_ref()?;
        // In this order: the index queues events, or drops the subscription, before it advances.
        let reached = reached.load(Ordering::Acquire);
        let is_empty_and_open = events.size_hint() == (0, None);
        is_empty_and_open.then_some(reached.max(self.delivered))
    }
}
