//! The Pods of this node, and the resources that they have been allocated.

use super::admission::{self, NodeCapacity, Rejection};
use super::handle::PodHandle;
use super::resize;
use super::runtime_pod::RuntimePod;
use super::spec;
use super::worker_state::ResizePending;
use crate::eviction;
use crate::node::conditions::Pressure;
use k8s_openapi::api::core::v1::{Node, Pod};
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

pub(crate) struct PodManager {
    /// This node alone, once it is registered.
    pub(crate) node: std::sync::OnceLock<client::Informer<Node>>,
    capacity: NodeCapacity,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By uid. An entry stays until both the worker has ended and the API object is gone, so that a
    /// late event starts no second worker.
    pods: HashMap<String, Arc<PodHandle>>,
    /// Sandboxes and containers that an earlier agent has started, by uid of their Pod, until the
    /// Pod takes them over.
    unclaimed: HashMap<String, RuntimePod>,
}

/// A Pod that has no worker yet.
pub(crate) struct NewPod {
    pub(crate) handle: Arc<PodHandle>,
    /// Sandboxes and containers that an earlier agent has started for it.
    pub(crate) runtime_pod: RuntimePod,
    pub(crate) rejection: Option<Rejection>,
    /// Pods that must end before this one starts.
    pub(crate) victims: Vec<Arc<PodHandle>>,
}

impl PodManager {
    pub(crate) fn new(capacity: NodeCapacity, unclaimed: HashMap<String, RuntimePod>) -> Self {
        Self {
            capacity,
            node: std::sync::OnceLock::new(),
            state: Mutex::new(State { unclaimed, ..State::default() }),
        }
    }

    /// Adds a Pod, or updates it to this version; returns it if it is new.
    pub(crate) fn set(&self, pod: Arc<Pod>, pressure: Pressure) -> Option<NewPod> {
        let uid = spec::id(&pod).uid;
        let mut state = self.state.lock();
        if let Some(handle) = state.pods.get(&uid) {
            handle.set_pod(pod);
            return None;
        }
        let runtime_pod = state.unclaimed.remove(&uid).unwrap_or_default();
        // A Pod that has a sandbox was admitted before.
        let is_candidate = runtime_pod.sandbox.is_none()
            && !has_ended(&pod)
            && pod.metadata.deletion_timestamp.is_none();
        let rejection = is_candidate
            .then(|| {
                eviction::admission::check(&pod, pressure)
                    .or_else(|| admission::check(&pod, &allocated(&state, None), &self.capacity))
            })
            .flatten();
        let victims = rejection.as_ref().and_then(|_| {
            super::preemption::victims(&pod, &allocated(&state, None), &self.capacity)
        });
        let victims: Vec<_> = victims
            .iter()
            .flatten()
            .filter_map(|one| state.pods.get(&spec::id(one).uid).cloned())
            .collect();
        let rejection = rejection.filter(|_| victims.is_empty());
        let handle = PodHandle::new(pod);
        handle.set_runtime_pod(Arc::new(runtime_pod.clone()));
        state.pods.insert(uid, handle.clone());
        Some(NewPod { handle, runtime_pod, rejection, victims })
    }

    /// Allocates the desired resources of a running Pod, or returns why the node cannot.
    pub(crate) fn allocate(&self, handle: &PodHandle, desired: &Arc<Pod>) -> Option<ResizePending> {
        // The lock covers check and allocation, so that two Pods do not get the same resources.
        let state = self.state.lock();
        let others = allocated(&state, Some(&handle.id.uid));
        let pending = resize::check(desired, &others, &self.capacity);
        if pending.is_none() {
            handle.set_allocated(desired.clone());
        }
        pending
    }

    /// The API object of a Pod is gone.
    pub(crate) fn object_deleted(&self, uid: &str) {
        let mut state = self.state.lock();
        let Some(handle) = state.pods.get(uid) else { return };
        handle.set_deleted();
        if handle.is_finished() {
            state.pods.remove(uid);
        }
    }

    /// The worker of a Pod has ended.
    pub(crate) fn worker_finished(&self, handle: &PodHandle) {
        let mut state = self.state.lock();
        handle.set_finished();
        if handle.is_deleted() {
            state.pods.remove(&handle.id.uid);
        }
    }

    pub(crate) fn get(&self, uid: &str) -> Option<Arc<PodHandle>> {
        self.state.lock().pods.get(uid).cloned()
    }

    pub(crate) fn find(&self, namespace: &str, name: &str) -> Option<Arc<PodHandle>> {
        let state = self.state.lock();
        let mut pods = state.pods.values();
        let found = pods.find(|handle| {
            let id = &handle.id;
            id.namespace == namespace && id.name == name && !handle.is_finished()
        });
        found.cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<PodHandle>> {
        self.state.lock().pods.values().cloned().collect()
    }

    /// Pods that have not ended.
    pub(crate) fn active(&self) -> Vec<Arc<PodHandle>> {
        active(&self.state.lock()).cloned().collect()
    }

    pub(crate) fn uids(&self) -> HashSet<String> {
        self.state.lock().pods.keys().cloned().collect()
    }

    /// Uids of Pods with sandboxes that no worker has taken over yet.
    pub(crate) fn unclaimed_uids(&self) -> HashSet<String> {
        self.state.lock().unclaimed.keys().cloned().collect()
    }

    /// Removes and returns the sandboxes and containers that no Pod has taken over, except by uid.
    pub(crate) fn take_unclaimed(
        &self,
        keep: impl Fn(&str) -> bool,
    ) -> HashMap<String, RuntimePod> {
        self.state.lock().unclaimed.extract_if(|uid, _| !keep(uid)).collect()
    }

    /// Sandboxes and containers that no Pod has taken over yet.
    pub(crate) fn unclaimed(&self) -> HashMap<String, RuntimePod> {
        self.state.lock().unclaimed.clone()
    }
}

fn active(state: &State) -> impl Iterator<Item = &Arc<PodHandle>> {
    let pods = state.pods.values();
    pods.filter(|handle| !handle.is_finished() && !handle.is_deleted() && !has_ended(&handle.pod()))
}

/// Active Pods with their allocated resources, except one.
fn allocated(state: &State, except_uid: Option<&str>) -> Vec<Arc<Pod>> {
    let others = active(state).filter(|handle| Some(handle.id.uid.as_str()) != except_uid);
    others.filter(|handle| handle.holds_resources()).map(|handle| handle.allocated()).collect()
}

pub(crate) fn has_ended(pod: &Pod) -> bool {
    matches!(spec::phase(pod), Some("Succeeded" | "Failed"))
}
