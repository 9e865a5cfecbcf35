//! API priority and fairness: shares the seats for concurrent requests between *priority levels* and, within a level,
//! between *flows*, so that one client in a hot loop can't keep the others waiting.
//!
//! FlowSchemas assign requests to levels and flows ([`schema`]). PriorityLevelConfigurations divide the seats:
//! `--max-requests-inflight` and `--max-mutating-requests-inflight` together ([`levels`]). A request takes seats by its
//! cost ([`cost`]) and releases them with its response; a watch releases them when it is open. Without free seats it waits
//! in one of the queues of its level, for at most a quarter of the request timeout, or is rejected with status 429.
//!
//! ```text
//!  request ──▶ FlowSchema ──▶ priority level ──▶ free seats? ──▶ runs
//!                  │                                 │ no
//!                  └── flow ──▶ shuffle sharding ──▶ queue ──▶ runs, or 429
//! ```
//!
//! Differences from upstream: unused seats are lent at once instead of every 10 seconds, and writes take one seat however
//! many watches there are, because watches share encoded events.

mod cost;
mod dangling;
mod debug;
mod levels;
mod metrics;
mod objects;
mod schema;

use arc_swap::ArcSwap;
use client::Client;
use http::{HeaderValue, Response};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stdx::Shutdown;
use stdx::serve::Body;
use tokio::sync::{Notify, oneshot};

use self::cost::Costs;
use self::levels::{Entry, Levels, Waiting};
use self::objects::{Objects, Resource};
use self::schema::Schema;
use self::{levels::Reason, metrics::Metrics};
use crate::identity::UserInfo;
use crate::request_info::{RequestInfo, Verb};
use crate::storage;

pub(crate) use self::debug::page;

const FLOW_SCHEMA_HEADER: &str = "x-kubernetes-pf-flowschema-uid";
const PRIORITY_LEVEL_HEADER: &str = "x-kubernetes-pf-prioritylevel-uid";

pub(crate) struct FlowControl {
    /// Seats of all levels together.
    seats: usize,
    /// Maximum time in a queue.
    max_wait: Duration,
    /// FlowSchemas in the order of their matching.
    schemas: ArcSwap<Vec<Arc<Schema>>>,
    levels: Mutex<Levels>,
    objects: Mutex<Objects>,
    /// Notified when objects have changed.
    changed: Notify,
    /// Sizes of earlier lists.
    pub costs: Costs,
    metrics: Metrics,
}

/// Seats of a request, released on drop.
pub(crate) struct Seat {
    control: Arc<FlowControl>,
    schema: Arc<Schema>,
    width: usize,
    /// Place in a queue, until the request may run.
    waiting: Option<u64>,
    since: Instant,
}

impl Drop for Seat {
    fn drop(&mut self) {
        let schema = &self.schema;
        self.control.levels.lock().leave(&schema.level, self.width, self.waiting);
        if self.waiting.is_none() {
            self.control.metrics.finished(schema, self.width);
        }
    }
}

/// Result of admission.
pub(crate) struct Ticket {
    schema: Arc<Schema>,
    /// `None` if the request is rejected.
    pub seat: Option<Seat>,
}

impl Ticket {
    /// Names FlowSchema and priority level in the response.
    pub(crate) fn label(&self, response: &mut Response<Body>) {
        let uids = [&self.schema.uid, &self.schema.level_uid];
        for (name, uid) in [FLOW_SCHEMA_HEADER, PRIORITY_LEVEL_HEADER].into_iter().zip(uids) {
            if let Ok(value) = HeaderValue::from_str(uid) {
                response.headers_mut().insert(name, value);
            }
        }
    }
}

impl FlowControl {
    /// Creates flow control with the bootstrap objects' configuration.
    pub(crate) fn new(seats: usize, request_timeout: Duration) -> Arc<Self> {
        let control = Self {
            seats,
            max_wait: request_timeout / 4,
            schemas: ArcSwap::default(),
            levels: Mutex::default(),
            objects: Mutex::new(Objects::bootstrap()),
            changed: Notify::new(),
            costs: Costs::default(),
            metrics: Metrics::shared(),
        };
        control.apply(&control.objects.lock());
        Arc::new(control)
    }

    /// Follows FlowSchemas and PriorityLevelConfigurations until shutdown.
    pub(crate) fn start(
        self: &Arc<Self>,
        storage: &storage::Shared,
        loopback: Client,
        shutdown: &Shutdown,
    ) {
        for resource in [Resource::FlowSchemas, Resource::PriorityLevels] {
            let follower = objects::Follower { control: self.clone(), resource };
            let prefix = storage::keys::prefix(&resource.folder(), None);
            let following =
                storage::follow::follow(storage.clone(), prefix, follower, shutdown.clone());
            stdx::task::spawn("flow-control", following);
        }
        let updating = dangling::run(self.clone(), loopback, storage.leading(), shutdown.clone());
        stdx::task::spawn("flow-schemas", updating);
    }

    /// Puts changed objects into effect.
    fn apply(&self, objects: &Objects) {
        let mut levels = self.levels.lock();
        levels.configure(self.seats, &objects.levels());
        for (name, level) in levels.iter() {
            self.metrics.limits(name, level);
        }
        self.schemas.store(Arc::new(objects.schemas()));
        self.changed.notify_one();
    }

    /// Takes seats for a request, after a wait if there are none; `None` for streams, which take none.
    pub(crate) async fn admit(
        self: &Arc<Self>,
        user: &UserInfo,
        info: &RequestInfo,
    ) -> Option<Ticket> {
        if info.long_running() && info.verb != Verb::Watch {
            return None;
        }
        let schemas = self.schemas.load_full();
        // The last schema matches every request.
        let schema = schemas.iter().find(|schema| schema.matches(user, info)).or(schemas.last())?;
        let queued = || (schema.flow(user, info), Waiting::new(&schema.name, user, info));
        let (entry, width) = {
            let mut levels = self.levels.lock();
            let width = self.costs.width(info).min(levels.max_width(&schema.level));
            (levels.enter(&schema.level, width, queued), width)
        };
        let seat = |waiting| Seat {
            control: self.clone(),
            schema: schema.clone(),
            width,
            waiting,
            since: Instant::now(),
        };
        let seat = match entry {
            Entry::Runs => Ok(seat(None)),
            Entry::Rejected(reason) => Err(reason),
            Entry::Waits(id, turn) => self.wait(seat(Some(id)), turn).await,
        };
        match &seat {
            Ok(seat) => self.metrics.started(schema, width, seat.since.elapsed()),
            Err(reason) => self.metrics.rejected(schema, *reason),
        }
        Some(Ticket { schema: schema.clone(), seat: seat.ok() })
    }

    /// Waits for the turn of a queued request.
    async fn wait(&self, mut seat: Seat, turn: oneshot::Receiver<()>) -> Result<Seat, Reason> {
        self.metrics.queued(&seat.schema, 1);
        let _queued = Queued(self, seat.schema.clone());
        if !matches!(tokio::time::timeout(self.max_wait, turn).await, Ok(Ok(()))) {
            self.levels.lock().timed_out(&seat.schema.level);
            return Err(Reason::TimeOut);
        }
        seat.waiting = None;
        Ok(seat)
    }
}

/// Counts a request as queued.
struct Queued<'a>(&'a FlowControl, Arc<Schema>);

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.0.metrics.queued(&self.1, -1);
    }
}
