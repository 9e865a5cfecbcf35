//! Work queue of a controller.
//!
//! A key waits in the queue once, however often it is added. A key that is added while a worker has
//! it waits until that worker is done. Failed keys return after an exponential back-off.
//!
//! Example: `add(a)`, `add(a)`, `get()` returns `a`, `add(a)`: now `get()` waits. After `done(a)`
//! it returns `a` again.

use crate::metrics::QueueMetrics;
use parking_lot::Mutex;
use std::{
    cmp::Reverse,
    collections::{BinaryHeap, HashMap, VecDeque},
    hash::Hash,
    sync::Arc,
    time::Duration,
};
use stdx::backoff::Backoff;
use tokio::{sync::Notify, time::Instant};

/// Back-off of failed keys.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// Delay after the first failure; it doubles with each further one.
    pub base: Duration,
    /// Maximum delay.
    pub max: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self { base: Duration::from_millis(5), max: Duration::from_secs(30) }
    }
}

/// Work queue. Clones share it.
pub struct Queue<Key> {
    shared: Arc<Shared<Key>>,
}

impl<Key> Clone for Queue<Key> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone() }
    }
}

struct Shared<Key> {
    config: Config,
    state: Mutex<State<Key>>,
    /// Notified when a key may be ready.
    changed: Notify,
}

struct State<Key> {
    /// Keys ready to be taken, in order.
    ready: VecDeque<Key>,
    /// Keys waiting to be taken, or to be taken again when their worker is done, and since when.
    dirty: HashMap<Key, Instant>,
    /// Keys that a worker has, and since when.
    working: HashMap<Key, Instant>,
    /// Times at which delayed keys are added; a sequence number keeps equal times in order.
    later: BinaryHeap<Reverse<(Instant, u64)>>,
    /// Delayed keys by sequence number.
    waiting: HashMap<u64, Key>,
    /// Earliest time of each delayed key.
    soonest: HashMap<Key, Instant>,
    next_number: u64,
    backoffs: HashMap<Key, Backoff>,
    closed: bool,
    metrics: Option<QueueMetrics>,
}

impl<Key> Drop for State<Key> {
    /// The series outlives the queue, which ends with a term.
    fn drop(&mut self) {
        if let Some(metrics) = &self.metrics {
            metrics.depth.sub(self.dirty.len() as i64);
        }
    }
}

impl<Key: Clone + Eq + Hash + Send + 'static> Default for Queue<Key> {
    fn default() -> Self {
        Self::new(Config::default())
    }
}

impl<Key: Clone + Eq + Hash + Send + 'static> Queue<Key> {
    pub fn new(config: Config) -> Self {
        let state = State {
            ready: VecDeque::new(),
            dirty: HashMap::new(),
            working: HashMap::new(),
            later: BinaryHeap::new(),
            waiting: HashMap::new(),
            soonest: HashMap::new(),
            next_number: 0,
            backoffs: HashMap::new(),
            closed: false,
            metrics: None,
        };
        let shared = Shared { config, state: Mutex::new(state), changed: Notify::new() };
        Self { shared: Arc::new(shared) }
    }

    /// Reports this new queue in the metrics `workqueue_*`.
    pub fn named(self, name: &str) -> Self {
        self.shared.state.lock().metrics = Some(QueueMetrics::new(name));
        self
    }

    /// Adds a key unless it waits already.
    pub fn add(&self, key: Key) {
        self.shared.state.lock().add(key);
        self.shared.changed.notify_one();
    }

    /// Adds a key after a delay. Of several delays the shortest counts.
    pub fn add_after(&self, key: Key, delay: Duration) {
        if delay.is_zero() {
            return self.add(key);
        }
        self.shared.state.lock().add_at(key, Instant::now() + delay);
        self.shared.changed.notify_one();
    }

    /// Adds a failed key after a delay that doubles with each failure since the last
    /// [`Self::forget`].
    pub fn add_rate_limited(&self, key: Key) {
        let Config { base, max } = self.shared.config;
        let delay = {
            let mut state = self.shared.state.lock();
            if let Some(metrics) = &state.metrics {
                metrics.retries.inc();
            }
            let backoff = state.backoffs.entry(key.clone());
            backoff.or_insert_with(|| Backoff::new(base, max)).next_delay()
        };
        self.add_after(key, delay);
    }

    /// Resets the back-off of a key.
    pub fn forget(&self, key: &Key) {
        self.shared.state.lock().backoffs.remove(key);
    }

    /// Returns the next key; `None` once the queue is closed. The worker must call [`Self::done`]
    /// for the key. Cancel safe.
    pub async fn get(&self) -> Option<Key> {
        loop {
            let notified = self.shared.changed.notified();
            let moment = {
                let mut state = self.shared.state.lock();
                if state.closed {
                    self.shared.changed.notify_one();
                    return None;
                }
                let moment = state.promote(Instant::now());
                if let Some(key) = state.take() {
                    if !state.ready.is_empty() || moment.is_some() {
                        self.shared.changed.notify_one();
                    }
                    return Some(key);
                }
                moment
            };
            match moment {
                Some(moment) => {
                    let _ = tokio::time::timeout_at(moment, notified).await;
                }
                None => notified.await,
            }
        }
    }

    /// Ends the work on a key, successful or not.
    pub fn done(&self, key: &Key) {
        let mut state = self.shared.state.lock();
        if let (Some(since), Some(metrics)) = (state.working.remove(key), &state.metrics) {
            metrics.work.observe(since.elapsed().as_secs_f64());
        }
        if state.dirty.contains_key(key) {
            state.ready.push_back(key.clone());
            self.shared.changed.notify_one();
        }
    }

    /// Number of keys ready to be taken.
    pub fn len(&self) -> usize {
        self.shared.state.lock().ready.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Closes the queue: every [`Self::get`], waiting or later, returns `None`.
    pub fn close(&self) {
        self.shared.state.lock().closed = true;
        self.shared.changed.notify_one();
    }
}

impl<Key: Clone + Eq + Hash> State<Key> {
    fn add(&mut self, key: Key) {
        if self.closed || self.dirty.contains_key(&key) {
            return;
        }
        self.dirty.insert(key.clone(), Instant::now());
        if let Some(metrics) = &self.metrics {
            metrics.adds.inc();
            metrics.depth.inc();
        }
        if !self.working.contains_key(&key) {
            self.ready.push_back(key);
        }
    }

    fn take(&mut self) -> Option<Key> {
        let (key, now) = (self.ready.pop_front()?, Instant::now());
        if let (Some(since), Some(metrics)) = (self.dirty.remove(&key), &self.metrics) {
            metrics.depth.dec();
            metrics.waits.observe((now - since).as_secs_f64());
        }
        self.working.insert(key.clone(), now);
        Some(key)
    }

    fn add_at(&mut self, key: Key, moment: Instant) {
        if self.closed || self.soonest.get(&key).is_some_and(|soonest| *soonest <= moment) {
            return;
        }
        let number = self.next_number;
        self.next_number += 1;
        self.soonest.insert(key.clone(), moment);
        self.waiting.insert(number, key);
        self.later.push(Reverse((moment, number)));
    }

    /// Adds the keys that are due and returns the time of the next one.
    fn promote(&mut self, now: Instant) -> Option<Instant> {
        while let Some(Reverse((moment, number))) = self.later.peek().copied() {
            if moment > now {
                return Some(moment);
            }
            self.later.pop();
            if let Some(key) = self.waiting.remove(&number) {
                // An earlier time of the same key has replaced this one.
                if self.soonest.get(&key) == Some(&moment) {
                    self.soonest.remove(&key);
                    self.add(key);
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_depth_counts_waiting_keys_while_the_queue_exists() {
        let (queue, metrics) = (Queue::<u8>::default().named("depth"), QueueMetrics::new("depth"));
        for key in [1, 1, 2, 3] {
            queue.add(key);
        }
        queue.done(&queue.get().await.unwrap());
        assert_eq!(
            (metrics.adds.get(), metrics.depth.get(), metrics.work.get_sample_count()),
            (3, 2, 1)
        );
        drop(queue);
        assert_eq!(metrics.depth.get(), 0);
    }

    #[tokio::test]
    async fn a_key_added_twice_is_returned_once() {
        let queue = Queue::default();
        queue.add("a");
        queue.add("a");
        queue.add("b");
        assert_eq!(queue.get().await, Some("a"));
        assert_eq!(queue.get().await, Some("b"));
        assert!(queue.is_empty());
    }

    #[tokio::test]
    async fn a_key_added_during_its_work_is_returned_again_afterwards() {
        let queue = Queue::default();
        queue.add(1);
        assert_eq!(queue.get().await, Some(1));
        queue.add(1);
        assert!(queue.is_empty());
        queue.done(&1);
        assert_eq!(queue.get().await, Some(1));
        queue.done(&1);
        assert_eq!(queue.shared.state.lock().working.len(), 0);
    }

    /// Takes the next key and returns it with the milliseconds that it took.
    async fn next(queue: &Queue<&'static str>) -> (&'static str, u128) {
        let start = Instant::now();
        let key = queue.get().await.expect("an open queue");
        queue.done(&key);
        (key, start.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn a_key_with_several_delays_is_returned_once_after_the_shortest() {
        let queue = Queue::default();
        queue.add_after("a", Duration::from_millis(120));
        queue.add_after("a", Duration::from_millis(20));
        queue.add_after("a", Duration::from_millis(60));
        queue.add_after("b", Duration::from_millis(200));
        assert_eq!(next(&queue).await, ("a", 20));
        assert_eq!(next(&queue).await, ("b", 180));
    }

    #[tokio::test(start_paused = true)]
    async fn the_delay_of_a_failed_key_doubles_up_to_the_maximum_until_forgotten() {
        let queue =
            Queue::new(Config { base: Duration::from_millis(5), max: Duration::from_millis(30) });
        for delay in [5, 10, 20, 30, 30] {
            queue.add_rate_limited("a");
            assert_eq!(next(&queue).await, ("a", delay));
        }
        queue.forget(&"a");
        queue.add_rate_limited("a");
        assert_eq!(next(&queue).await, ("a", 5));
    }

    #[tokio::test]
    async fn closing_the_queue_ends_all_waiting_workers() {
        let queue = Queue::<u8>::default();
        let waiting: Vec<_> = (0..3)
            .map(|_| {
                let queue = queue.clone();
                stdx::task::spawn("waiting", async move { queue.get().await })
            })
            .collect();
        tokio::task::yield_now().await;
        queue.close();
        for one in waiting {
            assert_eq!(one.await.expect("no panic"), None);
        }
    }
}
