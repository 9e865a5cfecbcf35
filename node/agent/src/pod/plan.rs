//! The next steps for one Pod, as a pure function of the Pod, of what the runtime has, and of the
//! worker's state.
//!
//! The worker calls [`plan`] after every change, takes the steps and calls it again, until it says
//! to wait. Steps come in this order: termination of the Pod; its sandbox; ephemeral containers; init
//! containers one by one (sidecars keep running); the Pod's containers. For example, a new Pod
//! with an init container `migrate` and a container `web` gets, one plan after the other:
//!
//! ```text
//! CreateSandbox ─▶ StartContainer migrate ─▶ (Wait until it exits) ─▶ StartContainer web ─▶ Wait
//! ```

use super::runtime_pod::{RuntimePod, exit_code, is_running};
use super::spec::{self, ContainerKind};
use super::worker_state::{PullState, ResizePending, Termination, WorkerState};
use super::{resize, restart_all};
use crate::timestamps::seconds;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Container, Pod, Probe};
use runtime::ContainerState;
use std::borrow::Cow;
use std::time::Duration;
use tokio::time::Instant;

/// Time that a container gets to stop even after the Pod's grace period.
const MIN_GRACE: Duration = Duration::from_secs(1);
/// Minimum change of the deadline for which a container that is being stopped is stopped again.
const MIN_DEADLINE_CHANGE: Duration = Duration::from_secs(1);
/// Instances of a container that are kept, the current one included.
const MAX_INSTANCES: usize = 2;

/// Input of all decisions about a Pod.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub(crate) pod: &'a Pod,
    pub(crate) runtime_pod: &'a RuntimePod,
    pub(crate) state: &'a WorkerState,
    pub(crate) now: Instant,
    /// Wall-clock time, for the timestamps of conditions.
    pub(crate) timestamp: Timestamp,
}

/// Why a container is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopReason {
    PodTerminates,
    LivenessProbeFailed,
    StartupProbeFailed,
    /// The Pod names another image now.
    ImageChanged,
    PostStartHookFailed,
    /// The resize policy of a changed resource is `RestartContainer`.
    Resized,
    NodeLeaseExpires,
    AllContainersRestart,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Create volumes, network and sandbox. `attempt` counts earlier sandboxes.
    CreateSandbox { attempt: u32 },
    /// Stop a sandbox that is no longer ready.
    StopSandbox { id: String },
    /// Remove a sandbox that was replaced.
    RemoveSandbox { id: String },
    /// Create and start a container. `attempt` counts earlier instances.
    StartContainer { kind: ContainerKind, name: String, attempt: u32 },
    /// Stop a container, and kill it at the deadline.
    StopContainer { id: String, name: String, reason: StopReason, deadline: Instant },
    /// Run the preStop hook of a sidecar whose turn to stop has not come.
    RunPreStopHook { id: String, name: String, deadline: Instant },
    /// Remove an old instance of a container.
    RemoveContainer { id: String },
    /// Change the cgroups of running containers to the allocated resources.
    ActuateResources,
    /// Release network, volumes and sandbox of a Pod whose containers have all exited.
    Release,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    /// Steps to take in this order; then there is a new plan.
    Steps(Vec<Step>),
    /// Nothing to do before the next event or, if given, this time.
    Wait(Option<Instant>),
    /// The Pod has ended and its resources are released.
    Finished,
}

#[derive(Default)]
struct Draft {
    steps: Vec<Step>,
    wake_at: Option<Instant>,
}

impl Draft {
    fn wake_at(&mut self, at: Instant) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    fn finish(self) -> Plan {
        if self.steps.is_empty() { Plan::Wait(self.wake_at) } else { Plan::Steps(self.steps) }
    }
}

/// Final phase of a Pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// All containers have exited with code 0.
    Succeeded,
    Failed,
}

pub(crate) fn plan(view: View) -> Plan {
    let termination = view.state.termination.as_ref();
    if termination.is_some() || outcome(view).is_some() {
        return terminate(view, termination);
    }
    let mut draft = Draft::default();
    if !view.runtime_pod.is_sandbox_ready() {
        replace_sandbox(view, &mut draft);
        return draft.finish();
    }
    let all = spec::containers(view.pod);
    let remaining = restart_all::remaining(view.pod, view.runtime_pod);
    for container in &remaining {
        stop(view, container, StopReason::AllContainersRestart, view.now, &mut draft);
    }
    for (kind, container) in all.iter().filter(|(kind, _)| *kind == ContainerKind::Ephemeral) {
        let has_run = view.state.earlier_attempts(&container.name) > 0;
        if !has_run && view.runtime_pod.latest(&container.name).is_none() {
            start(view, *kind, container, &mut draft);
        }
    }
    if remaining.is_empty() && advance_init_containers(view, &all, &mut draft) {
        for (kind, container) in all.iter().filter(|(kind, _)| *kind == ContainerKind::Main) {
            advance(view, *kind, container, &mut draft);
            if awaits_post_start_hook(view, container, &draft) {
                break;
            }
        }
    }
    if draft.steps.is_empty() {
        actuate_resources(view, &mut draft);
        remove_old_instances(view, &all, &mut draft);
    }
    draft.finish()
}

fn actuate_resources(view: View, draft: &mut Draft) {
    let resize = &view.state.resize;
    if matches!(resize.pending, Some(ResizePending::Deferred(_))) {
        // Other Pods may have released resources by then.
        draft.wake_at(view.now + resize::RETRY_INTERVAL);
    }
    if !resize.is_in_progress() || !view.state.stopping.is_empty() {
        return;
    }
    match &resize.failure {
        Some((_, retry_at)) if *retry_at > view.now => draft.wake_at(*retry_at),
        _ => draft.steps.push(Step::ActuateResources),
    }
}

/// The final phase, once it follows from the exit codes of the containers.
pub(crate) fn outcome(view: View) -> Option<Outcome> {
    match spec::phase(view.pod) {
        Some("Succeeded") => return Some(Outcome::Succeeded),
        Some("Failed") => return Some(Outcome::Failed),
        _ => {}
    }
    let all = spec::containers(view.pod);
    let final_code = |kind: ContainerKind, container: &Container| {
        let latest = view.runtime_pod.latest(&container.name)?;
        exit_code(latest).filter(|_| !restarts(view, kind, container, latest))
    };
    if !has_started_containers(view, &all) {
        let inits = all.iter().filter(|(kind, _)| *kind == ContainerKind::Init);
        let mut codes = inits.filter_map(|(kind, container)| final_code(*kind, container));
        if codes.any(|code| code != 0) {
            return Some(Outcome::Failed);
        }
    }
    let mains = all.iter().filter(|(kind, _)| *kind == ContainerKind::Main);
    let codes: Option<Vec<i32>> =
        mains.map(|(kind, container)| final_code(*kind, container)).collect();
    match codes? {
        codes if codes.is_empty() => None,
        codes if codes.iter().all(|code| *code == 0) => Some(Outcome::Succeeded),
        _ => Some(Outcome::Failed),
    }
}

/// Whether another instance follows this one. True for one that has not exited.
pub(crate) fn restarts(
    view: View,
    kind: ContainerKind,
    container: &Container,
    instance: &runtime::Container,
) -> bool {
    let is_replaced =
        view.runtime_pod.is_outdated(instance) || view.state.replaced.contains(&instance.id);
    (is_replaced && kind != ContainerKind::Ephemeral)
        || exit_code(instance)
            .is_none_or(|code| spec::should_restart(view.pod, kind, container, code))
}

/// Whether any of the Pod's own containers was created in the newest sandbox, or, if that is not
/// ready, in any.
fn has_started_containers(view: View, all: &[(ContainerKind, Cow<Container>)]) -> bool {
    let mut mains = all.iter().filter(|(kind, _)| *kind == ContainerKind::Main);
    let runtime_pod = view.runtime_pod;
    if runtime_pod.is_sandbox_ready() {
        mains.any(|(_, container)| runtime_pod.current(&container.name).is_some())
    } else {
        mains.any(|(_, container)| runtime_pod.latest(&container.name).is_some())
    }
}

/// Stops all containers but sidecars, then sidecars one by one in reverse order, then releases the
/// Pod's resources. All preStop hooks begin at once, as in upstream's `killContainer`.
fn terminate(view: View, termination: Option<&Termination>) -> Plan {
    let all = spec::containers(view.pod);
    let sidecars = || all.iter().rev().filter(|(kind, _)| *kind == ContainerKind::Sidecar);
    let is_sidecar = |name: &str| sidecars().any(|(_, container)| container.name == name);
    let deadline = match termination {
        Some(termination) => termination.deadline.max(view.now + MIN_GRACE),
        None => view.now + seconds(spec::grace_seconds(view.pod)),
    };
    let mut draft = Draft::default();
    for (_, sidecar) in sidecars() {
        run_pre_stop_hook(view, sidecar, deadline, &mut draft);
    }
    let mut is_running = !draft.steps.is_empty();
    for container in view.runtime_pod.running().filter(|one| !is_sidecar(&one.config.name)) {
        is_running = true;
        stop(view, container, StopReason::PodTerminates, deadline, &mut draft);
    }
    if is_running {
        return draft.finish();
    }
    let last_sidecar = sidecars().find_map(|(_, container)| {
        view.runtime_pod.running().find(|running| running.config.name == container.name)
    });
    if let Some(container) = last_sidecar {
        let runs_hook = view.state.pre_stop_hooks.get(&container.id) == Some(&false);
        let hook_ends_at = termination.map_or(deadline, |termination| termination.deadline);
        if runs_hook && hook_ends_at > view.now {
            draft.wake_at(hook_ends_at);
        } else {
            stop(view, container, StopReason::PodTerminates, deadline, &mut draft);
        }
        return draft.finish();
    }
    if view.state.is_released { Plan::Finished } else { Plan::Steps(vec![Step::Release]) }
}

fn run_pre_stop_hook(view: View, sidecar: &Container, deadline: Instant, draft: &mut Draft) {
    if sidecar.lifecycle.as_ref().is_some_and(|hooks| hooks.pre_stop.is_some())
        && let Some(running) = view.runtime_pod.latest(&sidecar.name).filter(|one| is_running(one))
        && !view.state.pre_stop_hooks.contains_key(&running.id)
        && !view.state.stopping.contains_key(&running.id)
    {
        let (id, name) = (running.id.clone(), sidecar.name.clone());
        draft.steps.push(Step::RunPreStopHook { id, name, deadline });
    }
}

/// Stops a container, unless it is being stopped with about the same deadline.
fn stop(
    view: View,
    container: &runtime::Container,
    reason: StopReason,
    deadline: Instant,
    draft: &mut Draft,
) {
    let known = view.state.stopping.get(&container.id);
    if known.is_none_or(|known| *known > deadline + MIN_DEADLINE_CHANGE) {
        draft.steps.push(Step::StopContainer {
            id: container.id.clone(),
            name: container.config.name.clone(),
            reason,
            deadline,
        });
    }
}

/// Creates the first sandbox, or another one in place of one that is no longer ready.
fn replace_sandbox(view: View, draft: &mut Draft) {
    if let Some(failure) = &view.state.sandbox_failure
        && failure.retry_at > view.now
    {
        return draft.wake_at(failure.retry_at);
    }
    let mut attempt = 0;
    if let Some(old) = &view.runtime_pod.sandbox {
        draft.steps.push(Step::StopSandbox { id: old.id.clone() });
        attempt = old.config.attempt + 1;
    }
    draft.steps.push(Step::CreateSandbox { attempt });
}

/// Runs init containers in their order; returns whether the Pod's own containers may start.
fn advance_init_containers(
    view: View,
    all: &[(ContainerKind, Cow<Container>)],
    draft: &mut Draft,
) -> bool {
    let has_started = has_started_containers(view, all);
    for (kind, container) in all {
        let current = view.runtime_pod.current(&container.name);
        match kind {
            ContainerKind::Sidecar => {
                advance(view, *kind, container, draft);
                let is_up = current
                    .is_some_and(|one| is_running(one) && is_started(view, container, &one.id));
                if !has_started && !is_up {
                    return false;
                }
            }
            ContainerKind::Init if !has_started && current.and_then(exit_code) != Some(0) => {
                advance(view, *kind, container, draft);
                return false;
            }
            _ => {}
        }
    }
    true
}

/// Whether a running container has passed its postStart hook and its startup probe, if it has them.
pub(crate) fn is_started(view: View, container: &Container, id: &str) -> bool {
    let results = view.state.probes.get(id).copied().unwrap_or_default();
    !view.state.post_start_hooks.contains(id)
        && !results.post_start_hook_failed
        && (container.startup_probe.is_none() || results.startup == Some(true))
}

/// Whether a container's postStart hook runs or is about to. One that waits for a retry holds back no other.
fn awaits_post_start_hook(view: View, container: &Container, draft: &Draft) -> bool {
    let has_hook = container.lifecycle.as_ref().is_some_and(|hooks| hooks.post_start.is_some());
    let starts = matches!(draft.steps.last(), Some(Step::StartContainer { name, .. }) if *name == container.name);
    let current = view.runtime_pod.current(&container.name);
    (has_hook && (starts || is_pulling(view, container)))
        || current.is_some_and(|current| view.state.post_start_hooks.contains(&current.id))
}

fn is_pulling(view: View, container: &Container) -> bool {
    let volumes = view.pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let images = volumes.filter_map(|volume| volume.image.as_ref()?.reference.as_ref());
    view.state.pulls.get(&container.name).is_some_and(|pull| {
        images.chain(&container.image).any(|image| *image == pull.image)
            && matches!(pull.state, PullState::Running)
    })
}

/// Starts, restarts or stops one container, whichever its state asks for.
fn advance(view: View, kind: ContainerKind, container: &Container, draft: &mut Draft) {
    let Some(current) = view.runtime_pod.current(&container.name) else {
        // A new sandbox is initialized again, but a container that has done its work stays ended.
        let latest =
            view.runtime_pod.latest(&container.name).filter(|_| kind == ContainerKind::Main);
        if latest.is_none_or(|latest| restarts(view, kind, container, latest)) {
            start(view, kind, container, draft);
        }
        return;
    };
    match &current.state {
        // An earlier agent has created it and ended before the start.
        ContainerState::Created => {
            draft.steps.push(Step::RemoveContainer { id: current.id.clone() });
            let (name, attempt) = (container.name.clone(), current.config.attempt);
            draft.steps.push(Step::StartContainer { kind, name, attempt });
        }
        ContainerState::Running => {
            let Some(reason) = stop_reason(view, kind, container, current) else { return };
            if view.state.stopping.contains_key(&current.id) {
                return;
            }
            let probe = match reason {
                StopReason::LivenessProbeFailed => container.liveness_probe.as_ref(),
                StopReason::StartupProbeFailed => container.startup_probe.as_ref(),
                _ => None,
            };
            let own_grace = |probe: &Probe| probe.termination_grace_period_seconds;
            let grace = probe.and_then(own_grace).unwrap_or_else(|| spec::grace_seconds(view.pod));
            stop(view, current, reason, view.now + seconds(grace), draft);
        }
        ContainerState::Exited(_) | ContainerState::Unknown => {
            if restarts(view, kind, container, current) {
                start(view, kind, container, draft);
            }
        }
    }
}

/// Why a running container must be replaced, if it must.
fn stop_reason(
    view: View,
    kind: ContainerKind,
    container: &Container,
    current: &runtime::Container,
) -> Option<StopReason> {
    let results = view.state.probes.get(&current.id).copied().unwrap_or_default();
    if results.post_start_hook_failed {
        return Some(StopReason::PostStartHookFailed);
    }
    if results.startup == Some(false) {
        return Some(StopReason::StartupProbeFailed);
    }
    if results.liveness == Some(false) {
        return Some(StopReason::LivenessProbeFailed);
    }
    if resize::needs_restart(view.pod, container, &view.state.resize) {
        return Some(StopReason::Resized);
    }
    let image = current.config.labels.get(crate::labels::CONTAINER_IMAGE);
    let is_changed = image.is_some() && image != container.image.as_ref();
    let is_lasting = matches!(kind, ContainerKind::Main | ContainerKind::Sidecar);
    (is_changed && is_lasting).then_some(StopReason::ImageChanged)
}

/// Starts a container, unless its image is being pulled or its retry delay is not over.
fn start(view: View, kind: ContainerKind, container: &Container, draft: &mut Draft) {
    if is_pulling(view, container) {
        return;
    }
    if let Some(at) = start_allowed_at(view, container)
        && at > view.now
    {
        draft.wake_at(at);
        // When the shorter of two delays ends, the reason in the status changes.
        let failure = view.state.start_failures.get(&container.name);
        if let Some(failure) = failure.filter(|failure| failure.retry_at > view.now) {
            draft.wake_at(failure.retry_at);
        }
        return;
    }
    let attempt = match view.runtime_pod.latest(&container.name) {
        Some(latest) => latest.config.attempt + 1,
        None => view.state.earlier_attempts(&container.name),
    };
    draft.steps.push(Step::StartContainer { kind, name: container.name.clone(), attempt });
}

/// End of the longest delay that keeps a container from starting; `None` without any.
pub(crate) fn start_allowed_at(view: View, container: &Container) -> Option<Instant> {
    let failure = view.state.start_failures.get(&container.name).map(|failure| failure.retry_at);
    let crash_loop = view.state.backoff.get(&container.name).and_then(|backoff| {
        let latest = view.runtime_pod.latest(&container.name)?;
        Some(backoff.restart_at(*view.state.exited_at.get(&latest.id)?))
    });
    failure.max(crash_loop)
}

fn remove_old_instances(view: View, all: &[(ContainerKind, Cow<Container>)], draft: &mut Draft) {
    for (_, container) in all {
        let old = view.runtime_pod.instances(&container.name).skip(MAX_INSTANCES);
        let exited = old.filter(|old| !is_running(old));
        draft.steps.extend(exited.map(|old| Step::RemoveContainer { id: old.id.clone() }));
    }
    if has_started_containers(view, all) {
        // The last instance of a container is the record that it has ended.
        let latest =
            || all.iter().filter_map(|(_, container)| view.runtime_pod.latest(&container.name));
        let old = view
            .runtime_pod
            .old_sandboxes
            .iter()
            .filter(|old| latest().all(|one| one.sandbox != old.id));
        draft.steps.extend(old.map(|old| Step::RemoveSandbox { id: old.id.clone() }));
    }
}

#[cfg(test)]
mod tests;
