//! Runs the scheduler: informers update the state, a loop schedules, tasks write.

use crate::{
    actions::Actions,
    config::Config,
    framework::Listers,
    pod_info::PodInfo,
    preemption::DisruptionBudget,
    state::{Shared, State},
    volumes,
    workloads::FromInformers,
};
use client::selector::Selector;
use client::{Change, Client, Informer, Informers};
use futures::future::BoxFuture;
use k8s_openapi::api::{
    core::v1::{Namespace, Node, Pod},
    policy::v1::PodDisruptionBudget,
};
use parking_lot::Mutex;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use stdx::Shutdown;
use tokio::{
    sync::{Notify, Semaphore},
    time::Instant,
};
use tracing::Instrument;

/// Interval of the search for Pods that have been unschedulable for long.
const FLUSH_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Invalid setting.
    #[error("scheduler: {0}")]
    Config(String),
}

/// Informers that update the state.
struct Sources {
    pods: Informer<Pod>,
    nodes: Informer<Node>,
    namespaces: Informer<Namespace>,
    budgets: Informer<PodDisruptionBudget>,
    workloads: FromInformers,
    volumes: Arc<volumes::FromInformers>,
}

impl Sources {
    fn new(informers: &Informers) -> Self {
        Self {
            pods: informers.of(),
            nodes: informers.of(),
            namespaces: informers.of(),
            budgets: informers.of(),
            workloads: FromInformers::new(informers),
            volumes: Arc::new(volumes::FromInformers::new(informers)),
        }
    }

    async fn synced(&self) {
        self.pods.synced().await;
        self.nodes.synced().await;
        self.namespaces.synced().await;
        self.budgets.synced().await;
        self.workloads.synced().await;
        self.volumes.synced().await;
    }

    fn budgets(&self) -> Vec<DisruptionBudget> {
        let all = self.budgets.list();
        let read = |budget: &Arc<PodDisruptionBudget>| DisruptionBudget {
            namespace: budget.metadata.namespace.clone().unwrap_or_default(),
            selector: Selector::compile(
                budget.spec.as_ref().and_then(|spec| spec.selector.as_ref()),
            ),
            allowed: budget
                .status
                .as_ref()
                .and_then(|status| status.disruptions_allowed)
                .unwrap_or(0),
        };
        all.iter().map(read).collect()
    }

    /// Applies every further change to the state, then all objects that exist already.
    ///
    /// A handler may outlive a leader's term for a moment, so it holds the state only weakly.
    fn subscribe(&self, shared: &Arc<Shared>, shutdown: &Shutdown) {
        let weak = Arc::downgrade(shared);
        self.pods.on_event_until(shutdown, move |change| {
            // Expensive, so computed before the state is locked.
            match change {
                Change::Added(pod) | Change::Updated { new: pod, .. } => {
                    let info = Arc::new(PodInfo::new(pod));
                    update(&weak, |state| state.set_pod_info(info, Instant::now()));
                }
                Change::Deleted(pod) => {
                    update(&weak, |state| state.remove_pod(pod, Instant::now()));
                }
            }
        });
        let weak = Arc::downgrade(shared);
        self.nodes.on_event_until(shutdown, move |change| {
            update(&weak, |state| match change {
                Change::Added(node) | Change::Updated { new: node, .. } => {
                    state.set_node(node, Instant::now());
                }
                Change::Deleted(node) => {
                    let name = node.metadata.name.as_deref().unwrap_or_default();
                    state.remove_node(name, Instant::now());
                }
            });
        });
        let weak = Arc::downgrade(shared);
        self.namespaces.on_event_until(shutdown, move |change| {
            update(&weak, |state| {
                let (namespace, exists) = match change {
                    Change::Added(one) | Change::Updated { new: one, .. } => (one, true),
                    Change::Deleted(one) => (one, false),
                };
                let labels = namespace.metadata.labels.clone().unwrap_or_default();
                let name = namespace.metadata.name.as_deref().unwrap_or_default();
                state.set_namespace(name, exists.then_some(labels), Instant::now());
            });
        });
        let weak = Arc::downgrade(shared);
        self.volumes.on_change(shutdown, move || {
            update(&weak, |state| state.storage_changed(Instant::now()));
        });
        self.apply_existing(shared);
    }

    /// Applies all objects in the informers' caches. Each is read again under the state's lock, for
    /// which handlers wait, too: a deletion in between is not undone.
    fn apply_existing(&self, shared: &Arc<Shared>) {
        for node in self.nodes.list() {
            let mut state = shared.state.lock();
            let name = node.metadata.name.as_deref().unwrap_or_default();
            if let Some(node) = self.nodes.get("", name) {
                state.set_node(node, Instant::now());
            }
        }
        for one in self.namespaces.list() {
            let mut state = shared.state.lock();
            let name = one.metadata.name.as_deref().unwrap_or_default();
            if let Some(one) = self.namespaces.get("", name) {
                let labels = one.metadata.labels.clone().unwrap_or_default();
                state.set_namespace(name, Some(labels), Instant::now());
            }
        }
        for pod in self.pods.list() {
            let mut state = shared.state.lock();
            let namespace = pod.metadata.namespace.as_deref().unwrap_or_default();
            let name = pod.metadata.name.as_deref().unwrap_or_default();
            if let Some(pod) = self.pods.get(namespace, name) {
                state.set_pod(pod, Instant::now());
            }
        }
        shared.changed.notify_one();
    }
}

/// Changes the state if this term's scheduler still exists, and wakes its loop.
fn update(shared: &Weak<Shared>, change: impl FnOnce(&mut State)) {
    let Some(shared) = shared.upgrade() else { return };
    change(&mut shared.state.lock());
    shared.changed.notify_one();
}

/// Starts the informers that [`run`] needs, so that they are filled when this process becomes the
/// leader.
pub fn start_informers(informers: &Informers) {
    Sources::new(informers);
}

/// Schedules Pods until `shutdown`. Runs only while this process leads.
pub fn run(
    config: Config,
    client: Client,
    informers: Informers,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(schedule_until_shutdown(config, client, informers, shutdown))
}

async fn schedule_until_shutdown(
    config: Config,
    client: Client,
    informers: Informers,
    shutdown: Shutdown,
) -> Result<(), Error> {
    if config.parallelism == 0 || config.percentage_of_nodes_to_score > 100 {
        let text = "parallelism must be above 0, percentage-of-nodes-to-score at most 100";
        return Err(Error::Config(text.into()));
    }
    let sources = Sources::new(&informers);
    if shutdown.guard(sources.synced()).await.is_none() {
        return Ok(());
    }
    let shared =
        Arc::new(Shared { state: Mutex::new(State::new(config.clone())), changed: Notify::new() });
    sources.subscribe(&shared, &shutdown);
    tracing::info!(nodes = sources.nodes.len(), "scheduler started");
    let actions = Arc::new(Actions::new(&config, client, shared.clone(), sources.volumes.clone()));
    let writers = Arc::new(Semaphore::new(config.parallelism));
    let mut flush = tokio::time::interval(FLUSH_INTERVAL);
    loop {
        let Some(Ok(permit)) = shutdown.guard(writers.clone().acquire_owned()).await else {
            break;
        };
        let outcome = {
            let mut state = shared.state.lock();
            let listers = Listers { workloads: &sources.workloads, volumes: &*sources.volumes };
            state.schedule_one(listers, &|| sources.budgets(), Instant::now())
        };
        if let Some(outcome) = outcome {
            let actions = actions.clone();
            let stop = shutdown.clone();
            let span = tracing::error_span!("binding_cycle", pod = outcome.info().key());
            let write = async move {
                stop.guard(actions.perform(outcome)).await;
                drop(permit);
            };
            stdx::task::spawn("scheduler-write", write.instrument(span));
            tokio::task::yield_now().await;
            continue;
        }
        drop(permit);
        let backoff_end = shared.state.lock().queue.next_backoff_end();
        tokio::select! {
            () = shutdown.triggered() => break,
            () = shared.changed.notified() => {}
            () = sleep_until(backoff_end) => {}
            _ = flush.tick() => shared.state.lock().queue.flush_unschedulable(Instant::now()),
        }
    }
    tracing::info!("scheduler stopped");
    Ok(())
}

/// Never returns without a time.
async fn sleep_until(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}
