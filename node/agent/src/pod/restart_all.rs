//! The action `RestartAllContainers` of `restartPolicyRules`.
//!
//! A *round* is one pass through a Pod's init containers and containers. An exit that matches such a rule begins the
//! next round: the containers of earlier rounds are killed, and then count as never started. Sandbox and volumes stay.
//! Each container has its round in a label, so a new agent continues where the last one has ended.

use super::runtime_pod::RuntimePod;
use super::spec::{self, ContainerKind};
use k8s_openapi::api::core::v1::Pod;
use runtime::{Container, ContainerState};

const ACTION: &str = "RestartAllContainers";

/// Whether a container of the Pod has a rule with this action.
pub(super) fn is_possible(pod: &Pod) -> bool {
    let all = spec::containers(pod);
    all.iter()
        .flat_map(|(_, one)| one.restart_policy_rules.iter().flatten())
        .any(|rule| rule.action == ACTION)
}

/// Whether an exit ends the current round. If the Pod `has_outcome`, sidecars that were stopped for it don't count.
pub(super) fn is_due(pod: &Pod, runtime_pod: &RuntimePod, has_outcome: bool) -> bool {
    if matches!(spec::phase(pod), Some("Succeeded" | "Failed")) {
        return false;
    }
    let all = spec::containers(pod);
    let mut exits = all.iter().filter_map(|(kind, container)| {
        match &runtime_pod.current(&container.name)?.state {
            ContainerState::Exited(exit) => Some((*kind, container, exit)),
            _ => None,
        }
    });
    let deciding = exits
        .clone()
        .filter(|(kind, ..)| matches!(kind, ContainerKind::Init | ContainerKind::Main));
    let ended_at = deciding.map(|(.., exit)| exit.finished_at).max().filter(|_| has_outcome);
    exits.any(|(_, container, exit)| {
        spec::restart_action(container, exit.code) == Some(ACTION)
            && ended_at.is_none_or(|at| exit.finished_at < at)
    })
}

/// Containers that must exit before the current round starts. Ephemeral ones keep running.
pub(super) fn remaining<'a>(pod: &Pod, runtime_pod: &'a RuntimePod) -> Vec<&'a Container> {
    let is_ephemeral =
        |name: &str| matches!(spec::container(pod, name), Some((ContainerKind::Ephemeral, _)));
    runtime_pod
        .running()
        .filter(|one| runtime_pod.is_outdated(one) && !is_ephemeral(&one.config.name))
        .collect()
}
