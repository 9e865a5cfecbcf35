//! The task that observes the node and relieves its shortages, one Pod at a time.

use super::ranking::{self, Candidate};
use super::signals::{self, Observation};
use super::tracker::{Shortage, Tracker};
use super::{local_storage, reclaim};
use crate::ctx::Ctx;
use crate::metrics::EVICTIONS;
use crate::pod::ephemeral_storage::{self, EVICTION_GRACE};
use crate::pod::handle::{PodHandle, TaskResult};
use crate::pod::manager::PodManager;
use crate::pod::spec;
use crate::threshold::Signal;
use crate::timestamps::seconds;
use client::events::Type;
use std::collections::{BTreeMap, HashSet};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::Instant;

/// File in the data directory. Without it, running Pods were started by a version that never evicted
/// under pressure, and the upgrade alone must not evict them.
const MARKER_FILE: &str = "evicts-under-pressure";
/// Delay after a shortage of disk space could not be relieved, unless it gets worse. Each attempt
/// visits all files of all Pods.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// Timeout of the calls to the runtime without which eviction can go on.
const RUNTIME_TIMEOUT: Duration = Duration::from_secs(2);

/// Sets the conditions for the first status report and the first admissions.
pub(crate) fn observe_once(ctx: &Ctx) {
    if ctx.config.create_files {
        let seen = signals::observe(&ctx.config, &ctx.resources, None);
        let config = &ctx.config.resources.eviction;
        ctx.resources.set_pressure(Tracker::default().update(config, &seen, Instant::now()));
    }
}

/// Runs until the future is dropped.
pub(crate) async fn run(ctx: &Ctx, manager: &PodManager) {
    if !ctx.config.create_files {
        // Simulated Pods do not use the machine's resources.
        return;
    }
    let mut evictor = Evictor {
        ctx,
        manager,
        image_dir: None,
        evicted: HashSet::new(),
        unrelieved: BTreeMap::new(),
        image_failures: stdx::FailureLog::new("removal of unused images"),
    };
    let mut tracker = Tracker::default();
    let marker = ctx.config.data_dir.join(MARKER_FILE);
    let mut is_marked = marker.exists();
    let has_pods = manager.active().iter().any(|handle| handle.runtime_pod().sandbox.is_some());
    if !is_marked && has_pods {
        evictor.update(&mut tracker).await;
        for Shortage { signal, .. } in tracker.shortages() {
            tracing::warn!(%signal, "eviction threshold is met; pods stay unless it gets worse");
        }
        tracker.tolerate();
    }
    loop {
        evictor.update(&mut tracker).await;
        // Fails on a full disk, and is retried.
        is_marked = is_marked || (!tracker.is_tolerating() && std::fs::write(&marker, "").is_ok());
        if !Box::pin(evictor.relieve(tracker.shortages())).await {
            tokio::time::sleep(ctx.config.profile.observe_interval()).await;
        }
    }
}

struct Evictor<'a> {
    ctx: &'a Ctx,
    manager: &'a PodManager,
    image_dir: Option<PathBuf>,
    /// Uids of evicted Pods, so that one that does not stop is not chosen again.
    evicted: HashSet<String>,
    /// Time and available amount of the last attempt that found no Pod to evict.
    unrelieved: BTreeMap<Signal, (Instant, u64)>,
    image_failures: stdx::FailureLog,
}

impl Evictor<'_> {
    fn observe(&self) -> Observation {
        signals::observe(&self.ctx.config, &self.ctx.resources, self.image_dir.as_deref())
    }

    async fn update(&mut self, tracker: &mut Tracker) {
        if self.image_dir.is_none() {
            let asked = tokio::time::timeout(RUNTIME_TIMEOUT, self.ctx.runtime.image_dir());
            self.image_dir = asked.await.ok().flatten();
        }
        let config = &self.ctx.config.resources.eviction;
        self.ctx.resources.set_pressure(tracker.update(config, &self.observe(), Instant::now()));
    }

    /// A shortage with the amount that is available now; `None` if it is over.
    fn current(&self, shortage: Shortage) -> Option<Shortage> {
        let available = self.observe().levels.get(&shortage.signal)?.available;
        (available < shortage.goal).then_some(Shortage { available, ..shortage })
    }

    /// Evicts at most one Pod; returns whether it has.
    async fn relieve(&mut self, shortages: Vec<Shortage>) -> bool {
        self.evicted.retain(|uid| self.manager.get(uid).is_some());
        self.unrelieved.retain(|signal, (at, before)| {
            let is_stable = |one: &Shortage| one.available >= *before - *before / 10;
            let shortage = shortages.iter().find(|one| one.signal == *signal);
            at.elapsed() < RETRY_DELAY && shortage.is_some_and(is_stable)
        });
        for shortage in shortages {
            let (ctx, signal) = (self.ctx, shortage.signal);
            if self.unrelieved.contains_key(&signal) {
                continue;
            }
            let note = format!("Attempting to reclaim {}", signal.resource());
            ctx.events.node(&ctx.config.name, Type::Warning, "EvictionThresholdMet", &note);
            if signal.is_disk() {
                self.reclaim(shortage).await;
            }
            let Some(shortage) = self.current(shortage) else { continue };
            let candidates = self.candidates(signal).await;
            // Measuring disk usage takes a while.
            let Some(shortage) = self.current(shortage) else { continue };
            if let Some(victim) = ranking::choose(&shortage, &candidates) {
                self.evict(&shortage, victim).await;
                return true;
            }
            if signal.is_disk() {
                self.unrelieved.insert(signal, (Instant::now(), shortage.available));
            }
        }
        false
    }

    async fn reclaim(&mut self, shortage: Shortage) {
        reclaim::dead_containers(self.manager).await;
        if shortage.signal.is_image_fs() || !self.observe().has_image_fs {
            let is_relieved = || self.current(shortage).is_none();
            let removed = reclaim::unused_images(self.ctx, self.manager, is_relieved).await;
            self.image_failures.record(&removed);
        }
    }

    /// Measures the Pods that have a sandbox; the others use nothing.
    async fn candidates(&self, signal: Signal) -> Vec<Candidate> {
        let is_shared = !self.observe().has_image_fs;
        let mut candidates = Vec::new();
        for handle in self.manager.active() {
            let (pod, runtime_pod) = (handle.allocated(), handle.runtime_pod());
            let sandbox = runtime_pod.sandbox.as_ref().filter(|sandbox| sandbox.ready);
            let Some(sandbox) = sandbox.filter(|_| !self.evicted.contains(&handle.id.uid)) else {
                continue;
            };
            let used = if signal.is_disk() {
                let usage = on_node_disk(self.ctx, &handle).await;
                let (layers, files) = ephemeral_storage::layers_and_files(&pod, &usage);
                let used = match signal.is_image_fs() {
                    _ if is_shared => layers + files,
                    true => layers,
                    false => files,
                };
                if signal.counts_inodes() { used.inodes } else { used.bytes }
            } else {
                let Some(stats) = self.ctx.resources.pod_stats(sandbox) else { continue };
                if signal == Signal::Memory { stats.memory.working_set } else { stats.threads }
            };
            candidates.push(Candidate { pod, used });
        }
        candidates
    }

    /// Evicts a Pod and waits for its resources, so that the next observation has them.
    async fn evict(&mut self, shortage: &Shortage, victim: &Candidate) {
        let Some(handle) = self.manager.get(&spec::id(&victim.pod).uid) else { return };
        let Shortage { signal, available, threshold, is_soft, .. } = *shortage;
        let usage = tokio::time::timeout(RUNTIME_TIMEOUT, self.container_usage(&handle, signal));
        let message = ranking::message(shortage, victim, &usage.await.unwrap_or_default());
        let own = seconds(spec::grace_seconds(&handle.pod()));
        let most = self.ctx.config.resources.eviction.max_pod_grace.unwrap_or(own);
        let grace = if is_soft { own.min(most) } else { EVICTION_GRACE };
        tracing::warn!(pod = %handle.id, %signal, available, threshold, "evicting pod");
        EVICTIONS.with_label_values(&[signal.name()]).inc();
        self.evicted.insert(handle.id.uid.clone());
        handle.send(TaskResult::Evict { message, grace, is_disruption: true });
        reclaim::until_clean(&[handle], grace).await;
    }

    /// Usage by container name, for the resources that containers can request.
    async fn container_usage(&self, handle: &PodHandle, signal: Signal) -> Vec<(String, u64)> {
        let (runtime_pod, disk) = (handle.runtime_pod(), handle.disk_usage());
        let mut all = Vec::new();
        for container in runtime_pod.running() {
            let name = &container.config.name;
            let used = match signal {
                Signal::Memory => {
                    let stats = self.ctx.runtime.container_stats(&container.id).await;
                    stats.ok().map(|stats| stats.memory.working_set)
                }
                Signal::NodeFs | Signal::ImageFs => {
                    disk.containers.get(name).map(|used| (used.layer + used.logs).bytes)
                }
                _ => None,
            };
            all.extend(used.map(|used| (name.clone(), used)));
        }
        all
    }
}

/// A Pod's usage without logs that are on another disk, where their deletion relieves nothing.
async fn on_node_disk(ctx: &Ctx, handle: &PodHandle) -> ephemeral_storage::Usage {
    let mut usage = (*local_storage::measure_ephemeral(ctx, handle).await).clone();
    let (config, id) = (&ctx.config, &handle.id);
    let device = |path: &std::path::Path| path.metadata().ok().map(|metadata| metadata.dev());
    if device(&config.pod_logs(&id.namespace, &id.name, &id.uid)) != device(&config.data_dir) {
        for container in usage.containers.values_mut() {
            container.logs = runtime::DiskUsage::default();
        }
    }
    usage
}
