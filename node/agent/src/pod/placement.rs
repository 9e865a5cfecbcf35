//! Admission by operating system, node selector, node affinity and taints, as in upstream's
//! `pkg/kubelet/lifecycle/predicate.go`. Pure.

use super::admission::Rejection;
use super::spec;
use client::selector::{NodeTerm, Selector};
use client::toleration::tolerates;
use k8s_openapi::api::core::v1::{Node, Pod};

const OS: &str = "linux";

fn reject(reason: &str, message: &str) -> Rejection {
    Rejection { reason: reason.into(), message: message.into() }
}

pub(super) fn check_os(pod: &Pod) -> Option<Rejection> {
    let label = pod.metadata.labels.as_ref().and_then(|labels| labels.get("kubernetes.io/os"));
    if label.is_some_and(|os| os != OS) {
        let message =
            "Failed to admit pod as the `kubernetes.io/os` label doesn't match node label";
        return Some(reject("PodOSSelectorNodeLabelDoesNotMatch", message));
    }
    let message = "Failed to admit pod as the OS field doesn't match node OS";
    (pod.spec.as_ref()?.os.as_ref()?.name != OS).then(|| reject("PodOSNotSupported", message))
}

pub(super) fn check_node(pod: &Pod, node: &Node) -> Option<Rejection> {
    let spec = pod.spec.as_ref()?;
    let failed = |name: &str, text: &str| reject(name, &format!("Predicate {name} failed: {text}"));
    let affinity = spec.affinity.as_ref().and_then(|all| all.node_affinity.as_ref());
    let required =
        affinity.and_then(|one| one.required_during_scheduling_ignored_during_execution.as_ref());
    let is_selected = Selector::from_map(spec.node_selector.iter().flatten())
        .matches(node.metadata.labels.as_ref())
        && required.is_none_or(|one| {
            one.node_selector_terms.iter().any(|term| NodeTerm::compile(term).matches(node))
        });
    if !is_selected {
        return Some(failed("NodeAffinity", "node(s) didn't match Pod's node affinity/selector"));
    }
    let mut taints =
        node.spec.as_ref()?.taints.iter().flatten().filter(|taint| taint.effect == "NoExecute");
    let is_tolerated = spec::is_static(pod)
        || taints.all(|taint| spec.tolerations.iter().flatten().any(|one| tolerates(one, taint)));
    (!is_tolerated)
        .then(|| failed("TaintToleration", "node(s) had taints that the pod didn't tolerate"))
}
