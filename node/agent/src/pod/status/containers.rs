//! The status of one container.

use super::HostInfo;
use crate::pod::plan::{View, is_started, outcome, restarts, start_allowed_at};
use crate::pod::runtime_pod::{UNKNOWN_EXIT_CODE, exit_code, is_running};
use crate::pod::spec::{self, ContainerKind, PodId};
use crate::timestamps;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{
    Container, ContainerState, ContainerStateRunning, ContainerStateTerminated,
    ContainerStateWaiting, ContainerStatus, ContainerUser, LinuxContainerUser, VolumeMountStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;
use stdx::go_duration;

/// Size of the termination messages of a Pod, of which each container has an equal share.
const MAX_MESSAGES_BYTES: usize = 12 << 10;

/// Reason and message for a container whose end the runtime does not know.
const STATUS_UNKNOWN: (&str, &str) =
    ("ContainerStatusUnknown", "The container could not be located when the pod was terminated");

/// Reason and message for a container that was stopped because the node's Lease had expired.
const LEASE_EXPIRED: (&str, &str) = (
    "NodeLeaseExpired",
    "The node could not renew its Lease, so a replacement might have started elsewhere",
);

pub(super) fn status(
    view: View,
    host: &HostInfo,
    kind: ContainerKind,
    container: &Container,
) -> ContainerStatus {
    let Some(latest) = view.runtime_pod.latest(&container.name) else {
        return without_instance(view, kind, container);
    };
    let (state, last_state) = states(view, host, kind, container, latest);
    let is_running = is_running(latest) && state.running.is_some();
    let started = is_running && is_started(view, container, &latest.id);
    let succeeded = state.terminated.as_ref().is_some_and(|ended| ended.exit_code == 0);
    let ready = match kind {
        ContainerKind::Init => succeeded,
        ContainerKind::Ephemeral => false,
        ContainerKind::Main | ContainerKind::Sidecar => {
            started && is_ready(view, container, &latest.id)
        }
    };
    let allocated = container.resources.as_ref();
    let requests = allocated.and_then(|resources| resources.requests.clone());
    let actuated = view.state.resize.actuated.get(&container.name);
    let resources = actuated.cloned().unwrap_or_else(|| allocated.cloned());
    let has_resources = kind != ContainerKind::Ephemeral;
    ContainerStatus {
        allocated_resources: requests.filter(|_| has_resources),
        container_id: Some(container_id(host, latest)),
        image: latest.image.clone(),
        image_id: latest.image_id.clone(),
        last_state: Some(last_state.unwrap_or_default()),
        name: container.name.clone(),
        ready,
        resources: resources.filter(|_| has_resources),
        restart_count: i32::try_from(latest.config.attempt).unwrap_or(i32::MAX),
        started: Some(started),
        state: Some(state),
        user: Some(user(latest)).filter(|_| is_running),
        volume_mounts: volume_mounts(container),
        ..ContainerStatus::default()
    }
}

fn container_id(host: &HostInfo, instance: &runtime::Container) -> String {
    format!("{}://{}", host.runtime_name, instance.id)
}

/// Whether a running container has passed its readiness probe, if it has one.
fn is_ready(view: View, container: &Container, id: &str) -> bool {
    let result = view.state.probes.get(id).and_then(|results| results.readiness);
    container.readiness_probe.is_none() || result == Some(true)
}

/// State and last state of a container with an instance at the runtime.
fn states(
    view: View,
    host: &HostInfo,
    kind: ContainerKind,
    container: &Container,
    latest: &runtime::Container,
) -> (ContainerState, Option<ContainerState>) {
    let terminated = |instance: &runtime::Container| ContainerState {
        terminated: Some(terminated(view, host, instance)),
        ..ContainerState::default()
    };
    let previous = || {
        let mut earlier = view.runtime_pod.instances(&container.name).skip(1);
        let exited = earlier.find(|one| exit_code(one).is_some()).map(terminated);
        exited.or_else(|| {
            let last = view.state.last_statuses.get(&container.name)?;
            let attempt = u32::try_from(last.restart_count).unwrap_or(0);
            if attempt < latest.config.attempt {
                last.state.clone().filter(|state| state.terminated.is_some())
            } else {
                last.last_state.clone()
            }
        })
    };
    match &latest.state {
        runtime::ContainerState::Running if view.state.post_start_hooks.contains(&latest.id) => {
            (waiting(creating(view, kind), None), previous())
        }
        runtime::ContainerState::Running => {
            let started_at = timestamps::from_nanos(latest.started_at);
            let running = Some(ContainerStateRunning { started_at });
            (ContainerState { running, ..ContainerState::default() }, previous())
        }
        runtime::ContainerState::Created => (waiting(creating(view, kind), None), previous()),
        runtime::ContainerState::Exited(_) | runtime::ContainerState::Unknown => {
            match restart_pending(view, kind, container, latest) {
                Some(state) => (state, Some(terminated(latest))),
                None => (terminated(latest), previous()),
            }
        }
    }
}

/// The waiting state of a container that has exited and will restart after a delay.
fn restart_pending(
    view: View,
    kind: ContainerKind,
    container: &Container,
    latest: &runtime::Container,
) -> Option<ContainerState> {
    if view.state.termination.is_some() || outcome(view).is_some() {
        return None;
    }
    if !restarts(view, kind, container, latest) {
        return None;
    }
    let restart_at = start_allowed_at(view, container).filter(|at| *at > view.now);
    if let Some(failure) = view.state.start_failures.get(&container.name)
        && (failure.retry_at > view.now || restart_at.is_none())
    {
        return Some(waiting(failure.reason.as_str(), Some(failure.message.clone())));
    }
    // The API server lets no terminated container run again against its restart policy.
    if restart_at.is_none() && view.runtime_pod.is_outdated(latest) {
        return Some(waiting("RestartingAllContainers", None));
    }
    if restart_at.is_none() && view.state.replaced.contains(&latest.id) {
        return Some(waiting(creating(view, kind), None));
    }
    let delay = restart_at?.duration_since(*view.state.exited_at.get(&latest.id)?);
    Some(waiting("CrashLoopBackOff", Some(crash_loop_message(view, container, delay))))
}

fn crash_loop_message(view: View, container: &Container, delay: Duration) -> String {
    let PodId { namespace, name, uid } = spec::id(view.pod);
    let delay = go_duration::format_millis(Duration::from_secs(delay.as_secs()));
    let container = &container.name;
    format!(
        "back-off {delay} restarting failed container={container} pod={name}_{namespace}({uid})"
    )
}

/// The status of a container without an instance at the runtime: it was not created yet, or an
/// earlier agent has reported its end.
fn without_instance(view: View, kind: ContainerKind, container: &Container) -> ContainerStatus {
    let last = view.state.last_statuses.get(&container.name);
    if let Some(last) = last {
        let state = last.state.clone().unwrap_or_default();
        if state.terminated.is_some() {
            return last.clone();
        }
        let is_ending = view.state.termination.is_some() || outcome(view).is_some();
        if is_ending && state.running.is_some() {
            return ContainerStatus {
                state: Some(not_located()),
                ready: false,
                started: Some(false),
                user: None,
                ..last.clone()
            };
        }
    }
    let state = match view.state.start_failures.get(&container.name) {
        _ if view.state.is_released && was_due(view, kind, container) => not_located(),
        Some(failure) => waiting(failure.reason.as_str(), Some(failure.message.clone())),
        None => waiting(creating(view, kind), None),
    };
    ContainerStatus {
        image: container.image.clone().unwrap_or_default(),
        last_state: Some(last.and_then(|last| last.last_state.clone()).unwrap_or_default()),
        name: container.name.clone(),
        restart_count: last.map_or(0, |last| last.restart_count),
        started: Some(false),
        state: Some(state),
        ..ContainerStatus::default()
    }
}

fn not_located() -> ContainerState {
    let terminated = Some(ContainerStateTerminated {
        exit_code: UNKNOWN_EXIT_CODE,
        reason: Some(STATUS_UNKNOWN.0.into()),
        message: Some(STATUS_UNKNOWN.1.into()),
        ..ContainerStateTerminated::default()
    });
    ContainerState { terminated, ..ContainerState::default() }
}

/// Whether the init containers before a container have succeeded. Upstream's `TerminatePod` leaves the others waiting.
fn was_due(view: View, kind: ContainerKind, container: &Container) -> bool {
    let all = spec::containers(view.pod);
    let mut before = all
        .iter()
        .take_while(|(_, one)| one.name != container.name)
        .filter(|(kind, _)| *kind == ContainerKind::Init);
    kind != ContainerKind::Ephemeral
        && before
            .all(|(_, init)| view.runtime_pod.latest(&init.name).and_then(exit_code) == Some(0))
}

/// Waiting reason of a container before its creation.
fn creating(view: View, kind: ContainerKind) -> &'static str {
    let inits = view.pod.spec.as_ref().and_then(|spec| spec.init_containers.as_ref());
    let has_inits = inits.is_some_and(|inits| !inits.is_empty());
    if has_inits && kind != ContainerKind::Ephemeral {
        "PodInitializing"
    } else {
        "ContainerCreating"
    }
}

fn waiting(reason: &str, message: Option<String>) -> ContainerState {
    let waiting = Some(ContainerStateWaiting { reason: Some(reason.into()), message });
    ContainerState { waiting, ..ContainerState::default() }
}

fn terminated(
    view: View,
    host: &HostInfo,
    instance: &runtime::Container,
) -> ContainerStateTerminated {
    let container_id = Some(container_id(host, instance));
    let started_at = timestamps::from_nanos(instance.started_at);
    let runtime::ContainerState::Exited(exit) = &instance.state else {
        return ContainerStateTerminated {
            container_id,
            exit_code: UNKNOWN_EXIT_CODE,
            reason: Some(STATUS_UNKNOWN.0.into()),
            message: Some(STATUS_UNKNOWN.1.into()),
            started_at,
            ..ContainerStateTerminated::default()
        };
    };
    let reason = match exit {
        exit if exit.oom_killed => "OOMKilled",
        exit if exit.lease_lost => LEASE_EXPIRED.0,
        exit if !exit.message.is_empty() && started_at.is_none() => "StartError",
        exit if exit.code == 0 => "Completed",
        _ => "Error",
    };
    let runtime_message = if exit.lease_lost { LEASE_EXPIRED.1 } else { &exit.message };
    let own_message = view.state.termination_messages.get(&instance.id).map(String::as_str);
    let mut parts = vec![runtime_message, own_message.unwrap_or_default()];
    parts.retain(|part| !part.is_empty());
    let mut message = parts.join(": ");
    let max_bytes = MAX_MESSAGES_BYTES / spec::containers(view.pod).len().max(1);
    while message.len() > max_bytes {
        message.pop();
    }
    // The file of the message goes with the volumes, so a new agent has only the status.
    let reported = view.state.last_statuses.get(&instance.config.name).and_then(|last| {
        last.state
            .as_ref()?
            .terminated
            .as_ref()
            .filter(|ended| ended.container_id == container_id)?
            .message
            .clone()
    });
    ContainerStateTerminated {
        container_id,
        exit_code: exit.code,
        finished_at: timestamps::from_nanos(exit.finished_at),
        message: reported.or((!message.is_empty()).then_some(message)),
        reason: Some(reason.into()),
        signal: None,
        // Upstream's value for a container that was never started.
        started_at: started_at.or(Some(Time(Timestamp::UNIX_EPOCH))),
    }
}

fn user(instance: &runtime::Container) -> ContainerUser {
    let (uid, gid, groups) = &instance.user;
    let groups: Vec<i64> = groups.iter().map(|group| i64::from(*group)).collect();
    let supplemental_groups = (!groups.is_empty()).then_some(groups);
    let (uid, gid) = (i64::from(*uid), i64::from(*gid));
    ContainerUser { linux: Some(LinuxContainerUser { uid, gid, supplemental_groups }) }
}

fn volume_mounts(container: &Container) -> Option<Vec<VolumeMountStatus>> {
    let mounts = container.volume_mounts.as_ref()?.iter().map(|mount| {
        let read_only = mount.read_only.filter(|read_only| *read_only);
        let is_recursive = crate::pod::security_context::is_recursive_read_only(mount);
        let mode = if matches!(is_recursive, Ok(true)) { "Enabled" } else { "Disabled" };
        VolumeMountStatus {
            mount_path: mount.mount_path.clone(),
            name: mount.name.clone(),
            read_only,
            recursive_read_only: read_only.map(|_| mode.to_owned()),
            ..VolumeMountStatus::default()
        }
    });
    let mounts: Vec<_> = mounts.collect();
    (!mounts.is_empty()).then_some(mounts)
}
