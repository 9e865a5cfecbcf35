//! State of a Pod's worker that neither the API server nor the runtime has: retry delays, probe
//! results, image pulls, and why the Pod terminates.

use super::admission::Rejection;
use super::crash_loop_backoff::CrashLoopBackoff;
use super::runtime_pod::{RuntimePod, exit_code, is_running};
use super::termination_message;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod, PodStatus, ResourceRequirements};
use runtime::Image;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use stdx::backoff::Backoff;
use tokio::time::Instant;

/// Initial delay after the creation of a sandbox or the start of a process has failed.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_SANDBOX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Why a sandbox or a container does not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureReason {
    FailedMount,
    FailedPrepareDynamicResources,
    FailedCreatePodSandBox,
    InvalidImageName,
    ErrImageNeverPull,
    ErrImagePull,
    ImagePullBackOff,
    /// The container could run twice in the cluster if it started before the node's Lease is
    /// renewed.
    WaitingForNodeLease,
    WaitingForNetworkPolicy,
    CreateContainerConfigError,
    CreateContainerError,
    RunContainerError,
}

impl FailureReason {
    /// The reason in statuses and events.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::FailedMount => "FailedMount",
            Self::FailedPrepareDynamicResources => "FailedPrepareDynamicResources",
            Self::FailedCreatePodSandBox => "FailedCreatePodSandBox",
            Self::InvalidImageName => "InvalidImageName",
            Self::ErrImageNeverPull => "ErrImageNeverPull",
            Self::ErrImagePull => "ErrImagePull",
            Self::ImagePullBackOff => "ImagePullBackOff",
            Self::WaitingForNodeLease => "WaitingForNodeLease",
            Self::WaitingForNetworkPolicy => "WaitingForNetworkPolicy",
            Self::CreateContainerConfigError => "CreateContainerConfigError",
            Self::CreateContainerError => "CreateContainerError",
            Self::RunContainerError => "RunContainerError",
        }
    }

    /// Whether a ConfigMap, Secret or driver may have been missing.
    fn may_lack_object(self) -> bool {
        matches!(
            self,
            Self::CreateContainerConfigError
                | Self::FailedMount
                | Self::FailedPrepareDynamicResources
        )
    }
}

/// A container that was not started, and the time of the next attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StartFailure {
    pub(crate) reason: FailureReason,
    pub(crate) message: String,
    pub(crate) retry_at: Instant,
}

/// A sandbox that was not created, and the time of the next attempt.
#[derive(Clone, Debug)]
pub(crate) struct SandboxFailure {
    reason: FailureReason,
    pub(crate) retry_at: Instant,
    backoff: Backoff,
}

/// Pull of a container's image.
#[derive(Clone, Debug)]
pub(crate) struct ImagePull {
    /// The image as the Pod names it.
    pub(crate) image: String,
    pub(crate) state: PullState,
    pub(crate) backoff: CrashLoopBackoff,
}

#[derive(Clone, Debug)]
pub(crate) enum PullState {
    Running,
    Succeeded(Image),
    /// With the message for the status.
    Failed(String),
}

/// Why a Pod terminates before its containers have exited by themselves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TerminationCause {
    /// The API object has a deletion timestamp.
    Deleted,
    /// The API object (of a static Pod: the manifest) is gone.
    ObjectGone,
    /// The node has not admitted the Pod.
    Rejected(Rejection),
    /// A critical Pod needs its resources.
    Preempted,
    /// `activeDeadlineSeconds` are over.
    DeadlineExceeded,
    /// The machine shuts down.
    NodeShutdown,
    /// The Pod exceeds its limits of local storage or, as a disruption, the node is short of a resource.
    Evicted { message: String, is_disruption: bool },
}

impl TerminationCause {
    pub(crate) fn is_deletion(&self) -> bool {
        matches!(self, Self::Deleted | Self::ObjectGone)
    }

    /// Message of the condition `DisruptionTarget`, if the node and not the Pod is the cause.
    pub(crate) fn disruption(&self) -> Option<&str> {
        match self {
            Self::Preempted => Some("Pod was preempted by Kubelet to accommodate a critical pod."),
            Self::Evicted { message, is_disruption: true } => Some(message),
            Self::NodeShutdown => Some(NODE_SHUTDOWN_MESSAGE),
            _ => None,
        }
    }

    /// Reason and message in the status of a Pod that has failed as a whole.
    pub(crate) fn failure(&self) -> Option<(&str, &str)> {
        match self {
            Self::Deleted | Self::ObjectGone => None,
            Self::Rejected(rejection) => Some((&rejection.reason, &rejection.message)),
            Self::NodeShutdown => Some(("Terminated", NODE_SHUTDOWN_MESSAGE)),
            Self::Preempted => Some(("Preempting", "Preempted in order to admit critical pod")),
            Self::DeadlineExceeded => Some((
                "DeadlineExceeded",
                "Pod was active on the node longer than the specified deadline",
            )),
            Self::Evicted { message, .. } => Some((EVICTED, message)),
        }
    }
}

const NODE_SHUTDOWN_MESSAGE: &str = "Pod was terminated in response to imminent node shutdown.";
/// Reason in the status of an evicted Pod.
pub(super) const EVICTED: &str = "Evicted";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Termination {
    pub(crate) cause: TerminationCause,
    /// Time at which containers that still run are killed.
    pub(crate) deadline: Instant,
}

/// Results for one running container; `None` before a probe has reached a threshold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProbeResults {
    pub(crate) startup: Option<bool>,
    pub(crate) readiness: Option<bool>,
    pub(crate) liveness: Option<bool>,
    pub(crate) post_start_hook_failed: bool,
}

/// State of an in-place resize; see [`super::resize`].
#[derive(Clone, Debug, Default)]
pub(crate) struct ResizeState {
    /// Why the desired resources are not allocated.
    pub(crate) pending: Option<ResizePending>,
    /// Actuated resources of the running containers whose allocated ones differ, by name.
    pub(crate) actuated: HashMap<String, Option<ResourceRequirements>>,
    /// Version of the Pod whose resources its cgroup has, while the allocated ones differ.
    pub(crate) actuated_pod: Option<Arc<Pod>>,
    /// Why the allocated resources could not be actuated, and the time of the next attempt.
    pub(crate) failure: Option<(String, Instant)>,
}

impl ResizeState {
    pub(crate) fn is_in_progress(&self) -> bool {
        self.actuated_pod.is_some() || !self.actuated.is_empty()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ResizePending {
    /// The node has too little left beside its other Pods.
    Deferred(String),
    /// The node is too small even without other Pods.
    Infeasible(String),
}

impl ResizePending {
    /// Reason and message of the condition `PodResizePending`.
    pub(crate) fn parts(&self) -> (&'static str, &str) {
        match self {
            Self::Deferred(message) => ("Deferred", message),
            Self::Infeasible(message) => ("Infeasible", message),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct WorkerState {
    /// Time at which an agent first saw the Pod.
    pub(crate) started_at: Timestamp,
    /// Restart delays by container name.
    pub(crate) backoff: HashMap<String, CrashLoopBackoff>,
    /// By container name.
    pub(crate) start_failures: HashMap<String, StartFailure>,
    /// By container name.
    pub(crate) pulls: HashMap<String, ImagePull>,
    /// Image ids of the volumes of containers that wait for further images, by container and volume.
    pub(crate) volume_images: HashMap<String, HashMap<String, String>>,
    pub(crate) sandbox_failure: Option<SandboxFailure>,
    /// Ids of containers that are being stopped, with the time at which they are killed.
    pub(crate) stopping: HashMap<String, Instant>,
    /// Ids of containers that the agent stops because the node's Lease expires.
    pub(crate) fenced: HashSet<String>,
    /// Ids of containers whose postStart hook runs.
    pub(crate) post_start_hooks: HashSet<String>,
    /// Ids of sidecars whose preStop hook has begun ahead of their stop, and whether it has ended.
    pub(crate) pre_stop_hooks: HashMap<String, bool>,
    /// Ids of containers that were stopped in order to start again, whatever their exit code.
    pub(crate) replaced: HashSet<String>,
    pub(crate) resize: ResizeState,
    /// By container id.
    pub(crate) probes: HashMap<String, ProbeResults>,
    pub(crate) ips: Vec<IpAddr>,
    pub(crate) termination: Option<Termination>,
    /// Whether the node has not admitted the Pod: its status then lists no containers.
    pub(crate) is_rejected: bool,
    /// Whether network, volumes and sandbox are released.
    pub(crate) is_released: bool,
    /// Whether the node needs the disk space of the containers and logs of this ended Pod.
    pub(crate) is_reclaimed: bool,
    /// Times at which containers were seen to have exited, by id. The runtime's own timestamps are
    /// wall-clock time.
    pub(crate) exited_at: HashMap<String, Instant>,
    /// Termination messages by container id; empty where a container has none.
    pub(crate) termination_messages: HashMap<String, String>,
    /// Statuses, by container name, of containers that the runtime may have removed: from the API
    /// server when the worker began, or from the moment of an eviction.
    pub(crate) last_statuses: HashMap<String, ContainerStatus>,
}

/// Statuses of all containers by name.
pub(crate) fn container_statuses(status: &PodStatus) -> HashMap<String, ContainerStatus> {
    let mains = status.container_statuses.iter().flatten();
    let inits = status.init_container_statuses.iter().flatten();
    let all = mains.chain(inits).chain(status.ephemeral_container_statuses.iter().flatten());
    all.map(|one| (one.name.clone(), one.clone())).collect()
}

impl WorkerState {
    /// State of a new worker, with what an earlier agent has written into the Pod's status.
    pub(crate) fn new(pod: &Pod) -> Self {
        let status = pod.status.as_ref();
        let started_at = status.and_then(|status| status.start_time.as_ref()).map(|time| time.0);
        Self {
            started_at: started_at.unwrap_or_else(Timestamp::now),
            last_statuses: status.map(container_statuses).unwrap_or_default(),
            ..Self::default()
        }
    }

    /// Counts a restart or a failed start of a container, and returns the delay before the next
    /// one.
    pub(crate) fn increase_backoff(&mut self, name: &str, now: Instant) -> Duration {
        self.backoff.entry(name.to_owned()).or_default().increase(now)
    }

    /// Records that a container was not started, and when it is tried again.
    pub(crate) fn start_failed(
        &mut self,
        name: &str,
        reason: FailureReason,
        message: String,
        retry_at: Instant,
    ) {
        self.start_failures.insert(name.to_owned(), StartFailure { reason, message, retry_at });
    }

    /// Ends the delays of containers whose image has changed.
    pub(crate) fn retry_after_image_change(&mut self, old: &Pod, new: &Pod) {
        for (_, container) in super::spec::containers(new) {
            if super::spec::container(old, &container.name)
                .is_some_and(|(_, old)| old.image != container.image)
            {
                self.backoff.remove(&container.name);
                self.start_failures.remove(&container.name);
            }
        }
    }

    /// Records that the sandbox was not created.
    pub(crate) fn sandbox_failed(&mut self, reason: FailureReason, now: Instant) {
        let before = self.sandbox_failure.take().map(|failure| failure.backoff);
        let mut backoff =
            before.unwrap_or(const { Backoff::new(RETRY_DELAY, MAX_SANDBOX_RETRY_DELAY) });
        let retry_at = now + backoff.next_delay();
        self.sandbox_failure = Some(SandboxFailure { reason, retry_at, backoff });
    }

    /// Ends the delay of everything that may have failed for want of a ConfigMap or Secret, because
    /// one has changed.
    pub(crate) fn retry_after_object_change(&mut self, now: Instant) {
        if let Some(failure) = &mut self.sandbox_failure
            && failure.reason.may_lack_object()
        {
            failure.retry_at = failure.retry_at.min(now);
        }
        for failure in self.start_failures.values_mut() {
            if failure.reason.may_lack_object() {
                failure.retry_at = failure.retry_at.min(now);
            }
        }
        // A pull may have failed for want of its image pull secret.
        for (name, pull) in &mut self.pulls {
            if matches!(pull.state, PullState::Failed(_))
                && let Some(failure) = self.start_failures.get_mut(name)
            {
                failure.retry_at = failure.retry_at.min(now);
                pull.backoff = CrashLoopBackoff::default();
            }
        }
    }

    /// Begins to terminate the Pod, or changes a termination that is under way: a deletion replaces
    /// another cause, and the earliest deadline counts.
    pub(crate) fn terminate(&mut self, cause: TerminationCause, deadline: Instant) {
        match &mut self.termination {
            Some(termination) => {
                termination.deadline = termination.deadline.min(deadline);
                if cause.is_deletion() {
                    termination.cause = cause;
                }
            }
            None => self.termination = Some(Termination { cause, deadline }),
        }
    }

    /// Number of earlier starts of a container that the runtime has removed.
    pub(crate) fn earlier_attempts(&self, name: &str) -> u32 {
        let last = self.last_statuses.get(name).filter(|status| status.container_id.is_some());
        last.map_or(0, |status| u32::try_from(status.restart_count).unwrap_or(0) + 1)
    }

    /// Records exit times and termination messages of containers that have exited, and drops what
    /// concerns containers that no longer run or exist.
    pub(crate) fn observe(&mut self, runtime_pod: &RuntimePod, now: Instant) {
        let containers = &runtime_pod.containers;
        for container in containers.iter().filter(|one| exit_code(one).is_some()) {
            let id = &container.id;
            self.exited_at.entry(id.clone()).or_insert(now);
            if !self.termination_messages.contains_key(id) {
                let message = termination_message::read(container).unwrap_or_default();
                self.termination_messages.insert(id.clone(), message);
            }
        }
        let exists = |id: &str| containers.iter().any(|one| one.id == id);
        self.exited_at.retain(|id, _| exists(id));
        self.replaced.retain(|id| exists(id));
        self.termination_messages.retain(|id, _| exists(id));
        let runs = |id: &str| containers.iter().any(|one| one.id == id && is_running(one));
        self.stopping.retain(|id, _| runs(id));
        self.post_start_hooks.retain(|id| runs(id));
        self.probes.retain(|id, _| runs(id));
        if !runtime_pod.is_sandbox_ready() {
            self.resize.actuated_pod = None;
        }
        // A container that starts again gets its allocated resources.
        let actuated = &mut self.resize.actuated;
        actuated.retain(|name, _| runtime_pod.running().any(|one| one.config.name == *name));
    }
}
