//! The worker of one Pod, a task that makes the runtime follow the Pod's spec.
//!
//! It repeats a *sync*, which ends with the steps of a [`plan`]. When there are none left, it waits
//! for the next update or event:
//!
//! ```text
//! updates of the Pod, runtime events, results of probes and hooks
//!      │ wake
//!      ▼
//! ┌▶ apply updates ─▶ refresh containers ─▶ plan ─▶ report status ─▶ take steps ─┐
//! └──────────────────────────────────────────────────────────────────────────────┘
//! ```

mod admission;
mod logs;
mod network_policy;
mod node_shutdown;
mod steps;

use super::admission::Rejection;
use super::handle::{PodHandle, ProbeType, TaskResult, Updates};
use super::manager::PodManager;
use super::plan::{Plan, View, outcome, plan};
use super::probe::Probes;
use super::runtime_pod::RuntimePod;
use super::spec;
use super::status::{self, HostInfo};
use super::status_writer::StatusWriter;
use super::worker_state::{EVICTED, ProbeResults, TerminationCause, WorkerState};
use super::{image_pull, lease_expiry, networking, resize, restart_all};
use crate::ctx::Ctx;
use crate::metrics;
use crate::timestamps::{self, seconds};
use crate::volume::{self, Volumes};
use client::events::Type;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Pod, PodStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::Instrument;

/// Time without steps after a step has failed.
const FAILED_STEP_DELAY: Duration = Duration::from_secs(1);
/// Time after a change of an image in which no status is written. The kubelet replaces the container within one
/// `SyncPod` and reports afterwards, so a quick replacement never shows the Pod as unready.
const REPLACEMENT_TIME: Duration = Duration::from_secs(1);

pub(crate) struct Worker {
    ctx: Arc<Ctx>,
    handle: Arc<PodHandle>,
    manager: Arc<PodManager>,
    /// The Pod with its allocated resources.
    pod: Arc<Pod>,
    /// The Pod as the API server has it.
    desired: Arc<Pod>,
    runtime_pod: RuntimePod,
    state: WorkerState,
    volumes: Volumes,
    probes: Probes,
    status_writer: Arc<StatusWriter>,
    /// Running pulls; they end with the worker.
    pulls: JoinSet<()>,
    /// Time at which the worker began, and the Pod's age by then, for `activeDeadlineSeconds`.
    began: (Instant, Duration),
    /// End of the delay after a failed step.
    steps_paused_until: Option<Instant>,
    /// See [`REPLACEMENT_TIME`].
    status_paused_until: Option<Instant>,
    step_failures: stdx::FailureLog,
    /// Whether files of volumes may be out of date.
    are_volumes_stale: bool,
}

/// The worker's next action after a sync.
enum Next {
    Sync,
    /// Wait for an update, an event or, if given, this time.
    Wait(Option<Instant>),
    /// The Pod is gone.
    Stop,
}

impl Worker {
    /// Worker of a Pod with the sandboxes and containers that an earlier agent has started for it.
    pub(crate) fn new(
        ctx: Arc<Ctx>,
        handle: Arc<PodHandle>,
        manager: Arc<PodManager>,
        runtime_pod: RuntimePod,
        rejection: Option<Rejection>,
    ) -> Self {
        let desired = handle.pod();
        let runs = |name: &str| runtime_pod.running().any(|one| one.config.name == name);
        let pod = Arc::new(resize::with_reported_resources(&desired, runs));
        handle.set_allocated(pod.clone());
        let now = Instant::now();
        let mut state = WorkerState::new(&pod);
        state.resize.actuated = resize::not_actuated(&pod, &runtime_pod, ctx.memory_bytes());
        state.resize.actuated_pod =
            resize::is_pod_outdated(&pod, &runtime_pod).then(|| pod.clone());
        for container in runtime_pod.running() {
            let last = state.last_statuses.get(&container.config.name);
            let results = ProbeResults {
                startup: last.and_then(|status| status.started).filter(|started| *started),
                readiness: last.map(|status| status.ready),
                ..ProbeResults::default()
            };
            state.probes.insert(container.id.clone(), results);
        }
        state.is_rejected =
            rejection.is_some() || (runtime_pod.sandbox.is_none() && was_rejected(&pod));
        if let Some(rejection) = rejection {
            handle.release_resources();
            state.terminate(TerminationCause::Rejected(rejection), now);
        }
        if runtime_pod.is_sandbox_ready() {
            state.ips =
                networking::existing_ips(&ctx, &handle.id, &pod, runtime_pod.sandbox.as_ref());
        }
        networking::open_host_ports(&ctx, &handle.id, &pod, &state.ips);
        let (client, shutdown) = (ctx.client.clone(), ctx.shutdown.clone());
        let worker = Self {
            status_writer: StatusWriter::new(client, handle.id.clone(), &pod, shutdown),
            step_failures: stdx::FailureLog::new(format!("sync of pod {}", handle.id)),
            began: (now, timestamps::elapsed(state.started_at)),
            are_volumes_stale: runtime_pod.is_sandbox_ready(),
            ctx,
            handle,
            manager,
            pod,
            desired,
            runtime_pod,
            state,
            volumes: Volumes::default(),
            probes: Probes::default(),
            pulls: JoinSet::new(),
            steps_paused_until: None,
            status_paused_until: None,
        };
        worker.update_network_policy();
        worker
    }

    fn view(&self) -> View<'_> {
        View {
            pod: &self.pod,
            runtime_pod: &self.runtime_pod,
            state: &self.state,
            now: Instant::now(),
            timestamp: Timestamp::now(),
        }
    }

    /// Runs until the Pod is gone or the agent shuts down.
    pub(crate) async fn run(mut self, victims: Vec<Arc<PodHandle>>) {
        let shutdown = self.ctx.shutdown.clone();
        shutdown.guard(Box::pin(self.sync_until_gone(victims))).await;
    }

    /// The part of admission that calls device plugins.
    async fn allocate_devices(&mut self) {
        if self.state.termination.is_none()
            && self.runtime_pod.sandbox.is_none()
            && let Some(Rejection { reason, message }) =
                crate::device_plugins::admit(&self.ctx.devices.manager, &self.pod).await
        {
            self.ctx.events.pod(&self.pod, Type::Warning, &reason, &message);
            let rejection = Rejection { reason, message: format!("Pod was rejected: {message}") };
            self.state.is_rejected = true;
            self.state.terminate(TerminationCause::Rejected(rejection), Instant::now());
        }
    }

    async fn sync_until_gone(&mut self, victims: Vec<Arc<PodHandle>>) {
        Box::pin(self.admit(victims)).await;
        self.link_logs();
        self.allocate_devices().await;
        let mut is_starting = self.runtime_pod.sandbox.is_none();
        loop {
            let id = &self.handle.id;
            let span = tracing::info_span!("pod_sync", pod = %id, uid = id.uid);
            let start = Instant::now();
            let next = Box::pin(self.sync()).instrument(span).await;
            let operation = if is_starting { "create" } else { "sync" };
            metrics::POD_SYNC
                .with_label_values(&[operation])
                .observe(start.elapsed().as_secs_f64());
            if is_starting && self.has_all_containers() {
                is_starting = false;
                metrics::POD_START.observe(self.began.0.elapsed().as_secs_f64());
            }
            match next {
                Next::Sync => {}
                Next::Wait(wake_at) => self.wait(wake_at).await,
                Next::Stop => return,
            }
        }
    }

    fn has_all_containers(&self) -> bool {
        let mut containers = self.pod.spec.iter().flat_map(|spec| &spec.containers);
        containers.all(|container| self.runtime_pod.instances(&container.name).next().is_some())
    }

    async fn sync(&mut self) -> Next {
        let updates = self.handle.take_updates();
        self.apply_updates(updates);
        self.refresh().await;
        self.allocate_resources();
        self.check_active_deadline();
        let plan = self.plan();
        self.sync_probes();
        self.status_paused_until.take_if(|until| *until <= Instant::now());
        self.report(&plan);
        if plan == Plan::Finished {
            self.report_to_shutdown();
        }
        match plan {
            Plan::Steps(steps) => {
                for step in steps {
                    let taken = self.take_step(step).await;
                    self.step_failures.record(&taken);
                    if taken.is_err() {
                        self.steps_paused_until = Some(Instant::now() + FAILED_STEP_DELAY);
                        break;
                    }
                }
                Next::Sync
            }
            Plan::Finished if self.is_deleted() => {
                self.delete().await;
                Next::Stop
            }
            Plan::Finished => Next::Wait(None),
            Plan::Wait(wake_at) => {
                self.refresh_volumes().await;
                Next::Wait(wake_at)
            }
        }
    }

    /// Updates what the worker knows of its containers.
    async fn refresh(&mut self) {
        let timer = metrics::REFRESH.start_timer();
        self.runtime_pod.refresh(&*self.ctx.runtime).await;
        timer.observe_duration();
        lease_expiry::observe(&self.ctx, &self.handle, &mut self.runtime_pod, &mut self.state);
        self.state.observe(&self.runtime_pod, Instant::now());
        if self.state.termination.is_none()
            && restart_all::is_due(&self.pod, &self.runtime_pod, outcome(self.view()).is_some())
        {
            self.runtime_pod.round += 1;
        }
    }

    fn apply_updates(&mut self, updates: Updates) {
        if !Arc::ptr_eq(&updates.pod, &self.desired) {
            // Labels and annotations are all that can change of what the downward API shows in
            // files.
            let (old, new) = (&self.pod.metadata, &updates.pod.metadata);
            let is_relabeled = old.labels != new.labels || old.annotations != new.annotations;
            self.are_volumes_stale |= is_relabeled
                && self.runtime_pod.is_sandbox_ready()
                && volume::uses_downward_api(&self.pod);
            self.status_writer.observe(&updates.pod);
            if !images(&self.pod).eq(images(&updates.pod)) {
                self.status_paused_until.get_or_insert(Instant::now() + REPLACEMENT_TIME);
            }
            self.state.retry_after_image_change(&self.pod, &updates.pod);
            self.pod = if resize::has_same_resources(&updates.pod, &self.pod) {
                updates.pod.clone()
            } else {
                Arc::new(resize::with_resources(&updates.pod, &self.pod))
            };
            self.desired = updates.pod;
            if is_relabeled {
                self.update_network_policy();
            }
        }
        if updates.status_lost {
            self.status_writer.reset();
        }
        if updates.objects_changed {
            self.are_volumes_stale = true;
            self.state.retry_after_object_change(Instant::now());
        }
        for result in updates.results {
            self.apply_result(result);
        }
        let grace = seconds(spec::grace_seconds(&self.pod));
        if updates.is_deleted {
            self.terminate(TerminationCause::ObjectGone, grace);
        } else if self.pod.metadata.deletion_timestamp.is_some() {
            self.terminate(TerminationCause::Deleted, grace);
        }
    }

    fn apply_result(&mut self, result: TaskResult) {
        match result {
            TaskResult::Probe { container_id, probe, succeeded } => {
                let results = self.state.probes.entry(container_id).or_default();
                let result = match probe {
                    ProbeType::Startup => &mut results.startup,
                    ProbeType::Liveness => &mut results.liveness,
                    ProbeType::Readiness => &mut results.readiness,
                };
                *result = Some(succeeded);
            }
            TaskResult::PostStartHook { container_id, succeeded } => {
                self.state.post_start_hooks.remove(&container_id);
                let results = self.state.probes.entry(container_id).or_default();
                results.post_start_hook_failed |= !succeeded;
            }
            TaskResult::PreStopHook { container_id } => {
                self.state.pre_stop_hooks.insert(container_id, true);
            }
            TaskResult::Preempted => self.preempt(),
            TaskResult::ContainerStopped { container_id } => {
                self.state.stopping.remove(&container_id);
            }
            TaskResult::Fenced { container_id } => {
                self.state.fenced.insert(container_id);
            }
            TaskResult::NodeShutdown { period } => self.stop_for_shutdown(period),
            TaskResult::NodeShutdownCancelled => self.resume_after_shutdown(),
            TaskResult::ImagePull { container, image, result } => {
                image_pull::record_result(&mut self.state, &container, &image, *result);
            }
            TaskResult::Evict { message, grace, is_disruption } => {
                self.evict(message, grace, is_disruption)
            }
            TaskResult::RemoveDeadContainers => {
                // The Pod is released once more, now with its containers.
                (self.state.is_reclaimed, self.state.is_released) = (true, false);
            }
        }
    }

    fn terminate(&mut self, cause: TerminationCause, grace: Duration) {
        self.pulls.abort_all();
        self.state.terminate(cause, Instant::now() + grace);
    }

    /// Whether the Pod terminates or has ended by itself.
    fn is_ending(&self) -> bool {
        self.state.termination.is_some() || outcome(self.view()).is_some()
    }

    /// Whether the Pod terminates because it was deleted.
    fn is_deleted(&self) -> bool {
        self.state.termination.as_ref().is_some_and(|one| one.cause.is_deletion())
    }

    fn evict(&mut self, message: String, grace: Duration, is_disruption: bool) {
        // A Pod that terminates already keeps its cause, but the node can't wait for it.
        if !self.is_ending() || (is_disruption && self.state.termination.is_some()) {
            self.ctx.events.pod(&self.pod, Type::Warning, EVICTED, &message);
            self.terminate(TerminationCause::Evicted { message, is_disruption }, grace);
        }
    }

    /// Whether the Pod was evicted, maybe by an earlier agent.
    fn is_evicted(&self) -> bool {
        let reported = self.pod.status.as_ref().and_then(|status| status.reason.as_deref());
        match self.state.termination.as_ref().map(|termination| &termination.cause) {
            Some(TerminationCause::Evicted { .. }) => true,
            Some(cause) if cause.failure().is_some() => false,
            _ => reported == Some(EVICTED),
        }
    }

    /// Time at which `activeDeadlineSeconds` are over.
    fn active_deadline(&self) -> Option<Instant> {
        let limit = self.pod.spec.as_ref()?.active_deadline_seconds?;
        let (began, age) = self.began;
        Some(began + seconds(limit).saturating_sub(age))
    }

    fn check_active_deadline(&mut self) {
        if self.active_deadline().is_none_or(|at| Instant::now() < at) || self.is_ending() {
            return;
        }
        let cause = TerminationCause::DeadlineExceeded;
        if let Some((reason, message)) = cause.failure() {
            self.ctx.events.pod(&self.pod, Type::Normal, reason, message);
        }
        self.terminate(cause, seconds(spec::grace_seconds(&self.pod)));
    }

    /// The plan, without steps during the delay after a failed one.
    fn plan(&self) -> Plan {
        let paused_until = self.steps_paused_until.filter(|until| *until > Instant::now());
        match (plan(self.view()), paused_until) {
            (Plan::Steps(_), Some(until)) => Plan::Wait(Some(until)),
            (plan, _) => plan,
        }
    }

    fn sync_probes(&mut self) {
        let view = View {
            pod: &self.pod,
            runtime_pod: &self.runtime_pod,
            state: &self.state,
            now: Instant::now(),
            timestamp: Timestamp::now(),
        };
        self.probes.sync(&self.ctx, &self.handle, view);
    }

    /// Publishes what the worker has seen: to the rest of the agent and to the API server.
    fn report(&self, plan: &Plan) {
        if self.runtime_pod.running().next().is_none() && self.is_ending() {
            self.handle.release_resources();
        }
        self.handle.set_runtime_pod(Arc::new(self.runtime_pod.clone()));
        self.ctx.resources.pods_changed.notify_one();
        let termination = self.state.termination.as_ref();
        if termination.is_none_or(|one| one.cause != TerminationCause::ObjectGone)
            && !self.is_suspended()
            && (self.status_paused_until.is_none() || self.is_ending())
        {
            let is_urgent = !matches!(plan, Plan::Steps(_));
            self.status_writer.write(self.status(), is_urgent);
        }
    }

    fn status(&self) -> PodStatus {
        let host = HostInfo {
            ips: self.ctx.config.node_ips().iter().map(|ip| ip.to_string()).collect(),
            runtime_name: self.ctx.runtime_version.name.clone(),
        };
        let (devices, status) = (&self.ctx.devices.manager, status::status(self.view(), &host));
        let status = crate::device_plugins::with_health(devices, &self.handle.id.uid, status);
        super::resource_claims::with_claims(&devices.claims, &self.pod, status)
    }

    async fn wait(&self, wake_at: Option<Instant>) {
        let is_terminating = self.state.termination.is_some();
        let deadline = self.active_deadline().filter(|_| !is_terminating);
        let refresh = self.volumes.refresh_at().filter(|_| !is_terminating);
        // Times in the past were acted upon in the last sync.
        let now = Instant::now();
        let next = [wake_at, deadline, refresh].into_iter().flatten().filter(|at| *at > now);
        match next.chain(self.status_paused_until).min() {
            None => self.handle.woken().await,
            Some(at) => tokio::select! {
                () = self.handle.woken() => {}
                () = tokio::time::sleep_until(at) => {}
            },
        }
    }
}

fn images(pod: &Pod) -> impl Iterator<Item = &Option<String>> {
    let containers = pod
        .spec
        .iter()
        .flat_map(|spec| spec.init_containers.iter().flatten().chain(&spec.containers));
    containers.map(|container| &container.image)
}

/// Whether the status says that a node has not admitted the Pod.
fn was_rejected(pod: &Pod) -> bool {
    let statuses = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
    spec::phase(pod) == Some("Failed") && statuses.is_none()
}
