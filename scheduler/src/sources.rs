//! Informers and feeds that keep the scheduler's state up to date.

use crate::{
    event::Event,
    framework::{DisruptionBudget, Feeds, Handle, Listers, PluginData},
    plugins,
    pod_info::PodInfo,
    state::{Shared, State},
    volumes,
    workloads::FromInformers,
};
use client::{Change, Client, Informer, Informers, selector::Selector};
use k8s_openapi::api::{
    core::v1::{Namespace, Node, Pod},
    policy::v1::PodDisruptionBudget,
};
use std::sync::{Arc, Weak};
use stdx::Shutdown;
use tokio::time::Instant;

/// Informers that update the state.
pub(crate) struct Sources {
    informers: Informers,
    pub(crate) feeds: Feeds,
    pub(crate) pods: Informer<Pod>,
    pub(crate) nodes: Informer<Node>,
    namespaces: Informer<Namespace>,
    budgets: Informer<PodDisruptionBudget>,
    workloads: FromInformers,
    volumes: Arc<volumes::FromInformers>,
}

impl Sources {
    pub(crate) fn new(informers: &Informers) -> Self {
        Self {
            informers: informers.clone(),
            feeds: plugins::feeds(informers),
            pods: informers.of(),
            nodes: informers.of(),
            namespaces: informers.of(),
            budgets: informers.of(),
            workloads: FromInformers::new(informers),
            volumes: Arc::new(volumes::FromInformers::new(informers)),
        }
    }

    pub(crate) async fn synced(&self) {
        self.pods.synced().await;
        self.nodes.synced().await;
        self.namespaces.synced().await;
        self.budgets.synced().await;
        self.workloads.synced().await;
        self.volumes.synced().await;
        self.feeds.synced().await;
    }

    pub(crate) fn listers(&self) -> Listers<'_> {
        Listers { workloads: &self.workloads, volumes: &*self.volumes }
    }

    pub(crate) fn handle(&self, client: Client, shared: &Arc<Shared>) -> Handle {
        let weak = Arc::downgrade(shared);
        let apply = move |plugin, change: &mut dyn FnMut(&mut PluginData) -> bool| {
            update(&weak, |state| {
                if change(&mut state.cluster.data) {
                    state.queue.handle_event(&Event::DataChanged(plugin), Instant::now());
                }
            });
        };
        let (informers, volumes) = (self.informers.clone(), self.volumes.clone());
        Handle { client, informers, volumes, plugin: "", apply: Arc::new(apply) }
    }

    pub(crate) fn budgets(&self) -> Vec<DisruptionBudget> {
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
    pub(crate) fn subscribe(&self, shared: &Arc<Shared>, handle: &Handle, shutdown: &Shutdown) {
        self.feeds.subscribe(handle, shutdown);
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
            update(&weak, |state| state.queue.handle_event(&Event::StorageChanged, Instant::now()));
        });
        self.apply_existing(shared);
    }

    /// Applies all objects in the informers' caches. Each is read again under the state's lock, for
    /// which handlers wait, too: a deletion in between is not undone.
    pub(crate) fn apply_existing(&self, shared: &Arc<Shared>) {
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
