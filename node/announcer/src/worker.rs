//! The thread of the elections. A task would share its thread with work that can delay a heartbeat.

use crate::election::{HEARTBEAT_INTERVAL, Local};
use crate::link::Distribution;
use crate::neighbour::Mac;
use crate::plan::{Config, Held, Plan};
use crate::segment::Segment;
use nix::poll::{PollFd, PollFlags, ppoll};
use std::collections::{BTreeMap, btree_map::Entry};
use std::time::{Duration, Instant, UNIX_EPOCH};
use std::{io, os::fd::AsFd};
use stdx::FailureLog;
use tokio::sync::watch;

/// Priority of the thread, so that a busy machine keeps its addresses.
const NICENESS: i32 = -15;

#[derive(Clone)]
enum Command {
    Assign(Distribution, Plan),
    Stop { grace: Duration },
}

/// Handle of the thread, which follows a command within a heartbeat interval, and ends when this is dropped.
pub(crate) struct Worker(watch::Sender<Command>);

impl Worker {
    pub(crate) fn start(
        config: Config,
        resets: bool,
        held: watch::Sender<Held>,
    ) -> io::Result<Self> {
        let (sender, mut commands) =
            watch::channel(Command::Assign(Distribution::new(), Plan::default()));
        std::thread::Builder::new().name("announcer".into()).spawn(move || {
            // On Linux this applies to the calling thread.
            if let Err(error) = rustix::process::setpriority_process(None, NICENESS) {
                tracing::debug!(%error, "announcer keeps the default priority");
            }
            Segments { resets, ..Segments::default() }.run(&config.name, &mut commands, &held);
            publish(&held, Held::new());
        })?;
        Ok(Self(sender))
    }

    pub(crate) fn assign(&self, distribution: Distribution, plan: Plan) {
        self.0.send_replace(Command::Assign(distribution, plan));
    }

    pub(crate) async fn stop(&self, grace: Duration) {
        self.0.send_replace(Command::Stop { grace });
        self.ended().await;
    }

    pub(crate) async fn ended(&self) {
        self.0.closed().await;
    }
}

#[derive(Default)]
struct Segments {
    all: BTreeMap<(usize, Mac), Segment>,
    plan: Plan,
    /// Whether a new holder ends the connections to the previous one.
    resets: bool,
    /// Addresses without an interface, once logged.
    unplaced: Held,
}

impl Segments {
    fn run(
        &mut self,
        name: &str,
        commands: &mut watch::Receiver<Command>,
        held: &watch::Sender<Held>,
    ) {
        let mut failures = FailureLog::new("opening of the sockets that announce addresses");
        let (mut last_step, mut heartbeat_at) = (Instant::now(), Instant::now());
        let mut needs_retry = false;
        while let Ok(has_changed) = commands.has_changed() {
            let now = Instant::now();
            let local = Local {
                name,
                now,
                unix_nanos: UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos(),
            };
            let (elapsed, is_heartbeat) = (now - last_step, heartbeat_at <= now);
            last_step = now;
            if is_heartbeat {
                heartbeat_at = now + HEARTBEAT_INTERVAL;
            }
            for segment in self.all.values_mut() {
                if elapsed > 2 * HEARTBEAT_INTERVAL {
                    segment.stalled(elapsed, now);
                }
                segment.step(&self.plan, local, is_heartbeat);
            }
            if has_changed || (needs_retry && is_heartbeat) {
                let command = commands.borrow_and_update().clone();
                let assigned = match command {
                    Command::Assign(distribution, plan) => self.assign(&distribution, plan, local),
                    Command::Stop { grace } => {
                        self.all.values_mut().for_each(|one| one.leave(grace, &self.plan, local));
                        return;
                    }
                };
                failures.record(&assigned);
                needs_retry = assigned.is_err();
            }
            publish(held, self.all.values().flat_map(Segment::held).collect());
            self.wait(heartbeat_at);
        }
    }

    /// Opens, updates and closes segments. An error of one doesn't affect the others.
    fn assign(&mut self, distribution: &Distribution, plan: Plan, local: Local) -> io::Result<()> {
        for (_, mut segment) in self.all.extract_if(.., |key, _| !distribution.contains_key(key)) {
            segment.leave(Duration::ZERO, &self.plan, local);
        }
        let mut unplaced = plan.addresses.clone();
        let mut result = Ok(());
        for (key, (link, addresses)) in distribution {
            unplaced.retain(|address| !addresses.contains(address));
            let segment = match self.all.entry(*key) {
                Entry::Occupied(entry) => Ok(entry.into_mut()),
                Entry::Vacant(entry) => {
                    Segment::open(link, self.resets).map(|segment| entry.insert(segment))
                }
            };
            result = segment.and_then(|one| one.update(link, addresses, &plan, local)).and(result);
        }
        for address in unplaced.difference(&self.unplaced) {
            tracing::warn!(%address, "no connected Ethernet interface can announce the address");
        }
        (self.plan, self.unplaced) = (plan, unplaced);
        result
    }

    /// Waits for a frame, a takeover or the next heartbeat.
    fn wait(&self, heartbeat_at: Instant) {
        let until =
            self.all.values().filter_map(Segment::next_takeover).fold(heartbeat_at, Instant::min);
        let sockets = self.all.values().flat_map(Segment::sockets);
        let mut sockets: Vec<_> =
            sockets.map(|one| PollFd::new(one.as_fd(), PollFlags::POLLIN)).collect();
        // An interruption is only an early step.
        let _ =
            ppoll(&mut sockets, Some(until.saturating_duration_since(Instant::now()).into()), None);
    }
}

fn publish(held: &watch::Sender<Held>, new: Held) {
    if *held.borrow() == new {
        return;
    }
    let old = held.send_replace(new.clone());
    for address in new.difference(&old) {
        tracing::info!(%address, "announcing address");
    }
    for address in old.difference(&new) {
        tracing::info!(%address, "no longer announcing address");
    }
}
