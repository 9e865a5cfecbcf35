//! Seats and queues of the priority levels. A pure state machine: callers hold its lock and wait outside.
//!
//! A level has a *nominal* number of seats by its share. It lends a part of them: the rest, its *minimum*, is always
//! free for its own requests. A level can use the lent seats of others up to its *maximum*. All levels together never
//! take more than the sum of the nominal seats, except that a level without running requests may always run one.
//!
//! Requests of a level that find no seats are queued. Each flow has a *hand* of queues, chosen by its hash, and its
//! requests join the shortest one, so that two flows seldom share all their queues (shuffle sharding). Queues take turns
//! by start-time fair queuing: a request starts when the one before it in the queue would have ended, if each queue
//! worked at the same speed, and the earliest start goes first.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::oneshot;

use crate::identity::UserInfo;
use crate::request_info::RequestInfo;

/// Maximum part of a level's seats that one request takes.
const MAX_WIDTH_PERCENT: usize = 15;

/// Configuration of a level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LevelConfig {
    pub name: Arc<str>,
    /// Share of the seats: `nominalConcurrencyShares`.
    pub shares: usize,
    pub lendable_percent: usize,
    /// Maximum of borrowed seats in percent of the nominal ones; `None` is no limit.
    pub borrowing_percent: Option<usize>,
    pub policy: Policy,
}

/// Handling of requests that find no seats.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Policy {
    /// Requests need no seats.
    Exempt,
    #[default]
    Reject,
    Queue {
        queues: usize,
        hand_size: usize,
        /// Maximum number of requests per queue.
        length: usize,
    },
}

/// Result of [`Levels::enter`].
pub(super) enum Entry {
    /// The request has its seats.
    Runs,
    /// The request has this id in its queue, and runs after the message.
    Waits(u64, oneshot::Receiver<()>),
    Rejected(Reason),
}

/// Description of a request for the debug pages.
#[derive(Debug, Clone)]
pub(super) struct Waiting {
    pub schema: String,
    pub user: String,
    pub verb: String,
    pub path: String,
    pub since: jiff::Timestamp,
}

impl Waiting {
    pub(super) fn new(schema: &str, user: &UserInfo, info: &RequestInfo) -> Self {
        Self {
            schema: schema.to_owned(),
            user: user.name.clone(),
            verb: info.verb_name().to_owned(),
            path: info.path.clone(),
            since: jiff::Timestamp::now(),
        }
    }
}

pub(super) struct Request {
    id: u64,
    pub width: usize,
    /// Virtual start time.
    start: u64,
    pub about: Waiting,
    run: oneshot::Sender<()>,
}

#[derive(Default)]
pub(super) struct Queue {
    pub requests: VecDeque<Request>,
    /// Virtual end of the last request.
    end: u64,
}

#[derive(Default)]
pub(super) struct Level {
    pub policy: Policy,
    pub nominal: usize,
    pub min: usize,
    pub max: usize,
    /// Seats and requests that run.
    pub seats: usize,
    pub running: usize,
    pub queues: Vec<Queue>,
    /// Virtual start of the last request that left a queue.
    now: u64,
    /// Its configuration was deleted.
    pub is_quiescing: bool,
    pub dispatched: u64,
    pub rejected: u64,
    pub timed_out: u64,
    pub cancelled: u64,
}

#[derive(Default)]
pub(super) struct Levels {
    levels: BTreeMap<Arc<str>, Level>,
    last_id: u64,
}

impl Level {
    pub(super) fn waiting(&self) -> usize {
        self.queues.iter().map(|queue| queue.requests.len()).sum()
    }

    /// Seats that other levels can't have.
    fn held(&self, additional: usize) -> usize {
        (self.seats + additional).max(self.min)
    }

    fn configure(&mut self, config: &LevelConfig, seats: usize, shares: usize) {
        let part = |percent: usize, of: usize| (of * percent + 50) / 100;
        self.nominal = (seats * config.shares).div_ceil(shares.max(1));
        self.min = self.nominal - part(config.lendable_percent, self.nominal);
        let borrowed = config.borrowing_percent.map(|percent| part(percent, self.nominal));
        self.max = borrowed.map_or(seats.max(self.nominal), |borrowed| self.nominal + borrowed);
        self.policy = config.policy;
        self.is_quiescing = false;
        if let Policy::Queue { queues, .. } = config.policy {
            // Requests in queues beyond the new number still get their turn.
            let count = queues.max(self.queues.len());
            self.queues.resize_with(count, Queue::default);
        }
    }

    /// Joins the shortest queue of the flow's hand.
    fn enqueue(&mut self, flow: u64, request: Request) -> Result<(), Reason> {
        let Policy::Queue { queues, hand_size, length } = self.policy else {
            return Err(Reason::ConcurrencyLimit);
        };
        let hand = hand(flow, queues, hand_size);
        let load =
            |at: &usize| self.queues[*at].requests.iter().map(|one| one.width).sum::<usize>();
        let shortest = hand.into_iter().min_by_key(load).ok_or(Reason::QueueFull)?;
        let queue = &mut self.queues[shortest];
        if queue.requests.len() >= length {
            return Err(Reason::QueueFull);
        }
        let start = queue.end.max(self.now);
        queue.end = start + request.width as u64;
        queue.requests.push_back(Request { start, ..request });
        Ok(())
    }

    /// Queue whose first request is next.
    fn next(&self) -> Option<usize> {
        let heads = self.queues.iter().enumerate();
        let heads = heads.filter_map(|(at, queue)| Some((queue.requests.front()?.start, at)));
        heads.min().map(|(_, at)| at)
    }
}

/// Deals distinct queues to a flow.
fn hand(mut flow: u64, queues: usize, hand_size: usize) -> Vec<usize> {
    let mut hand: Vec<usize> = Vec::with_capacity(hand_size);
    for dealt in 0..hand_size.min(queues) {
        let left = (queues - dealt) as u64;
        let mut card = usize::try_from(flow % left).unwrap_or(0);
        flow /= left;
        // The card counts the queues that are not dealt yet.
        let mut sorted = hand.clone();
        sorted.sort_unstable();
        for earlier in sorted {
            card += usize::from(earlier <= card);
        }
        hand.push(card);
    }
    hand
}

impl Levels {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &Level)> {
        self.levels.iter().map(|(name, level)| (&**name, level))
    }

    /// Divides the seats.
    pub(super) fn configure(&mut self, seats: usize, configs: &[LevelConfig]) {
        let shares = configs.iter().map(|config| config.shares).sum();
        for level in self.levels.values_mut() {
            level.is_quiescing = true;
            (level.nominal, level.min, level.max) = (0, 0, 1);
        }
        for config in configs {
            let level = self.levels.entry(config.name.clone()).or_default();
            level.configure(config, seats, shares);
        }
        self.levels
            .retain(|_, level| !level.is_quiescing || level.running > 0 || level.waiting() > 0);
        self.dispatch();
    }

    /// Maximum number of seats for one request of a level.
    pub(super) fn max_width(&self, name: &str) -> usize {
        let Some(level) = self.levels.get(name) else { return 1 };
        let part = (level.nominal * MAX_WIDTH_PERCENT).div_ceil(100);
        let part = match level.policy {
            Policy::Queue { hand_size, .. } => part.min(level.nominal.div_ceil(hand_size.max(1))),
            _ => part,
        };
        part.max(1)
    }

    /// Whether a level can take further seats.
    fn has_seats(&self, name: &str, width: usize) -> bool {
        let Some(level) = self.levels.get(name) else { return true };
        if level.policy == Policy::Exempt || level.running == 0 {
            return true;
        }
        let total: usize = self.levels.values().map(|level| level.nominal).sum();
        let others = self.levels.iter().filter(|(other, _)| ***other != *name);
        // Exempt requests take no seats from others.
        let others = others.map(|(_, other)| match other.policy {
            Policy::Exempt => other.min,
            _ => other.held(0),
        });
        level.seats + width <= level.max && others.sum::<usize>() + level.held(width) <= total
    }

    /// Lets a request run, queues or rejects it. `queued` returns its flow and description.
    pub(super) fn enter(
        &mut self,
        name: &Arc<str>,
        width: usize,
        queued: impl FnOnce() -> (u64, Waiting),
    ) -> Entry {
        let is_free = self.has_seats(name, width);
        let level = self.levels.entry(name.clone()).or_default();
        if is_free && (level.policy == Policy::Exempt || level.waiting() == 0) {
            level.start(width);
            return Entry::Runs;
        }
        self.last_id += 1;
        let (run, turn) = oneshot::channel();
        let (flow, about) = queued();
        let request = Request { id: self.last_id, width, start: 0, about, run };
        match level.enqueue(flow, request) {
            Ok(()) => Entry::Waits(self.last_id, turn),
            Err(reason) => {
                level.rejected += 1;
                Entry::Rejected(reason)
            }
        }
    }

    /// Releases the seats of a request, or its place in a queue. Returns whether it had seats.
    pub(super) fn leave(&mut self, name: &str, width: usize, waiting: Option<u64>) -> bool {
        let Some(level) = self.levels.get_mut(name) else { return false };
        if let Some(id) = waiting {
            let queues = level.queues.iter_mut();
            let mut found = queues.filter_map(|queue| {
                let at = queue.requests.iter().position(|request| request.id == id)?;
                queue.requests.remove(at)
            });
            if found.next().is_some() {
                level.cancelled += 1;
                return false;
            }
        }
        level.seats -= width;
        level.running -= 1;
        self.dispatch();
        true
    }

    /// Counts a request whose wait was too long.
    pub(super) fn timed_out(&mut self, name: &str) {
        if let Some(level) = self.levels.get_mut(name) {
            level.timed_out += 1;
        }
    }

    /// Starts queued requests while there are seats, first those of levels that use the smallest part of their own.
    fn dispatch(&mut self) {
        loop {
            let mut waiting: Vec<(usize, Arc<str>, usize)> = Vec::new();
            for (name, level) in &self.levels {
                if let Some(at) = level.next() {
                    waiting.push((level.seats * 1000 / level.nominal.max(1), name.clone(), at));
                }
            }
            waiting.sort_unstable();
            let next = waiting.into_iter().find(|(_, name, at)| {
                let width = self.levels[name].queues[*at].requests[0].width;
                self.has_seats(name, width)
            });
            let Some((_, name, at)) = next else { return };
            let Some(level) = self.levels.get_mut(&name) else { return };
            let Some(request) = level.queues[at].requests.pop_front() else { return };
            level.now = request.start;
            level.start(request.width);
            // Without a receiver, the request is about to release its seats.
            let _ = request.run.send(());
        }
    }
}

impl Level {
    fn start(&mut self, width: usize) {
        self.seats += width;
        self.running += 1;
        self.dispatched += 1;
    }
}

/// Reason of a rejection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    /// The level doesn't queue.
    ConcurrencyLimit,
    QueueFull,
    TimeOut,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(name: &str, shares: usize, lendable_percent: usize, policy: Policy) -> LevelConfig {
        LevelConfig { name: name.into(), shares, lendable_percent, borrowing_percent: None, policy }
    }

    const QUEUE: Policy = Policy::Queue { queues: 8, hand_size: 2, length: 2 };

    fn enter(levels: &mut Levels, name: &str, flow: u64) -> Entry {
        let about = || Waiting::new("s", &UserInfo::default(), &RequestInfo::default());
        levels.enter(&name.into(), 1, || (flow, about()))
    }

    fn fill(levels: &mut Levels, name: &str) -> usize {
        std::iter::from_fn(|| matches!(enter(levels, name, 0), Entry::Runs).then_some(())).count()
    }

    #[test]
    fn unused_seats_are_lent_up_to_the_minimum_of_the_lender() {
        let mut levels = Levels::default();
        levels.configure(
            20,
            &[config("a", 10, 50, Policy::Reject), config("b", 10, 0, Policy::Reject)],
        );
        assert_eq!(fill(&mut levels, "b"), 15, "b borrows the 5 seats that a lends");
        assert_eq!(fill(&mut levels, "a"), 5);
        for _ in 0..5 {
            levels.leave("b", 1, None);
        }
        assert_eq!(fill(&mut levels, "a"), 5, "the lender gets its seats back");
        assert_eq!(fill(&mut levels, "b"), 0);
    }

    #[test]
    fn a_flow_with_many_requests_does_not_delay_another_one() {
        let mut levels = Levels::default();
        levels.configure(1, &[config("a", 1, 0, QUEUE)]);
        assert!(matches!(enter(&mut levels, "a", 0), Entry::Runs));
        let mut busy = Vec::new();
        while let Entry::Waits(_, turn) = enter(&mut levels, "a", 0) {
            busy.push(turn);
        }
        assert_eq!(busy.len(), 4, "two queues of two requests");
        let Entry::Waits(_, mut other) = enter(&mut levels, "a", 27) else { panic!("not queued") };
        levels.leave("a", 1, None);
        levels.leave("a", 1, None);
        levels.leave("a", 1, None);
        assert!(other.try_recv().is_ok(), "one of the first three is of the other flow");
        let started = busy.iter_mut().filter_map(|turn| turn.try_recv().ok()).count();
        assert_eq!(started, 2);
    }

    #[test]
    fn cancelled_requests_leave_their_queue_or_release_their_seats() {
        let mut levels = Levels::default();
        levels.configure(1, &[config("a", 1, 0, QUEUE)]);
        enter(&mut levels, "a", 0);
        let Entry::Waits(first, _) = enter(&mut levels, "a", 0) else { panic!("not queued") };
        let Entry::Waits(second, _turn) = enter(&mut levels, "a", 0) else { panic!("not queued") };
        assert!(!levels.leave("a", 1, Some(first)));
        assert!(levels.leave("a", 1, None));
        assert!(levels.leave("a", 1, Some(second)), "it had its turn before it was cancelled");
        let level = &levels.levels["a"];
        assert_eq!((level.seats, level.running, level.waiting(), level.cancelled), (0, 0, 0, 1));
    }

    #[test]
    fn hands_have_distinct_queues() {
        for flow in (0..u64::MAX).step_by(usize::MAX / 1000) {
            let mut hand = hand(flow, 8, 6);
            hand.sort_unstable();
            hand.dedup();
            assert!(hand.len() == 6 && hand.iter().all(|queue| *queue < 8), "{flow}");
        }
    }
}
