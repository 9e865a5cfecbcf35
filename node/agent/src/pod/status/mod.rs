//! A Pod's status as a pure function of what the worker knows, and the patch that writes it.
//!
//! Reasons and messages are upstream's, because users and tools search for them.

mod conditions;
mod containers;
mod diff;

pub(crate) use diff::diff;

use super::plan::{Outcome, View, outcome};
use super::qos;
use super::requirements;
use super::runtime_pod::exit_code;
use super::spec::{self, ContainerKind};
use k8s_openapi::api::core::v1::{HostIP, PodIP, PodStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// Properties of the node that are in the statuses of its Pods.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostInfo {
    pub(crate) ips: Vec<String>,
    /// Scheme of container ids.
    pub(crate) runtime_name: String,
}

pub(crate) fn status(view: View, host: &HostInfo) -> PodStatus {
    let stored = view.pod.status.clone().unwrap_or_default();
    let (reason, message) = pod_failure(view, &stored);
    let general = PodStatus {
        reason,
        message,
        observed_generation: view.pod.metadata.generation,
        qos_class: Some(qos::class(view.pod).as_str().into()),
        ..stored.clone()
    };
    if view.state.is_rejected {
        return PodStatus { phase: Some("Failed".into()), ..general };
    }
    let all = spec::containers(view.pod);
    let statuses = |kinds: &[ContainerKind]| {
        let chosen = all.iter().filter(|(kind, _)| kinds.contains(kind));
        let mut statuses: Vec<_> =
            chosen.map(|(kind, one)| containers::status(view, host, *kind, one)).collect();
        // Upstream keeps the order of the spec only for init containers.
        if !kinds.contains(&ContainerKind::Init) {
            statuses.sort_by(|a, b| a.name.cmp(&b.name));
        }
        (!statuses.is_empty()).then_some(statuses)
    };
    let inits = statuses(&[ContainerKind::Init, ContainerKind::Sidecar]);
    let mains = statuses(&[ContainerKind::Main]);
    let phase = phase(view);
    let parts = conditions::Parts {
        inits: inits.as_deref().unwrap_or_default(),
        mains: mains.as_deref().unwrap_or_default(),
        phase,
    };
    let conditions = conditions::conditions(view, &stored, &parts);
    let ips: Vec<String> = if view.state.ips.is_empty() {
        stored.pod_ips.iter().flatten().map(|ip| ip.ip.clone()).collect()
    } else {
        view.state.ips.iter().map(ToString::to_string).collect()
    };
    let host_ips: Vec<HostIP> = host.ips.iter().map(|ip| HostIP { ip: ip.clone() }).collect();
    let actuated = view.state.resize.actuated_pod.as_deref().unwrap_or(view.pod);
    PodStatus {
        phase: Some(phase.into()),
        allocated_resources: Some(requirements::requests(view.pod)).filter(|all| !all.is_empty()),
        resources: Some(requirements::of_cgroup(actuated)),
        conditions: Some(conditions),
        container_statuses: mains,
        init_container_statuses: inits,
        ephemeral_container_statuses: statuses(&[ContainerKind::Ephemeral]),
        host_ip: host.ips.first().cloned(),
        host_ips: (!host_ips.is_empty()).then_some(host_ips),
        pod_ip: ips.first().cloned(),
        pod_ips: (!ips.is_empty()).then(|| ips.into_iter().map(|ip| PodIP { ip }).collect()),
        start_time: Some(Time(view.state.started_at)),
        ..general
    }
}

/// Reason and message of a Pod that has failed as a whole. Those in the stored status, which
/// another component may have written, are kept.
fn pod_failure(view: View, stored: &PodStatus) -> (Option<String>, Option<String>) {
    let termination = view.state.termination.as_ref();
    match termination.and_then(|termination| termination.cause.failure()) {
        Some((reason, message)) => (Some(reason.to_owned()), Some(message.to_owned())),
        None => (stored.reason.clone(), stored.message.clone()),
    }
}

/// The phase. `Succeeded` and `Failed` are final.
pub(crate) fn phase(view: View) -> &'static str {
    let is_running = view.runtime_pod.running().next().is_some();
    if let Some(outcome) = outcome(view) {
        let is_final = matches!(spec::phase(view.pod), Some("Succeeded" | "Failed"));
        return if is_running && !is_final { "Running" } else { final_phase(outcome) };
    }
    match &view.state.termination {
        Some(termination) if !termination.cause.is_deletion() && !is_running => "Failed",
        Some(termination)
            if termination.cause.is_deletion() && view.state.is_released && !is_running =>
        {
            final_phase(outcome_after_deletion(view))
        }
        _ => active_phase(view),
    }
}

fn final_phase(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Succeeded => "Succeeded",
        Outcome::Failed => "Failed",
    }
}

fn outcome_after_deletion(view: View) -> Outcome {
    let all = spec::containers(view.pod);
    let mut mains = all.iter().filter(|(kind, _)| *kind == ContainerKind::Main);
    let latest_code = |name: &str| view.runtime_pod.latest(name).and_then(exit_code);
    let has_succeeded = mains.all(|(_, container)| latest_code(&container.name) == Some(0));
    if has_succeeded { Outcome::Succeeded } else { Outcome::Failed }
}

/// The phase of a Pod that has not ended: `Running` once every container was started.
fn active_phase(view: View) -> &'static str {
    let all = spec::containers(view.pod);
    let mut mains = all.iter().filter(|(kind, _)| *kind == ContainerKind::Main);
    let has_started = mains.all(|(_, container)| {
        let latest = view.runtime_pod.latest(&container.name);
        let last_status = view.state.last_statuses.get(&container.name);
        let is_starting = |one: &runtime::Container| {
            one.state == runtime::ContainerState::Created
                || view.state.post_start_hooks.contains(&one.id)
        };
        latest.is_some_and(|latest| latest.config.attempt > 0 || !is_starting(latest))
            || last_status.is_some_and(|status| status.container_id.is_some())
    });
    if has_started { "Running" } else { "Pending" }
}

#[cfg(test)]
mod tests;
