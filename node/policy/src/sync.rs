//! Main loop: updates the view, commits its rules, and releases waiting Pods.

use crate::error::Error;
use crate::layout::{self, PodNetwork, TABLE};
use crate::local_pods::{LocalPods, Message, Waiter};
use crate::table::Table;
use crate::view::{Changes, View};
use crate::watches::Watches;
use crate::{connections, saved_view};
use futures::future::BoxFuture;
use nftables::{Batch, Family, ForeignChange, Monitor, Netfilter};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use stdx::{FailureLog, Shutdown};
use tokio::sync::Notify;
use tokio::time::Instant;

/// Delay after a failed commit.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time to collect the notifications of another program's change. It is short, because nothing may be filtered meanwhile.
const SETTLE_TIME: Duration = Duration::from_millis(10);

#[derive(Clone, Debug)]
pub struct Config {
    /// Without it, the source addresses of Pods are not checked.
    pub network: Option<PodNetwork>,
    /// File that keeps the view for a start without an API server.
    pub state_file: PathBuf,
}

/// State of the table in the kernel.
enum Kernel {
    /// Left by an earlier process, whose view may have been newer than the saved one.
    Inherited,
    /// Missing, or with unknown content.
    Invalid {
        replace_at: Instant,
        reason: String,
    },
    Current(Table),
}

impl Kernel {
    fn invalid(delay: Duration, reason: impl Into<String>) -> Self {
        Self::Invalid { replace_at: Instant::now() + delay, reason: reason.into() }
    }
}

struct Sync {
    network: Option<PodNetwork>,
    pods: LocalPods,
    watches: Watches,
    netfilter: Netfilter,
    kernel: Kernel,
    logs_denials: bool,
    waiters: Vec<Waiter>,
    /// Uids of saved Pods that the agent has not set; missing once it has set all of its own.
    unconfirmed: Option<HashSet<String>>,
    failures: FailureLog,
    save: Arc<Notify>,
    sweep: Arc<Notify>,
}

/// Enforces policies in the network namespace of the runtime's threads, until the shutdown. The table stays.
pub fn run(
    config: Config,
    pods: LocalPods,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(async move {
        let mut netfilter = Netfilter::open()?;
        // A kernel without the modules would reject the whole table.
        let log = netfilter.check_packet_log().inspect_err(|error| {
            tracing::warn!(error = stdx::chain(error), "flows will not show denied traffic");
        });
        let monitor = Monitor::open(&netfilter, TABLE)?;
        let view = saved_view::load(&config.state_file);
        let mut sync = Sync {
            network: config.network,
            watches: Watches::start(pods.client.clone(), pods.wake.clone(), shutdown.clone()),
            kernel: match netfilter.has_table(Family::Inet, TABLE) {
                Ok(true) => Kernel::Inherited,
                _ => Kernel::invalid(Duration::ZERO, "the table is missing"),
            },
            pods,
            netfilter,
            logs_denials: log.is_ok(),
            waiters: Vec::new(),
            unconfirmed: Some(view.local.values().map(|pod| pod.uid.clone()).collect()),
            failures: FailureLog::new("update of the rules of network policies"),
            save: Arc::default(),
            sweep: Arc::default(),
        };
        *sync.pods.view.lock() = view;
        let view = sync.pods.view.clone();
        let sweeping = connections::run(
            Netfilter::open()?,
            view.clone(),
            sync.sweep.clone(),
            shutdown.clone(),
        );
        stdx::task::spawn("policy-connections", sweeping);
        let saving =
            saved_view::run(config.state_file, view.clone(), sync.save.clone(), shutdown.clone());
        let saving = stdx::task::spawn("policy-file", saving);
        shutdown.guard(sync.follow(&view, monitor)).await;
        let _ = saving.await;
        Ok(())
    })
}

impl Sync {
    async fn follow(&mut self, view: &Mutex<View>, mut monitor: Monitor) {
        loop {
            let replace_at = match self.kernel {
                Kernel::Invalid { replace_at, .. } => Some(replace_at),
                _ => None,
            };
            tokio::select! {
                () = self.pods.wake.notified() => {}
                () = tokio::time::sleep_until(replace_at.unwrap_or_else(Instant::now)), if replace_at.is_some() => {}
                change = monitor.next() => {
                    if replace_at.is_none() {
                        self.audit(change);
                    }
                    continue;
                }
            }
            stdx::task::in_place(|| self.step(&mut view.lock()));
        }
    }

    fn audit(&mut self, change: ForeignChange) {
        // The notification of the table's deletion may be among lost ones.
        if change == ForeignChange::OwnTable
            || !self.netfilter.has_table(Family::Inet, TABLE).unwrap_or(false)
        {
            tracing::info!(
                "another program has changed the rules of network policies; restoring them"
            );
            self.kernel = Kernel::invalid(SETTLE_TIME, "another program has changed the table");
        }
    }

    fn step(&mut self, view: &mut View) {
        let (mut changes, had_policies) = (Changes::default(), !view.policies.is_empty());
        let is_saved = view.revision.is_none();
        self.read_messages(view, &mut changes);
        let is_watched = self.watches.update(view, &mut changes);
        let has_policies = !view.policies.is_empty();
        self.pods.has_policies.store(has_policies, Ordering::Relaxed);
        self.waiters.retain(|waiter| !waiter.pending.is_closed());
        let obstacles =
            Vec::from_iter(self.waiters.iter().map(|waiter| waiter.obstacle(view, is_watched)));
        let is_complete = is_watched && self.unconfirmed.is_none();
        let is_due = match &self.kernel {
            Kernel::Inherited => is_complete || (has_policies && obstacles.contains(&None)),
            Kernel::Invalid { replace_at, .. } => *replace_at <= Instant::now(),
            Kernel::Current(_) => !changes.is_empty(),
        };
        if is_due && (self.commit(view, &changes) || is_saved) && has_policies {
            self.sweep.notify_one();
        }
        if !changes.is_empty() && (has_policies || had_policies) {
            self.save.notify_one();
        }
        for (waiter, obstacle) in std::mem::take(&mut self.waiters).into_iter().zip(obstacles) {
            let obstacle = obstacle.or_else(|| match &self.kernel {
                Kernel::Invalid { reason, .. } if view.isolates(&waiter.pod) => {
                    Some(reason.clone())
                }
                _ => None,
            });
            let keeps_waiting = obstacle.is_some();
            waiter.pending.send_replace(obstacle);
            self.waiters.extend(keeps_waiting.then_some(waiter));
        }
    }

    fn read_messages(&mut self, view: &mut View, changes: &mut Changes) {
        let messages = std::mem::take(&mut *self.pods.messages.lock());
        for message in messages {
            match message {
                Message::Set(pod) => {
                    self.unconfirmed.iter_mut().for_each(|uids| _ = uids.remove(&pod.uid));
                    view.set_local(&pod, changes);
                }
                Message::Remove(gone) => view.retain_local(|uid| uid != gone, changes),
                Message::Retain(uids) => {
                    let saved = self.unconfirmed.take().unwrap_or_default();
                    view.retain_local(|uid| uids.contains(uid) || !saved.contains(uid), changes);
                }
                Message::Wait(waiter) => self.waiters.push(waiter),
            }
        }
    }

    /// Updates or replaces the table in one transaction. Returns whether it has changed.
    fn commit(&mut self, view: &View, changes: &Changes) -> bool {
        let mut batch = Batch::new(Family::Inet, TABLE);
        // A failed update may be due to a change of the table whose notification is still to come.
        let mut retry_delay = Duration::ZERO;
        if let Kernel::Current(table) = &mut self.kernel {
            table.update(view, changes, &mut batch);
        } else {
            let mut table = Table::new(self.logs_denials);
            layout::create_table(&mut batch, self.network);
            table.update(view, &Changes { chains: true, ..Changes::default() }, &mut batch);
            (self.kernel, retry_delay) = (Kernel::Current(table), RETRY_DELAY);
        }
        let is_empty = batch.is_empty();
        let checks_sources = self.network.is_some() && !retry_delay.is_zero();
        let explain =
            if checks_sources { crate::error::name_module } else { std::convert::identity };
        let result = self.netfilter.commit(batch).map_err(explain);
        self.failures.record(&result);
        if let Err(error) = &result {
            self.kernel = Kernel::invalid(retry_delay, stdx::chain(error));
        }
        !is_empty && result.is_ok()
    }
}
