//! Queues of the writes that change the quotas of a namespace.
//!
//! Of concurrent transactions on one quota only one succeeds, so each replica sends one at a time. Between replicas the
//! one that has just written is always ahead, because the others must read first. It therefore pauses now and then.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use tokio::sync::{Mutex as Queue, OwnedMutexGuard};
use tokio::time::Instant;

/// Consecutive turns before a pause.
const MAX_STREAK: u32 = 32;
/// Length of the pause, in turns: another replica needs a failed transaction, a read and another transaction.
const PAUSE_TURNS: u32 = 6;

/// Queues by namespace.
#[derive(Default)]
pub(crate) struct Turns(Mutex<HashMap<String, Weak<Queue<Streak>>>>);

/// Turns since the queue was empty, paused, or overtaken by another replica.
struct Streak {
    turns: u32,
    since: Instant,
}

impl Streak {
    fn new() -> Self {
        Self { turns: 0, since: Instant::now() }
    }
}

/// Head of a queue, until it is dropped.
pub(super) struct Turn(OwnedMutexGuard<Streak>);

impl Turn {
    /// Records that another writer has changed a quota.
    pub(super) fn overtaken(&mut self) {
        *self.0 = Streak::new();
    }
}

impl Turns {
    pub(super) async fn take(&self, namespace: &str) -> Turn {
        let mut streak = self.queue(namespace).lock_owned().await;
        if streak.turns >= MAX_STREAK {
            let pause = streak.since.elapsed() / MAX_STREAK * PAUSE_TURNS;
            // Before the pause, which the request's timeout may end.
            *streak = Streak { turns: 0, since: Instant::now() + pause };
            tokio::time::sleep(pause).await;
        }
        streak.turns += 1;
        Turn(streak)
    }

    fn queue(&self, namespace: &str) -> Arc<Queue<Streak>> {
        let mut queues = self.0.lock();
        if let Some(queue) = queues.get(namespace).and_then(Weak::upgrade) {
            return queue;
        }
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = Arc::new(Queue::new(Streak::new()));
        queues.insert(namespace.to_owned(), Arc::downgrade(&queue));
        queue
    }
}
