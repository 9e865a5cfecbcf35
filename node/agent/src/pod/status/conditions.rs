//! The Pod conditions that the kubelet owns.

use crate::pod::plan::View;
use crate::pod::restart_all;
use crate::pod::runtime_pod::is_running;
use crate::pod::spec::{self, ContainerKind};
use k8s_openapi::api::core::v1::{ContainerStatus, PodCondition, PodStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// Condition of a resize whose desired resources are not allocated yet.
const RESIZE_PENDING: &str = "PodResizePending";
/// Condition of a resize whose allocated resources are not actuated yet.
const RESIZE_IN_PROGRESS: &str = "PodResizeInProgress";

/// Parts of the new status that conditions follow from.
pub(super) struct Parts<'a> {
    pub(super) inits: &'a [ContainerStatus],
    pub(super) mains: &'a [ContainerStatus],
    pub(super) phase: &'a str,
}

/// Status of a condition, with reason and message where it has them.
struct Verdict {
    is_true: bool,
    reason: Option<String>,
    message: Option<String>,
}

impl Verdict {
    fn of(is_true: bool) -> Self {
        Self { is_true, reason: None, message: None }
    }

    fn not(reason: &str, message: Option<String>) -> Self {
        Self { is_true: false, reason: Some(reason.into()), message }
    }
}

/// The kubelet's conditions, then those that other components have written.
pub(super) fn conditions(view: View, stored: &PodStatus, parts: &Parts) -> Vec<PodCondition> {
    let has_network = !view.state.ips.is_empty() && !view.state.is_released;
    let has_sandbox = view.runtime_pod.is_sandbox_ready() && has_network;
    let containers_ready = containers_ready(view, parts);
    let own = [
        ("PodReadyToStartContainers", Verdict::of(has_sandbox)),
        ("Initialized", initialized(view, parts)),
        ("Ready", pod_ready(view, stored, &containers_ready)),
        ("ContainersReady", containers_ready),
        ("PodScheduled", Verdict::of(true)),
    ];
    let stored = stored.conditions.as_deref().unwrap_or_default();
    let own = own
        .into_iter()
        .chain(resize(view))
        .chain(disruption(view))
        .chain(all_restarting(view, parts));
    let mut conditions: Vec<PodCondition> =
        own.map(|(type_, verdict)| condition(view, type_, verdict, stored)).collect();
    let is_foreign = |old: &&PodCondition| {
        let is_resize = [RESIZE_PENDING, RESIZE_IN_PROGRESS].contains(&old.type_.as_str());
        !is_resize && conditions.iter().all(|own| own.type_ != old.type_)
    };
    let foreign: Vec<PodCondition> = stored.iter().filter(is_foreign).cloned().collect();
    conditions.extend(foreign);
    conditions
}

/// `AllContainersRestarting`, which only Pods with such a rule have.
fn all_restarting(view: View, parts: &Parts) -> Option<(&'static str, Verdict)> {
    if !restart_all::is_possible(view.pod) {
        return None;
    }
    let verdict = match parts.phase {
        "Succeeded" => Verdict::not("PodCompleted", None),
        "Failed" => Verdict::not("PodFailed", None),
        _ if restart_all::remaining(view.pod, view.runtime_pod).is_empty() => Verdict::of(false),
        _ => Verdict {
            is_true: true,
            reason: Some("RestartAllContainersStarted".into()),
            message: Some("container exited with restart policy rule".into()),
        },
    };
    Some(("AllContainersRestarting", verdict))
}

/// `DisruptionTarget`, by which the failure policy of a Job tells the node's fault from the Pod's.
fn disruption(view: View) -> Option<(&'static str, Verdict)> {
    let message = Some(view.state.termination.as_ref()?.cause.disruption()?.to_owned());
    let reason = Some("TerminationByKubelet".to_owned());
    Some(("DisruptionTarget", Verdict { is_true: true, reason, message }))
}

/// Conditions of a resize. They are true or absent.
fn resize(view: View) -> Vec<(&'static str, Verdict)> {
    let resize = &view.state.resize;
    let mut conditions = Vec::new();
    if let Some(pending) = &resize.pending {
        let (reason, message) = pending.parts();
        let (reason, message) = (Some(reason.to_owned()), Some(message.to_owned()));
        conditions.push((RESIZE_PENDING, Verdict { is_true: true, reason, message }));
    }
    if resize.is_in_progress() {
        let message = resize.failure.as_ref().map(|(message, _)| message.clone());
        let reason = message.as_ref().map(|_| "Error".to_owned());
        conditions.push((RESIZE_IN_PROGRESS, Verdict { is_true: true, reason, message }));
    }
    conditions
}

/// Converts a verdict. The transition time changes only with the status.
fn condition(view: View, type_: &str, verdict: Verdict, stored: &[PodCondition]) -> PodCondition {
    let status = if verdict.is_true { "True" } else { "False" };
    let same = stored.iter().find(|old| old.type_ == type_ && old.status == status);
    if type_ == "PodScheduled"
        && let Some(same) = same
    {
        // Written by the scheduler.
        return same.clone();
    }
    let since = same.and_then(|same| same.last_transition_time.clone());
    PodCondition {
        last_probe_time: None,
        last_transition_time: since.or(Some(Time(view.timestamp))),
        message: verdict.message,
        observed_generation: view.pod.metadata.generation,
        reason: verdict.reason,
        status: status.into(),
        type_: type_.into(),
    }
}

/// Formats names as Go prints a slice.
fn go_slice(names: &[&str]) -> String {
    format!("[{}]", names.join(" "))
}

/// `Initialized`: init containers have succeeded and sidecars have started.
fn initialized(view: View, parts: &Parts) -> Verdict {
    if parts.phase == "Succeeded" {
        return Verdict { is_true: true, reason: Some("PodCompleted".into()), message: None };
    }
    let all = spec::containers(view.pod);
    let is_sidecar = |name: &str| {
        let mut sidecars = all.iter().filter(|(kind, _)| *kind == ContainerKind::Sidecar);
        sidecars.any(|(_, container)| container.name == name)
    };
    let is_incomplete = |init: &&ContainerStatus| {
        if is_sidecar(&init.name) { init.started != Some(true) } else { !init.ready }
    };
    let incomplete = parts.inits.iter().filter(is_incomplete);
    let incomplete: Vec<&str> = incomplete.map(|init| init.name.as_str()).collect();
    if incomplete.is_empty() || parts.mains.iter().any(|main| main.container_id.is_some()) {
        return Verdict::of(true);
    }
    let message = format!("containers with incomplete status: {}", go_slice(&incomplete));
    Verdict::not("ContainersNotInitialized", Some(message))
}

/// `ContainersReady`: all containers and sidecars are ready.
fn containers_ready(view: View, parts: &Parts) -> Verdict {
    match parts.phase {
        "Succeeded" => return Verdict::not("PodCompleted", None),
        "Failed" => return Verdict::not("PodFailed", None),
        _ => {}
    }
    let all = spec::containers(view.pod);
    let is_ready = |name: &str| {
        parts.inits.iter().chain(parts.mains).any(|status| status.name == name && status.ready)
    };
    let unready: Vec<&str> = all
        .iter()
        .filter(|(kind, _)| matches!(kind, ContainerKind::Sidecar | ContainerKind::Main))
        .map(|(_, container)| container.name.as_str())
        .filter(|name| !is_ready(name))
        .collect();
    let has_stopped =
        view.state.termination.is_some() && !view.runtime_pod.containers.iter().any(is_running);
    if unready.is_empty() && !has_stopped {
        return Verdict::of(true);
    }
    let message = format!("containers with unready status: {}", go_slice(&unready));
    Verdict::not("ContainersNotReady", Some(message))
}

/// `Ready`: containers are ready, and the conditions of all readiness gates are true.
fn pod_ready(view: View, stored: &PodStatus, containers_ready: &Verdict) -> Verdict {
    if !containers_ready.is_true {
        let (reason, message) = (containers_ready.reason.clone(), containers_ready.message.clone());
        return Verdict { is_true: false, reason, message };
    }
    let gates = view.pod.spec.as_ref().and_then(|spec| spec.readiness_gates.as_ref());
    let problems = gates.into_iter().flatten().filter_map(|gate| {
        let type_ = &gate.condition_type;
        match stored.conditions.iter().flatten().find(|one| one.type_ == *type_) {
            None => Some(format!(
                "corresponding condition of pod readiness gate \"{type_}\" does not exist."
            )),
            Some(found) if found.status != "True" => Some(format!(
                "the status of pod readiness gate \"{type_}\" is not \"True\", but {}",
                found.status
            )),
            Some(_) => None,
        }
    });
    let problems: Vec<String> = problems.collect();
    if problems.is_empty() {
        Verdict::of(true)
    } else {
        Verdict::not("ReadinessGatesNotReady", Some(problems.join(", ")))
    }
}
