//! Handle of a Pod's worker: updates for the worker, and the containers that it has last seen.
//!
//! Updates never block their sender. Only the newest Pod is kept, results of tasks are queued, and
//! one notification wakes the worker for all of them.

use super::ephemeral_storage::Usage;
use super::runtime_pod::RuntimePod;
use super::spec::{self, PodId};
use k8s_openapi::api::core::v1::Pod;
use parking_lot::Mutex;
use runtime::Image;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ProbeType {
    Startup,
    Liveness,
    Readiness,
}

/// Result of a task that runs beside the worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TaskResult {
    /// A critical Pod needs the resources of this one.
    Preempted,
    /// A probe of a container has reached its success or failure threshold.
    Probe {
        container_id: String,
        probe: ProbeType,
        succeeded: bool,
    },
    PostStartHook {
        container_id: String,
        succeeded: bool,
    },
    PreStopHook {
        container_id: String,
    },
    ContainerStopped {
        container_id: String,
    },
    /// A container is being stopped because the node's Lease expires.
    Fenced {
        container_id: String,
    },
    /// The node shuts down, and the Pod has at most this time to stop.
    NodeShutdown {
        period: Duration,
    },
    NodeShutdownCancelled,
    /// Pull of a container's image; the error is the message for the status.
    ImagePull {
        container: String,
        image: String,
        result: Box<Result<Image, String>>,
    },
    /// The Pod exceeds its limits of local storage or, as a disruption, the node is short of a resource.
    Evict {
        message: String,
        grace: Duration,
        is_disruption: bool,
    },
    /// The node needs the disk space of a Pod that has ended.
    RemoveDeadContainers,
}

pub(crate) struct PodHandle {
    pub(crate) id: PodId,
    wake: Notify,
    state: Mutex<State>,
}

struct State {
    pod: Arc<Pod>,
    allocated: Arc<Pod>,
    is_deleted: bool,
    is_finished: bool,
    holds_resources: bool,
    objects_changed: bool,
    status_lost: bool,
    /// Bounded by the tasks of a Pod: each has one result on its way at most.
    results: Vec<TaskResult>,
    runtime_pod: Arc<RuntimePod>,
    disk_usage: Arc<Usage>,
}

/// Updates since the last [`PodHandle::take_updates`].
pub(crate) struct Updates {
    /// The newest version of the Pod.
    pub(crate) pod: Arc<Pod>,
    /// Whether the API object (of a static Pod: the manifest) is gone.
    pub(crate) is_deleted: bool,
    /// Whether a ConfigMap or Secret that the Pod refers to has changed.
    pub(crate) objects_changed: bool,
    /// Whether the API server has lost the Pod's status, because the mirror Pod was created anew.
    pub(crate) status_lost: bool,
    pub(crate) results: Vec<TaskResult>,
}

impl PodHandle {
    pub(crate) fn new(pod: Arc<Pod>) -> Arc<Self> {
        Arc::new(Self {
            id: spec::id(&pod),
            wake: Notify::new(),
            state: Mutex::new(State {
                allocated: pod.clone(),
                pod,
                is_deleted: false,
                is_finished: false,
                holds_resources: true,
                objects_changed: false,
                status_lost: false,
                results: Vec::new(),
                runtime_pod: Arc::default(),
                disk_usage: Arc::default(),
            }),
        })
    }

    /// Changes the state and wakes the worker.
    fn update(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock());
        self.wake.notify_one();
    }

    /// Replaces the Pod, unless the version is older than the one here.
    pub(crate) fn set_pod(&self, pod: Arc<Pod>) {
        self.update(|state| {
            if spec::revision(&pod) >= spec::revision(&state.pod) {
                state.pod = pod;
            }
        });
    }

    /// The API object (of a static Pod: the manifest) is gone.
    pub(crate) fn set_deleted(&self) {
        self.update(|state| state.is_deleted = true);
    }

    /// A ConfigMap or Secret that the Pod refers to has changed.
    pub(crate) fn objects_changed(&self) {
        self.update(|state| state.objects_changed = true);
    }

    /// The API server has lost the Pod's status.
    pub(crate) fn status_lost(&self) {
        self.update(|state| state.status_lost = true);
    }

    pub(crate) fn send(&self, result: TaskResult) {
        self.update(|state| state.results.push(result));
    }

    /// Wakes the worker for an event of the runtime.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    /// Waits for the next update or event.
    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    pub(crate) fn take_updates(&self) -> Updates {
        let mut state = self.state.lock();
        Updates {
            pod: state.pod.clone(),
            is_deleted: state.is_deleted,
            objects_changed: std::mem::take(&mut state.objects_changed),
            status_lost: std::mem::take(&mut state.status_lost),
            results: std::mem::take(&mut state.results),
        }
    }

    /// The newest version of the Pod.
    pub(crate) fn pod(&self) -> Arc<Pod> {
        self.state.lock().pod.clone()
    }

    /// The Pod with its allocated resources; everything else may be of an older version.
    pub(crate) fn allocated(&self) -> Arc<Pod> {
        self.state.lock().allocated.clone()
    }

    pub(crate) fn set_allocated(&self, pod: Arc<Pod>) {
        self.state.lock().allocated = pod;
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.state.lock().is_deleted
    }

    /// Whether admission counts the Pod's requests. Its stored phase comes later, and never for a static Pod.
    pub(crate) fn holds_resources(&self) -> bool {
        self.state.lock().holds_resources
    }

    pub(crate) fn release_resources(&self) {
        self.state.lock().holds_resources = false;
    }

    /// Whether the worker has ended.
    pub(crate) fn is_finished(&self) -> bool {
        self.state.lock().is_finished
    }

    pub(crate) fn set_finished(&self) {
        self.state.lock().is_finished = true;
    }

    /// Sandboxes and containers as the worker has last seen them.
    pub(crate) fn runtime_pod(&self) -> Arc<RuntimePod> {
        self.state.lock().runtime_pod.clone()
    }

    pub(crate) fn set_runtime_pod(&self, runtime_pod: Arc<RuntimePod>) {
        self.state.lock().runtime_pod = runtime_pod;
    }

    /// Disk usage as last measured.
    pub(crate) fn disk_usage(&self) -> Arc<Usage> {
        self.state.lock().disk_usage.clone()
    }

    pub(crate) fn set_disk_usage(&self, usage: Arc<Usage>) {
        self.state.lock().disk_usage = usage;
    }
}
