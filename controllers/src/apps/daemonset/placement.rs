//! Placement of daemon Pods: suitable nodes, and the affinity that assigns a Pod to its node.

use crate::{node, node::taints};
use client::{
    selector::{NodeTerm, Selector},
    toleration::is_tolerated,
};
use k8s_openapi::api::{
    apps::v1::DaemonSet,
    core::v1::{
        Affinity, Node, NodeAffinity, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm,
        PodSpec, Toleration,
    },
};

/// Taints that every daemon Pod tolerates: key and effect.
const TOLERATED: [(&str, &str); 6] = [
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("node.kubernetes.io/pid-pressure", "NoSchedule"),
    ("node.kubernetes.io/unschedulable", "NoSchedule"),
];
/// Taint that daemon Pods with host network tolerate in addition.
const NETWORK_UNAVAILABLE: (&str, &str) = ("node.kubernetes.io/network-unavailable", "NoSchedule");
/// Field that identifies the node in the affinity of a Pod.
const NODE_NAME_FIELD: &str = "metadata.name";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Placement {
    /// The node should have a Pod.
    Run,
    /// The node should get no Pod, but may keep the one it has.
    Keep,
    /// The node should have no Pod.
    Never,
}

/// Decides whether a node should have a Pod of the set.
pub(crate) fn placement(set: &DaemonSet, on: &Node) -> Placement {
    let empty = PodSpec::default();
    let spec = set.spec.template.spec.as_ref().unwrap_or(&empty);
    let named = spec.node_name.as_deref().filter(|name| !name.is_empty());
    if named.is_some_and(|name| name != node::name(on)) || !matches(spec, on) {
        return Placement::Never;
    }
    let mut tolerations = spec.tolerations.clone().unwrap_or_default();
    add_tolerations(&mut tolerations, spec.host_network == Some(true));
    let untolerated = |effect: &str| {
        taints::of(on)
            .iter()
            .any(|taint| taint.effect == effect && !is_tolerated(taint, &tolerations))
    };
    if untolerated(taints::NO_EXECUTE) {
        Placement::Never
    } else if untolerated(taints::NO_SCHEDULE) {
        Placement::Keep
    } else {
        Placement::Run
    }
}

/// Whether a Pod of the DaemonSet may stay on a node.
pub fn daemon_may_stay(set: &DaemonSet, on: &Node) -> bool {
    placement(set, on) != Placement::Never
}

/// Whether node selector and required node affinity accept a node.
fn matches(spec: &PodSpec, on: &Node) -> bool {
    let required = spec.affinity.as_ref().and_then(|one| one.node_affinity.as_ref());
    let required =
        required.and_then(|one| one.required_during_scheduling_ignored_during_execution.as_ref());
    Selector::from_map(spec.node_selector.iter().flatten()).matches(on.metadata.labels.as_ref())
        && required.is_none_or(|selector| {
            selector.node_selector_terms.iter().any(|term| NodeTerm::compile(term).matches(on))
        })
}

/// Adds the tolerations of daemon Pods.
pub(crate) fn add_tolerations(tolerations: &mut Vec<Toleration>, host_network: bool) {
    let more = host_network.then_some(NETWORK_UNAVAILABLE);
    for (key, effect) in TOLERATED.into_iter().chain(more) {
        let new = Toleration {
            key: Some(key.into()),
            operator: Some("Exists".into()),
            effect: Some(effect.into()),
            ..Toleration::default()
        };
        let same = |one: &&mut Toleration| {
            one.key == new.key
                && one.effect == new.effect
                && one.operator == new.operator
                && one.value.as_deref().unwrap_or_default().is_empty()
        };
        match tolerations.iter_mut().find(same) {
            Some(old) => *old = new,
            None => tolerations.push(new),
        }
    }
}

/// Assigns a Pod to a node by its required node affinity.
pub(crate) fn set_node_affinity(spec: &mut PodSpec, name: &str) {
    let only = NodeSelectorRequirement {
        key: NODE_NAME_FIELD.into(),
        operator: "In".into(),
        values: Some(vec![name.to_owned()]),
    };
    let term = NodeSelectorTerm { match_expressions: None, match_fields: Some(vec![only]) };
    let affinity: &mut Affinity = spec.affinity.get_or_insert_default();
    let of_nodes: &mut NodeAffinity = affinity.node_affinity.get_or_insert_default();
    let required = &mut of_nodes.required_during_scheduling_ignored_during_execution;
    *required = Some(NodeSelector { node_selector_terms: vec![term] });
}

/// The node that a Pod is bound or assigned to.
pub(crate) fn node_of(spec: Option<&PodSpec>) -> Option<&str> {
    let spec = spec?;
    if let Some(name) = spec.node_name.as_deref().filter(|name| !name.is_empty()) {
        return Some(name);
    }
    let affinity = spec.affinity.as_ref()?.node_affinity.as_ref()?;
    let required = affinity.required_during_scheduling_ignored_during_execution.as_ref()?;
    let fields = required.node_selector_terms.iter().flat_map(|term| term.match_fields.iter());
    let mut named =
        fields.flatten().filter(|one| one.key == NODE_NAME_FIELD && one.operator == "In");
    let values = named.next()?.values.as_ref()?;
    values.first().map(String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, object};
    use serde_json::{Value, json};

    fn set(spec: Value) -> DaemonSet {
        object(json!({"metadata": {}, "spec": {"selector": {}, "template": {"spec": spec}}}))
    }

    #[test]
    fn taints_decide_about_new_and_existing_pods() {
        let plain = set(json!({"containers": []}));
        let tainted = |key: &str, effect: &str| {
            node("n", json!({"spec": {"taints": [{"key": key, "effect": effect}]}}))
        };
        assert_eq!(placement(&plain, &node("n", json!({}))), Placement::Run);
        assert_eq!(placement(&plain, &tainted("x", "NoSchedule")), Placement::Keep);
        assert_eq!(placement(&plain, &tainted("x", "NoExecute")), Placement::Never);
        assert_eq!(placement(&plain, &tainted("x", "PreferNoSchedule")), Placement::Run);
        let cordoned = tainted("node.kubernetes.io/unschedulable", "NoSchedule");
        assert_eq!(placement(&plain, &cordoned), Placement::Run);
        let offline = tainted(NETWORK_UNAVAILABLE.0, NETWORK_UNAVAILABLE.1);
        assert_eq!(placement(&plain, &offline), Placement::Keep);
        let host_network = set(json!({"containers": [], "hostNetwork": true}));
        assert_eq!(placement(&host_network, &offline), Placement::Run);
    }

    #[test]
    fn node_selectors_restrict_the_placement() {
        let selecting = set(json!({"containers": [], "nodeSelector": {"a": "b"}}));
        assert_eq!(placement(&selecting, &node("n", json!({}))), Placement::Never);
        let matching = node("n", json!({"metadata": {"labels": {"a": "b"}}}));
        assert_eq!(placement(&selecting, &matching), Placement::Run);
    }

    #[test]
    fn a_pod_is_assigned_to_its_node_by_affinity_until_bound() {
        let mut spec = PodSpec::default();
        set_node_affinity(&mut spec, "n1");
        assert_eq!(node_of(Some(&spec)), Some("n1"));
        spec.node_name = Some("n2".into());
        assert_eq!(node_of(Some(&spec)), Some("n2"));
    }
}
