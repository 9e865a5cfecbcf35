//! Delivery of events to a log or webhook: at once, or in batches from a queue.

use async_trait::async_trait;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::config::{Delivery, Mode, Truncate};
use super::event::Event;
use super::metrics;
use super::policy::Level;

/// Annotation of events whose objects were removed.
const TRUNCATED: &str = "audit.k8s.io/truncated";

/// Event with its JSON text.
#[derive(Debug, Clone)]
pub(crate) struct Record {
    pub(super) event: Arc<Event>,
    pub json: Arc<str>,
}

impl Record {
    pub(super) fn new(event: Event) -> Self {
        let json = serde_json::to_string(&event).expect("events are plain data");
        Self { event: Arc::new(event), json: json.into() }
    }

    /// Removes the objects of an event that is too large; `None` if it still is.
    fn truncated(&self, limit: usize) -> Option<Self> {
        if self.json.len() <= limit {
            return Some(self.clone());
        }
        if self.event.level < Level::Request {
            return None;
        }
        let mut event = Event::clone(&self.event);
        (event.request_object, event.response_object) = (None, None);
        event.annotations.insert(TRUNCATED.to_owned(), "true".to_owned());
        Some(Self::new(event)).filter(|record| record.json.len() <= limit)
    }
}

/// Destination of events.
#[async_trait]
pub(crate) trait Sink: Send + Sync + 'static {
    /// Name in metrics.
    fn plugin(&self) -> &'static str;
    /// Whether batches may be written at the same time.
    fn is_concurrent(&self) -> bool;
    async fn write(&self, records: &[Record]) -> Result<(), String>;
}

/// Sink with its delivery.
pub(crate) struct Backend {
    sink: Arc<dyn Sink>,
    mode: Mode,
    truncate: Option<Truncate>,
    /// Queue of batch mode; `None` in blocking modes.
    queue: Option<mpsc::Sender<Message>>,
}

enum Message {
    Record(Record),
    /// Deliver what was queued before and confirm.
    Flush(oneshot::Sender<()>),
}

/// Writes events and counts those that are lost.
async fn write(sink: &dyn Sink, records: &[Record]) -> bool {
    let written = sink.write(records).await;
    if let Err(error) = &written {
        metrics::SHARED.lost(sink.plugin(), records.len(), error);
    }
    written.is_ok()
}

impl Backend {
    /// Creates a backend; in batch mode, starts its task.
    pub(crate) fn start(sink: Arc<dyn Sink>, delivery: &Delivery) -> Self {
        let queue = (delivery.mode == Mode::Batch).then(|| {
            let (queue, messages) = mpsc::channel(delivery.buffer_size.max(1));
            let batches = Batches {
                sink: sink.clone(),
                delivery: delivery.clone(),
                throttle: delivery.throttle.map(|(rate, burst)| Throttle::new(rate, burst)),
                writes: JoinSet::new(),
            };
            stdx::task::spawn("audit-backend", batches.run(messages));
            queue
        });
        Self { sink, mode: delivery.mode, truncate: delivery.truncate, queue }
    }

    /// Delivers or queues an event. Returns `false` if a strict backend has lost it.
    pub(crate) async fn process(&self, record: &Record) -> bool {
        let limit = self.truncate.map_or(usize::MAX, |truncate| truncate.max_event_size);
        let Some(record) = record.truncated(limit) else {
            metrics::SHARED.lost("truncate", 1, "event is too large even after truncating");
            return true;
        };
        match &self.queue {
            None => write(&*self.sink, &[record]).await || self.mode != Mode::BlockingStrict,
            Some(queue) => {
                if queue.try_send(Message::Record(record)).is_err() {
                    metrics::SHARED.lost("buffered", 1, "audit buffer queue blocked");
                }
                true
            }
        }
    }

    /// Waits until all queued events are delivered or lost.
    pub(crate) async fn flush(&self) {
        let Some(queue) = &self.queue else { return };
        let (done, flushed) = oneshot::channel();
        if queue.send(Message::Flush(done)).await.is_ok() {
            // An error means that the task has ended, and the queue with it.
            let _ = flushed.await;
        }
    }
}

/// Task of batch mode.
struct Batches {
    sink: Arc<dyn Sink>,
    delivery: Delivery,
    throttle: Option<Throttle>,
    writes: JoinSet<()>,
}

impl Batches {
    async fn run(mut self, mut messages: mpsc::Receiver<Message>) {
        loop {
            let (batch, flush, is_open) = self.collect(&mut messages).await;
            self.deliver(batch).await;
            if flush.is_some() || !is_open {
                while self.writes.join_next().await.is_some() {}
            }
            if let Some(flushed) = flush {
                // The server no longer waits after a timeout.
                let _ = flushed.send(());
            }
            if !is_open {
                return;
            }
        }
    }

    /// Collects events until the batch is full or the wait is over. Also returns whether the queue is open.
    async fn collect(
        &self,
        messages: &mut mpsc::Receiver<Message>,
    ) -> (Vec<Record>, Option<oneshot::Sender<()>>, bool) {
        let mut batch = Vec::new();
        let mut end = None;
        while batch.len() < self.delivery.max_batch_size {
            let next = match end {
                None => messages.recv().await,
                Some(end) => match tokio::time::timeout_at(end, messages.recv()).await {
                    Ok(next) => next,
                    Err(_) => break,
                },
            };
            match next {
                Some(Message::Record(record)) => batch.push(record),
                Some(Message::Flush(flushed)) => return (batch, Some(flushed), true),
                None => return (batch, None, false),
            }
            end.get_or_insert_with(|| Instant::now() + self.delivery.max_batch_wait);
        }
        (batch, None, true)
    }

    async fn deliver(&mut self, batch: Vec<Record>) {
        let limit = self.delivery.truncate.map_or(usize::MAX, |truncate| truncate.max_batch_size);
        for part in split(batch, limit) {
            if let Some(throttle) = &mut self.throttle {
                throttle.wait().await;
            }
            let sink = self.sink.clone();
            if sink.is_concurrent() {
                while self.writes.try_join_next().is_some() {}
                self.writes.spawn(async move {
                    write(&*sink, &part).await;
                });
            } else {
                write(&*sink, &part).await;
            }
        }
    }
}

/// Splits a batch into parts of at most `limit` bytes; each has at least one event.
fn split(batch: Vec<Record>, limit: usize) -> Vec<Vec<Record>> {
    let mut parts: Vec<Vec<Record>> = Vec::new();
    let mut size = 0;
    for record in batch {
        let length = record.json.len();
        match parts.last_mut().filter(|_| size + length <= limit) {
            Some(part) => {
                size += length;
                part.push(record);
            }
            None => {
                size = length;
                parts.push(vec![record]);
            }
        }
    }
    parts
}

/// Token bucket.
struct Throttle {
    rate: f32,
    burst: f32,
    tokens: f32,
    since: Instant,
}

impl Throttle {
    /// Allows `rate` calls per second on average, and `burst` at once.
    fn new(rate: f32, burst: usize) -> Self {
        let burst = u16::try_from(burst).map_or(f32::MAX, f32::from).max(1.0);
        Self { rate, burst, tokens: burst, since: Instant::now() }
    }

    /// Waits for a token and takes it.
    async fn wait(&mut self) {
        let now = Instant::now();
        let earned = (now - self.since).as_secs_f32() * self.rate;
        self.tokens = (self.tokens + earned).min(self.burst) - 1.0;
        self.since = now;
        if self.tokens < 0.0 {
            tokio::time::sleep(Duration::from_secs_f32(-self.tokens / self.rate)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::Semaphore;

    /// Sink that writes an event per permit.
    struct Slow(Semaphore);

    #[async_trait]
    impl Sink for Slow {
        fn plugin(&self) -> &'static str {
            "slow"
        }

        fn is_concurrent(&self) -> bool {
            false
        }

        async fn write(&self, _: &[Record]) -> Result<(), String> {
            self.0.acquire().await.map_err(|error| error.to_string())?.forget();
            Ok(())
        }
    }

    #[tokio::test]
    async fn events_that_find_a_full_queue_are_lost_and_counted() {
        let sink = Arc::new(Slow(Semaphore::new(0)));
        let delivery = Delivery { mode: Mode::Batch, buffer_size: 2, ..Delivery::log() };
        let backend = Backend::start(sink.clone(), &delivery);
        let record = Record::new(Event::default());
        let lost = || metrics::SHARED.lost_by("buffered");
        let before = lost();
        for _ in 0..5 {
            assert!(backend.process(&record).await, "requests don't wait");
            tokio::task::yield_now().await;
        }
        assert_eq!(lost() - before, 2, "one event is being written and two wait");
        sink.0.add_permits(3);
        backend.flush().await;
        assert_eq!(sink.0.available_permits(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn batches_are_throttled_after_a_burst() {
        let start = Instant::now();
        let mut throttle = Throttle::new(10.0, 5);
        for _ in 0..5 {
            throttle.wait().await;
        }
        assert_eq!(start.elapsed(), Duration::ZERO);
        for _ in 0..20 {
            throttle.wait().await;
        }
        assert_eq!(start.elapsed().as_secs(), 2);
    }
}
