//! State of the scheduler: reacts to changes of the cluster, and schedules the next Pod.
//! Synchronous, without I/O.

use crate::{
    cache::Cache,
    config::Config,
    cycle::select_node,
    event::Event,
    framework::{Listers, Snapshot},
    plugins::volume_binding,
    pod_info::PodInfo,
    preemption::{self, DisruptionBudget, Preemption},
    queue::Queue,
    volumes::{AssumedVolumes, Plan},
};
use client::selector::Labels;
use k8s_openapi::api::core::v1::{Node, Pod};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Result of a scheduling cycle, to be written to the API server.
pub enum Outcome {
    /// The Pod can be bound. It is already assumed on the node.
    Bind {
        info: Arc<PodInfo>,
        node: String,
        /// Volumes to bind or provision first.
        volumes: Plan,
    },
    Unschedulable {
        info: Arc<PodInfo>,
        message: String,
        /// Node that the Pod is nominated for.
        nominated: Option<String>,
        /// Pods to evict.
        victims: Vec<Arc<PodInfo>>,
        /// Pods of lower priority that lose their nomination.
        displaced: Vec<Arc<PodInfo>>,
    },
}

impl Outcome {
    /// The Pod that was scheduled.
    pub(crate) fn info(&self) -> &PodInfo {
        match self {
            Self::Bind { info, .. } | Self::Unschedulable { info, .. } => info,
        }
    }
}

/// Result of the search for a node.
enum Selection {
    Node { node: String, volumes: Plan },
    None { preemption: Preemption, message: String, plugins: Vec<&'static str> },
}

/// Cache and queue.
pub struct State {
    config: Config,
    pub(crate) cache: Cache,
    pub(crate) queue: Queue,
    assumed_volumes: AssumedVolumes,
    /// Index of the node at which the next search begins.
    start: usize,
}

impl State {
    pub fn new(config: Config) -> Self {
        let queue = Queue::new(&config);
        Self {
            config,
            cache: Cache::default(),
            queue,
            assumed_volumes: AssumedVolumes::new(),
            start: 0,
        }
    }

    /// Whether this scheduler is responsible for a Pod.
    fn is_responsible_for(&self, info: &PodInfo) -> bool {
        let name = info.pod.spec.as_ref().and_then(|spec| spec.scheduler_name.as_deref());
        name.unwrap_or("default-scheduler") == self.config.scheduler_name
    }

    /// Handles a new or changed Pod.
    pub fn set_pod(&mut self, pod: Arc<Pod>, now: Instant) {
        self.set_pod_info(Arc::new(PodInfo::new(pod)), now);
    }

    /// As [`Self::set_pod`], with the precomputed values.
    pub(crate) fn set_pod_info(&mut self, info: Arc<PodInfo>, now: Instant) {
        if info.is_finished() {
            self.pod_removed(&info, now);
        } else if info.node_name().is_some() {
            self.pod_bound(info, now);
        } else if info.terminating || !self.is_responsible_for(&info) {
            self.queue.remove(&info.uid);
            self.cache.nominate(&info, None);
        } else if !self.cache.is_placed(&info.uid) {
            if info.nominated_node().is_some() {
                self.cache.nominate(&info, info.nominated_node());
            }
            self.queue.add_or_update(info, now);
        }
    }

    fn pod_bound(&mut self, info: Arc<PodInfo>, now: Instant) {
        self.queue.remove(&info.uid);
        match self.cache.set_pod(info.clone()) {
            None => self.queue.handle_event(&Event::PodBound(&info), now),
            Some(old) => {
                self.queue.handle_event(&Event::PodChanged { old: &old, new: &info }, now);
            }
        }
    }

    pub(crate) fn remove_pod(&mut self, pod: Arc<Pod>, now: Instant) {
        self.pod_removed(&PodInfo::new(pod), now);
    }

    fn pod_removed(&mut self, info: &PodInfo, now: Instant) {
        self.queue.remove(&info.uid);
        if let Some(counted) = self.cache.remove_pod(&info.uid) {
            self.queue.handle_event(&Event::PodRemoved(&counted), now);
        }
    }

    /// Handles a new or changed node.
    pub fn set_node(&mut self, node: Arc<Node>, now: Instant) {
        let name = node.metadata.name.clone().unwrap_or_default();
        let old = self.cache.set_node(node);
        let Some(new) = self.cache.node(&name) else { return };
        let event = match &old {
            Some(old) => Event::NodeChanged { old, new },
            None => Event::NodeAdded(new),
        };
        self.queue.handle_event(&event, now);
    }

    pub(crate) fn remove_node(&mut self, name: &str, now: Instant) {
        self.cache.remove_node(name);
        self.queue.handle_event(&Event::NodeRemoved, now);
    }

    /// Handles a new or changed namespace, or a deleted one if `labels` is `None`.
    pub(crate) fn set_namespace(&mut self, name: &str, labels: Option<Labels>, now: Instant) {
        if self.cache.set_namespace(name, labels) {
            self.queue.handle_event(&Event::NamespaceChanged, now);
        }
    }

    /// Runs the scheduling cycle of the next Pod; `None` if no Pod is ready.
    pub fn schedule_one(
        &mut self,
        listers: Listers,
        budgets: &dyn Fn() -> Vec<DisruptionBudget>,
        now: Instant,
    ) -> Option<Outcome> {
        let info = self.queue.pop(now)?;
        // Level error: the span exists under every log filter.
        let _span = tracing::error_span!("scheduling_cycle", pod = info.key()).entered();
        let mut start = self.start;
        let selection = self.select(&info, listers, budgets, &mut start);
        self.start = start;
        Some(match selection {
            Selection::Node { node, volumes } => {
                self.assume_volumes(&volumes);
                self.cache.assume(info.clone(), &node);
                Outcome::Bind { info, node, volumes }
            }
            Selection::None { preemption, message, plugins } => {
                self.queue.mark_unschedulable(&info.uid, &plugins, now);
                self.nominate(info, preemption, message)
            }
        })
    }

    /// Selects a node for a Pod, or victims of preemption.
    fn select(
        &self,
        info: &PodInfo,
        listers: Listers,
        budgets: &dyn Fn() -> Vec<DisruptionBudget>,
        start: &mut usize,
    ) -> Selection {
        let nominations = self.cache.nominations();
        let snapshot = Snapshot::of(&self.cache, &self.assumed_volumes, listers, &self.config);
        let nominated = nominations.node(&info.uid);
        let fit_error = match select_node(info, &snapshot, nominations, nominated, start) {
            Ok(node) => {
                let selected = self.cache.node(&node);
                let plan = selected.and_then(|node| volume_binding::plan(info, &snapshot, node));
                return Selection::Node { node, volumes: plan.unwrap_or_default() };
            }
            Err(fit_error) => fit_error,
        };
        let preemption = if fit_error.total == 0 {
            Preemption::NoNodes
        } else {
            preemption::preempt(info, &snapshot, &fit_error, nominations, &budgets())
        };
        let message = fit_error.message(&preemption.message());
        Selection::None { preemption, message, plugins: fit_error.plugins() }
    }

    /// Reserves the volumes of a plan for their claims.
    fn assume_volumes(&mut self, plan: &Plan) {
        for (volume, claim) in &plan.bind {
            let name = volume.metadata.name.clone().unwrap_or_default();
            self.assumed_volumes.insert(name, volume_binding::key(claim));
        }
    }

    /// Ends the reservations of a plan: its volumes are bound, or won't be.
    pub(crate) fn release_volumes(&mut self, plan: &Plan) {
        for (volume, _) in &plan.bind {
            self.assumed_volumes.remove(volume.metadata.name.as_deref().unwrap_or_default());
        }
    }

    pub(crate) fn storage_changed(&mut self, now: Instant) {
        self.queue.handle_event(&Event::StorageChanged, now);
    }

    /// Updates the nominations after preemption.
    fn nominate(&mut self, info: Arc<PodInfo>, preemption: Preemption, message: String) -> Outcome {
        if let Preemption::Candidate { node, victims } = preemption {
            let displaced = self.cache.nominations().of_lower_priority(&info, &node);
            for one in &displaced {
                self.cache.nominate(one, None);
            }
            self.cache.nominate(&info, Some(&node));
            return Outcome::Unschedulable {
                info,
                message,
                nominated: Some(node),
                victims,
                displaced,
            };
        }
        // An earlier nomination ends, unless its victims are still terminating.
        let nominated = match preemption {
            Preemption::VictimsTerminating => self.cache.nominations().node(&info.uid),
            _ => None,
        };
        let nominated = nominated.map(str::to_owned);
        self.cache.nominate(&info, nominated.as_deref());
        Outcome::Unschedulable { info, message, nominated, victims: vec![], displaced: vec![] }
    }

    pub fn binding_succeeded(&mut self, uid: &str) {
        self.queue.remove(uid);
    }

    /// Removes a Pod from its node whose binding was not written; queues it again if `retry`.
    pub(crate) fn binding_failed(&mut self, info: &Arc<PodInfo>, retry: bool, now: Instant) {
        if self.cache.forget_assumed(&info.uid) {
            self.queue.handle_event(&Event::PodRemoved(info), now);
        }
        if retry {
            self.queue.add_after_error(&info.uid, now);
        } else {
            self.queue.remove(&info.uid);
        }
    }
}

#[cfg(test)]
mod tests;

/// State shared by the handlers of the informers and the loop.
pub(crate) struct Shared {
    pub(crate) state: Mutex<State>,
    /// Notified when the loop may have work.
    pub(crate) changed: Notify,
}
